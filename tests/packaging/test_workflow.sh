#!/usr/bin/env bash
# test_workflow.sh VERSION: checks the workflow for GitHub Actions with actionlint and ShellCheck, and runs the steps that
# select the nightly stages, reject skipped tests, check the tag and name the image. test_publish.sh tests the last job.
set -euo pipefail
. "$(dirname "$0")/common.sh"
cd "$source"
version=$1 workflow=.github/workflows/ci.yml

# run_step JOB ID
run_step() {
    /usr/bin/python3 -c 'import sys, yaml
steps = yaml.safe_load(sys.stdin)["jobs"][sys.argv[1]]["steps"]
print(next(step["run"] for step in steps if step.get("id") == sys.argv[2]))' "$@" <"$source/$workflow" | bash -eo pipefail
}

stages=$(GITHUB_OUTPUT=/dev/stdout run_step nightly list)
diff <(jq --raw-output '.[]' <<<"${stages#stages=}") <(./run test --list-stages) || fail "the nightly stages are not those of --all"
GITHUB_REF_NAME=v$version quietly run_step release tag
for tag in "v${version}0" "v${version%.*}"; do GITHUB_REF_NAME=$tag fails_with 'is not the version' run_step release tag; done

# Prints the arguments with which the step `build` calls ./run.
build_arguments() (
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    ln -s /bin/echo run
    RELEASE_KEY=key GITHUB_REPOSITORY=Example/Flotilla GITHUB_REF_NAME=v1.2.3 run_step release build
)
[[ $(build_arguments) = *' --sources --image ghcr.io/example/flotilla:1.2.3' ]] || fail "publish.sh would reject the files of the job release"

/usr/bin/python3 -c 'import sys, yaml
workflow = yaml.safe_load(sys.stdin)
jobs = workflow["jobs"].items()
assert [name for name, job in jobs if "secrets." in str(job) or "environment" in job] == ["release"]
assert [name for name, job in jobs if "write" in str(job.get("permissions", workflow["permissions"]))] == ["publish"]' <$workflow ||
    fail "only the job release may see the key, and only the job publish may write"

# after_skip TEST: runs the step `skips` on the results of a stage that has skipped the test.
after_skip() (
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    printf '%s\n' "add_test($1 false)" "set_tests_properties($1 PROPERTIES SKIP_RETURN_CODE 1)" >CTestTestfile.cmake
    "$source/tests/runner/run_ctest.py" build/results/last/stage . && run_step stage skips
)
quietly after_skip packaging/kubernetes
fails_with 'cluster/any was skipped' after_skip cluster/any

actionlint=$(conda_tool actionlint 'actionlint>=1.7.8') # Earlier versions reject YAML anchors.
shellcheck=$(conda_tool shellcheck shellcheck)
"$actionlint" -shellcheck "$shellcheck" $workflow
"$shellcheck" --external-sources --source-path packaging packaging/{publish,debian_sources}.sh
# actionlint silently omits ShellCheck if it cannot run it.
fails_with SC2086 "$actionlint" -shellcheck "$shellcheck" - < <(sed 's/"$STAGE"/$STAGE/' $workflow)
