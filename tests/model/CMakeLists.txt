test(model/archive LONG COMMAND test_archive.sh)
