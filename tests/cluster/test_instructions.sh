#!/usr/bin/env bash
# ./run bench instructions: its figures are counts of what the loads cost, and a count that fails is no figure.
set -euo pipefail
build=$1
command -v valgrind >/dev/null || { echo "skipped: no valgrind"; exit 77; }
! grep -q '^FLOTILLA_SANITIZE.*=.' "$build/CMakeCache.txt" || { echo "skipped: sanitizers don't run under valgrind"; exit 77; }
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
mkdir "$directory/bin" "$directory/scratch"
unset FLOTILLA_BOOTSTRAP
fail() { echo "FAILED: $*" >&2; cat "$directory/out" >&2; exit 1; }
# count PATH
count() { TMPDIR=$directory/scratch PATH=$1 "$build/bench_cluster" instructions --duration 1s --json >"$directory/out" 2>&1; }
figure() { sed -n "s/^{\"name\":\"$1[^\"]*\",\"figure\":\([^,]*\),.*/\1/p" "$directory/out"; }

count "$PATH" || fail "no count"
cat "$directory/out"
# Every node reads every byte for its checksum, and a record in flight alone has all of a batch's cost to itself.
awk -v one="$(figure 'one in flight')" -v large="$(figure 'sustained, 1024 B')" -v small="$(figure 'sustained, 100 B')" \
    'BEGIN { exit !(small > 100 && large > 2 * small && one > 2 * large) }' || fail "these are not the costs of the three loads"

count "$directory/bin" || fail "the other measurements must not fail for want of valgrind"
[ "$(figure instructions)" = null ] && grep -q 'install valgrind' "$directory/out" || fail "nothing says what is missing"

ln -s /bin/false "$directory/bin/vgdb"
! count "$directory/bin:$PATH" && grep -q "did not report its count" "$directory/out" || fail "a count that failed is not told"

[ -z "$(ls -A "$directory/scratch")" ] || fail "left behind: $(ls -A "$directory/scratch")"
