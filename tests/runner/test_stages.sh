#!/usr/bin/env bash
# test_stages.sh BUILD_DIR: checks that some stage of `./run test --all` selects each LONG test, which would otherwise never run.
set -euo pipefail
build=$(realpath "$1") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$(dirname "$0")/../.."
. tests/runner/stages.sh

# In the build directory itself, ctest would overwrite the log of the ctest that runs this test.
echo "subdirs(\"$build\")" >"$work/CTestTestfile.cmake"
list_tests() { ctest --test-dir "$work" -N "$@" 2>/dev/null | sed -n 's/^ *Test *#[0-9]*: //p'; }
build() { :; }
run_ctest() { list_tests "${@:2}"; }

for stage in $(./run test --list-stages); do
    definition=$(declare -f "stage_$stage") || { echo "the stage $stage has no function" >&2; exit 1; }
    eval "$(grep '^ *run_long ' <<<"$definition")"
done | sort -u >"$work/selected"
[ -s "$work/selected" ] && list_tests -L long | sort | diff - "$work/selected" ||
    { echo "no stage runs these tests; add their folder to a run_long in tests/runner/stages.sh" >&2; exit 1; }
