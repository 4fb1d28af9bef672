#!/usr/bin/env bash
# Runs `flotilla drill` against three hosts in network namespaces, while a node is killed and a cable is pulled.
set -euo pipefail
. "$(dirname "$0")/../support/three_hosts.sh"

ip netns exec h8 flotilla drill --bootstrap "$(address 1),$(address 2),$(address 3)" --min-pause 5ms --json >result 2>drill.err &
drill=$!
wait_for 60 'the drill starts' grep -q 'temporary topic' drill.err
topic=$(grep -o 'drill\.[0-9a-f]*' drill.err)

describe() { client topic describe "$topic" --timeout 5s --json 2>/dev/null | jq -e "$1"; }
holds() { describe "$1" >/dev/null; }
settled() { holds 'all(.partition_details[]; .in_sync | length == 3)'; }
# Waits until the other nodes lead all partitions, and commit new records.
survives() {
    wait_for 30 "leaders other than node $1" holds "all(.partition_details[]; .leader != $1 and .end_offset != null)"
    local total='[.partition_details[].end_offset] | add'
    wait_for 30 "progress without node $1" holds "$total > $(describe "$total") + 1000"
}
choose_victim() {
    wait_for 60 'all replicas in sync' settled
    victim=$(describe '.partition_details[0].leader')
    contact=$((victim % 3 + 1))
}

survives 0
choose_victim
killed=$victim
kill -KILL "${pids[victim]}"
survives "$victim"
start_node "$victim"

choose_victim
ip link set "v$victim" down
survives "$victim"
ip link set "v$victim" up
wait_for 60 'all replicas in sync' settled

kill -TERM $drill
wait $drill || fail "the drill has exited with $?: $(cat result)"
jq -c 'del(.pauses), (.pauses[] | select(.event and .duration_ms > 100) | del(.event))' result
jq -e '.verdict == "passed" and .acknowledged > 3000 and .acknowledged == .group.received and .acknowledged == .queue.received' result ||
    fail 'the counts are wrong'
jq -e "[.pauses[] | select(.flow == \"writes\") | .event | select(.type == \"leaders_moved\" or .type == \"node_isolated\")] | unique_by(.id) |
       length >= 2 and any(.node == $killed) and any(.node == $victim)" result || fail 'an event must explain the pause of each fault'
! client topic list | grep drill || fail 'the topic is left'
