#!/usr/bin/env bash
# Tests `./run bench instructions`: the instruction counts must be plausible, and a failed count must be
# reported as a failure.
set -euo pipefail
build=$1
command -v valgrind >/dev/null || { echo "skipped: no valgrind"; exit 77; }
! grep -q '^FLOTILLA_SANITIZE.*=.' "$build/CMakeCache.txt" || { echo "skipped: sanitizers don't run under valgrind"; exit 77; }
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
mkdir "$directory/bin" "$directory/scratch"
unset FLOTILLA_BOOTSTRAP
fail() { echo "FAILED: $*" >&2; cat "$directory/out" >&2; exit 1; }
# count PATH: runs the benchmark with this search path.
count() { TMPDIR=$directory/scratch PATH=$1 "$build/bench_cluster" instructions --duration 1s --json >"$directory/out" 2>&1; }
figure() { sed -n "s/^{\"name\":\"$1[^\"]*\",\"figure\":\([^,]*\),.*/\1/p" "$directory/out"; }

count "$PATH" || fail "the benchmark failed"
cat "$directory/out"
# Large records cost more because every node checksums every byte. A single in-flight record costs the most
# because it pays for an entire batch.
awk -v one="$(figure 'one in flight')" -v large="$(figure 'sustained, 1024 B')" -v small="$(figure 'sustained, 100 B')" \
    'BEGIN { exit !(small > 100 && large > 2 * small && one > 2 * large) }' || fail "the counts of the three workloads are implausible"

count "$directory/bin" || fail "a missing valgrind must not fail the benchmark"
[ "$(figure instructions)" = null ] && grep -q 'install valgrind' "$directory/out" || fail "the output does not mention the missing valgrind"

ln -s /bin/false "$directory/bin/vgdb"
! count "$directory/bin:$PATH" && grep -q "did not report its count" "$directory/out" || fail "a failed count is not reported"

[ -z "$(ls -A "$directory/scratch")" ] || fail "left behind: $(ls -A "$directory/scratch")"
