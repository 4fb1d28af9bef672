#!/usr/bin/env bash
# Runs two instances of client/examples/exactly_once.c while they and the nodes are killed or frozen. Each input must
# appear in the output exactly once.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; tail -n 5 ./*.log >&2; exit 1; }
directory=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"

declare -A pids
start() { example_exactly_once "$FLOTILLA_BOOTSTRAP" "$1" words shouts 2>>"$1.log" & pids[$1]=$!; }
crash() { kill -9 "${pids[$1]}"; wait "${pids[$1]}" 2>/dev/null || true; }
output() { flotilla consume shouts --exit-at-end "$@"; }
await() { # DESCRIPTION COMMAND...
    for _ in $(seq 600); do "${@:2}" && return; sleep 0.05; done
    fail "timed out: $1"
}
has_more_than() { [ "$(output | wc -l)" -gt "$1" ]; }
progress() { await "progress after $1" has_more_than "$(output | wc -l)"; }
is_open() { flotilla transaction list --state ongoing | grep -q "^$1 "; }
# Freezes an instance until it is caught in the middle of a transaction.
freeze_in_transaction() { kill -STOP "${pids[$1]}"; sleep 0.1; is_open "$1" || { kill -CONT "${pids[$1]}"; false; }; }
has_no_lag() { flotilla group describe exactly-once | grep -q 'lag 0 records'; }

flotilla local start --dir c >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create words --partitions 4 >/dev/null
flotilla topic create shouts --partitions 3 >/dev/null
for ((i = 0; ; i++)); do
    [ -e enough ] && break
    echo "word-$i"
    ((i % 5)) || sleep 0.01
done | tee input | flotilla produce words & producer=$!

start a
start b
progress "the start"
for node in 1 2; do
    await "a transaction of a" freeze_in_transaction a
    crash a
    start a
    progress "a crash of a"
    flotilla local kill "$node" --dir c >/dev/null
    progress "a crash of node $node"
    flotilla local restart "$node" --dir c >/dev/null
done
# An instance whose transaction was aborted behind its back rewinds and continues.
aborted_while_frozen() { freeze_in_transaction b && { flotilla transaction abort b >/dev/null; kill -CONT "${pids[b]}"; }; }
await "a transaction of b" aborted_while_frozen
progress "an abort"

touch enough
wait $producer || fail "the input was not produced"
await "the end of the input" has_no_lag
await "all output" has_more_than $(($(wc -l <input) - 1))
for name in a b; do
    kill "${pids[$name]}"
    wait "${pids[$name]}" || fail "$name did not exit cleanly"
done
diff <(tr '[:lower:]' '[:upper:]' <input | sort) <(output | sort) >difference || fail "lost or repeated: $(head difference)"
aborted=$(($(output --isolation read-uncommitted | wc -l) - $(wc -l <input)))

# A record that the output never accepts stops the processor after one attempt.
flotilla topic create keyed --config cleanup.policy=compact >/dev/null
echo keyless | flotilla produce words
status=0
timeout 60 example_exactly_once "$FLOTILLA_BOOTSTRAP" c words keyed 2>c.log || status=$?
if [ $status != 1 ] || ! grep -q 'would fail again' c.log; then fail "a permanent error gave the exit status $status"; fi
echo "$(wc -l <input) records exactly once, and $aborted in aborted transactions"
