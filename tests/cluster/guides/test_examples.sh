#!/usr/bin/env bash
# Runs the programs for topics in client/examples against a local cluster. test_guides.sh runs those for queues.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }
# prints LINE COMMAND...: checks that the command succeeds and prints LINE.
prints() {
    local line=$1 out
    shift
    out=$(timeout 60 "$@") || fail "$*: exit $?: $out"
    grep -qx -- "$line" <<<"$out" || fail "$*: no \"$line\" in: $out"
}
await() { # DESCRIPTION COMMAND...
    for _ in $(seq 600); do "${@:2}" && return; sleep 0.1; done
    fail "timed out: $1"
}

export FLOTILLA_ELECTION_TIMEOUT=3s # A busy machine must cause no election.
flotilla local start --nodes 3 --dir "$directory/c" >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
flotilla topic create hello >/dev/null
flotilla topic create orders --partitions 6 >/dev/null

prints 'read: hello' example_hello "$FLOTILLA_BOOTSTRAP"
prints '3000 acknowledged, 0 failed, 0 unknown' example_orders "$FLOTILLA_BOOTSTRAP" 1000
# The steps of each order must be in one partition and in sequence.
flotilla consume orders --from beginning --exit-at-end --format '%p %k %s\n' | sort -s -k2,2 >"$directory/steps"
awk '{ steps[$2] = steps[$2] substr($3, index($3, "step") + 7, 1); places[$2 " " $1]++ }
     END { for (k in steps) if (steps[k] != "cps") exit 1; n = 0; for (k in places) n++; exit n != 1000 }' \
    "$directory/steps" || fail "the steps of an order are not in order"

# Two members share the partitions. When one stops, the other takes over its partitions.
example_group_member "$FLOTILLA_BOOTSTRAP" pair orders >"$directory/one" 2>"$directory/one.log" & one=$!
example_group_member "$FLOTILLA_BOOTSTRAP" pair 'ord*' >"$directory/two" 2>"$directory/two.log" & two=$!
has_lines() { [ "$(cat "${@:3}" | grep -c "$2")" -ge "$1" ]; } # COUNT PATTERN FILE...
for member in one two; do await "member $member has partitions" has_lines 1 ^reading "$directory/$member.log"; done
await "the members process everything" has_lines 3000 '' "$directory/one" "$directory/two"
kill "$one" && wait "$one" || fail "a member did not exit cleanly: $(cat "$directory/one.log")"
await "the other member takes over" has_lines 6 ^reading "$directory/two.log"
kill "$two" && wait "$two" || fail "a member did not exit cleanly: $(cat "$directory/two.log")"
[ "$(sort "$directory/one" "$directory/two" | uniq | wc -l)" -eq 3000 ] || fail "the members have not processed everything"
[ "$(cat "$directory/one" "$directory/two" | wc -l)" -eq 3000 ] || fail "the members have processed records twice"
flotilla group describe pair | grep -q 'lag 0 records' || fail "the members have not committed everything"

# After a kill and a restart, each record must have taken effect exactly once. The table's primary key ensures
# this.
if command -v example_accounts >/dev/null; then
    timeout -s KILL 0.3 example_accounts "$FLOTILLA_BOOTSTRAP" orders "$directory/db" 3000 >/dev/null 2>&1 || true
    prints '3000 records, each with one effect' example_accounts "$FLOTILLA_BOOTSTRAP" orders "$directory/db" 3000
fi
echo "all examples passed"
