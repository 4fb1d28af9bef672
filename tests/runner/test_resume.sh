#!/usr/bin/env bash
# Checks run_ctest.py on a small suite: an interrupted run resumes, no test with a result runs again, a failure from before the
# interruption still fails the run, and each skip is reported with its reason.
set -euo pipefail
runner=$(realpath "$(dirname "$0")/run_ctest.py")
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"

fail() { echo "FAILED: $*" >&2; cat output >&2; exit 1; }

cat >CTestTestfile.cmake <<'TESTS'
add_test(b/not_selected sh -c "echo not_selected >>started")
add_test(a/long sh -c "echo long >>started")
add_test(a/passes sh -c "echo passes >>started; echo 'skipped: one case needs root'")
add_test(a/fails_once sh -c "echo fails_once >>started; echo the cause; test -e interrupted")
add_test(a/skips sh -c "echo skips >>started; echo no such program; exit 77")
add_test(a/hangs_once sh -c "echo hangs_once >>started; test -e interrupted || sleep 1000")
set_tests_properties(a/long PROPERTIES LABELS long)
set_tests_properties(a/skips PROPERTIES SKIP_RETURN_CODE 77)
set_tests_properties(a/hangs_once PROPERTIES DEPENDS "a/passes;a/fails_once;a/skips")
TESTS

set -m # The runner gets its own process group.
"$runner" results . -R ^a/ -LE long >output &
until grep -qs hangs_once started && [ "$(wc -l <results/results)" -eq 3 ]; do sleep 0.05; done 2>/dev/null
set +m
kill -- -$!
wait $! 2>/dev/null || true
grep -q '^the cause$' output || fail "the output of the failed test is not shown"
touch interrupted

! "$runner" results . -R ^a/ -LE long >output || fail "the resumed run has forgotten a failure"
grep -qx '2 passed, 1 failed, 1 skipped' output || fail "the totals are wrong"
[ "$(sort started | xargs)" = "fails_once hangs_once hangs_once passes skips" ] || fail "these tests ran: $(xargs <started)"
diff <(sort results/skipped) - <<'SKIPPED' || fail "the skips are not reported"
a/passes: skipped: one case needs root
a/skips: no such program
SKIPPED
! "$runner" other . -R ^c/ 2>output || fail "a pattern that matches no test succeeds"
