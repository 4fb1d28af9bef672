test(runner/resume COMMAND test_resume.sh)
test(runner/stages COMMAND test_stages.sh ${BUILD})
