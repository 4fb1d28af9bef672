#!/usr/bin/env bash
# test_workflow.sh VERSION: checks the workflow for GitHub Actions with actionlint and ShellCheck, and runs the steps that
# select the nightly stages, reject skipped tests and check the tag.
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
# actionlint silently omits ShellCheck if it cannot run it.
fails_with SC2086 "$actionlint" -shellcheck "$shellcheck" - < <(sed 's/"$STAGE"/$STAGE/' $workflow)
