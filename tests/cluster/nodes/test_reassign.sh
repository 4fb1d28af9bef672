#!/usr/bin/env bash
# Moves every kind of partition from nodes 1,2,3 to 4,5,6 and back while clients use it, and checks that no client fails
# and that nothing is lost, duplicated or resurrected. Then tests the other commands that place replicas.
# EXTRA_ROUNDS=N adds N moves to random nodes.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; tail -n 5 ./*.log >&2; exit 1; }
directory=$(mktemp -d)
trap 'kill -9 $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"

await() { # DESCRIPTION COMMAND...
    for _ in $(seq 600); do "${@:2}" && return; sleep 0.1; done
    fail "timed out: $1"
}
prints() { # PATTERN ARGUMENT...: the command succeeds, and its output matches as one line with single spaces.
    flotilla "${@:2}" 2>&1 | tr -s ' \n' ' ' >out && grep -qE -- "$1" out || fail "flotilla ${*:2}: $(cat out)"
}
rejects() { # PATTERN ARGUMENT...
    ! flotilla "${@:2}" >out 2>&1 && grep -qE -- "$1" out || fail "flotilla ${*:2}: $(cat out)"
}
move() { timeout 120 flotilla partition move "$@" >moved || fail "partition move $*"; }
lines() { cat "$1" | wc -l; }
has_lines() { [ "$(lines "$1")" -ge "$2" ]; }
numbers() { for ((i = 0; ; i++)); do [ -e enough ] && break; echo "$i"; ((i % 4)) || sleep 0.02; done; }
until_file() { until [ -e "$1" ]; do sleep 0.1; done; }
declare -A pids

flotilla local start --nodes 6 --dir c --node-option --cleaner-check=100ms \
    --node-option --offsets-partitions=1 --node-option --transaction-state-partitions=1 >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create plain --assignment 1,2,3 >/dev/null
flotilla topic create ledger --assignment 1,2,3 >/dev/null
flotilla topic create prices --assignment 1,2,3 --config cleanup.policy=compact --config max.compaction.lag.ms=200 \
    --config delete.retention.ms=200 --config segment.bytes=65536 >/dev/null
flotilla queue create jobs >/dev/null
echo first | flotilla produce ledger --transactional-id first 2>first.log

move_all() { # NODES
    local topic
    for topic in plain ledger prices __consumer_offsets __transaction_state; do move $topic 0 --to "$1" --no-wait; done
    move --queue jobs 0 --to "$1"
    for topic in plain ledger prices __consumer_offsets __transaction_state; do move $topic 0 --to "$1"; done
    prints " $1 pinned $" partition list --queue jobs
    prints " $1 pinned $" partition list __consumer_offsets
}
move_all 1,2,3

# ---- the load ----

numbers | tee plain.in | flotilla produce plain 2>producer.log & pids[producer]=$!
flotilla consume plain --group native >native.out 2>native.log & pids[native]=$!
groups=(native)
if command -v kcat >/dev/null; then
    numbers | sed -u 's/^/k/' | tee kafka.in | kcat -b "$KAFKA_BOOTSTRAP" -P -t plain -X enable.idempotence=true 2>kcat.log & pids[kcat]=$!
    kcat -b "$KAFKA_BOOTSTRAP" -G kafka -u -X auto.offset.reset=earliest -X auto.commit.interval.ms=100 plain \
        >kafka.out 2>kafka.log & pids[kafka]=$!
    groups+=(kafka)
else
    : >kafka.in
fi

# One transaction is aborted before the moves. Two stay open throughout; the first then commits, and the second is aborted.
for id in early kept dropped; do
    { echo "$id-1"; until_file "$id.end"; echo "$id-2"; } |
        flotilla produce ledger --transactional-id $id --transaction-timeout 10m 2>$id.log & pids[$id]=$!
done
are_open() { [ "$(flotilla consume ledger --exit-at-end --isolation read-uncommitted | wc -l)" = 4 ]; }
await "the open transactions" are_open
abort() { flotilla transaction abort "$1" >/dev/null; touch "$1.end"; ! wait "${pids[$1]}" || fail "$1 committed"; }
abort early

prices() { seq "$1" "$2" | sed "s/.*/k&=$3/" | flotilla produce prices -K = --null null 2>prices.log; }
has_prices() { flotilla consume prices --exit-at-end --null null --format '%k=%s\n' | cmp -s - "$1"; }
prices 1 3000 old
prices 1 1000 null
prices 1001 3000 new
seq 1001 3000 | sed 's/.*/k&=new/' >prices.expected
await "the first compaction" has_prices prices.expected

# The queue has an acknowledged, a delayed and a leased message, besides those that flow through it.
flotilla queue send jobs acknowledged >/dev/null 2>&1
flotilla queue receive jobs >/dev/null 2>&1
flotilla queue send jobs delayed --delay 1h >/dev/null 2>&1
flotilla queue send jobs leased >/dev/null 2>&1
flotilla queue work jobs --count 1 -- sh -c 'cat >>leased.out; echo >>leased.out; until [ -e enough ]; do sleep 0.1; done' \
    >worker.log 2>&1 & pids[worker]=$!
await "the lease" test -s leased.out
numbers | tee jobs.in | flotilla queue send jobs >sender.log 2>&1 & pids[sender]=$!
flotilla queue receive jobs --follow >jobs.out 2>receiver.log & pids[receiver]=$!

# ---- the moves ----

progress() {
    local name
    for name in "${groups[@]}" jobs; do await "progress of $name $1" has_lines $name.out $(($(lines $name.out) + 20)); done
}
progress "before the moves"
move_all 4,5,6
progress "on nodes 4,5,6"
has_prices prices.expected || fail "the compacted topic changed in the move"
[ "$(flotilla consume ledger --exit-at-end)" = first ] || fail "an open transaction became visible"
prices 1001 2000 null
prices 2001 3000 newer
move_all 1,2,3
progress "back on nodes 1,2,3"
for ((round = 0; round < ${EXTRA_ROUNDS:-0}; round++)); do
    move_all "$(shuf -i 1-6 -n 3 | paste -sd,)"
    progress "in round $round"
done
move_all 1,2,3

# ---- the results ----

touch enough kept.end
for name in producer kcat sender worker kept; do [ -z "${pids[$name]:-}" ] || wait "${pids[$name]}" || fail "$name failed"; done
abort dropped
has_ledger() { [ "$(flotilla consume ledger --exit-at-end | xargs)" = "first kept-1 kept-2" ]; }
await "the end of the transactions" has_ledger

flotilla consume plain --exit-at-end >plain.out
grep -v k plain.out | cmp - plain.in || fail "the native producer's records differ"
{ grep k plain.out || true; } | cmp - kafka.in || fail "the Kafka producer's records differ"
has_no_lag() { flotilla group describe "$1" | grep -q 'lag 0 records'; }
for name in "${groups[@]}"; do
    await "the commits of group $name" has_no_lag "$name"
    await "the records of group $name" has_lines "$name.out" "$(lines plain.out)"
    kill "${pids[$name]}"
    wait "${pids[$name]}" || fail "the consumer of group $name failed"
    cmp "$name.out" plain.out || fail "group $name did not receive each record once"
done

seq 2001 3000 | sed 's/.*/k&=newer/' >prices.expected
await "the compaction after the moves" has_prices prices.expected

await "the queue's messages" has_lines jobs.out "$(lines jobs.in)"
kill "${pids[receiver]}"
wait "${pids[receiver]}" || fail "the receiver failed"
sort -n jobs.out | cmp - jobs.in || fail "the queue did not deliver each message once"
[ "$(xargs <leased.out)" = leased ] || fail "the leased message was delivered again"
prints '"ready": ?0.*"delayed": ?1' queue describe jobs --json

# ---- the other commands ----

prints '^PARTITION LEADER NODE REPLICA NODES PLACEMENT 0 [123] 1,2,3,[456],[456] pinned $' topic alter plain --replicas 5
prints 'plain 1 5 0' topic list
prints '"replicas": ?\[[1-6]\]' queue alter jobs --replicas 1 --json
rejects 'with 6 nodes, 1 to 6 are possible' topic alter plain --replicas 7
rejects 'node 9 is not in the cluster' partition move plain 0 --to 1,2,9
rejects 'takes 1 to 7 node ids' partition move plain 0 --to 1,,2
rejects 'not being moved' partition move plain 0 --cancel
rejects 'no queue plain' partition move --queue plain 0 --to 1

# A move to a node that is down cannot finish, so it can be inspected and cancelled.
flotilla topic create orphan --assignment 6 >/dev/null
flotilla local kill 6 --dir c >/dev/null
prints '1,2,6,3 adding 6; removing 3 $' partition move ledger 0 --to 1,2,6 --no-pin --no-wait
prints 'adding 6; removing 3 (SETTING|All settings)' topic describe ledger
prints 'ledger 1 3 0' topic list
explains() { # PATTERN ARGUMENT...: the command prints the pattern while it waits.
    flotilla "${@:2}" >/dev/null 2>waiting.log & local waiting=$!
    await "the explanation of flotilla ${*:2}" grep -qE -- "$1" waiting.log
    kill $waiting
}
explains 'ledger/0 cannot finish: node 6 is down; start it' partition move ledger 0 --to 1,2,6 --no-pin
prints ' 1,2,3 pinned $' partition move ledger 0 --cancel
prints '"pinned": ?false' partition move ledger 0 --unpin --json

# A partition whose only replica is down has no leader.
move orphan 0 --to 1 --no-wait
explains 'orphan/0 cannot finish: the partition has no leader; start' cluster moves --wait
