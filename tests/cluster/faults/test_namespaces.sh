#!/usr/bin/env bash
# Tests network partitions with three nodes and two clients, each in a separate network namespace.
set -euo pipefail
. "$(dirname "$0")/../support/three_hosts.sh"

column() { client topic describe orders --timeout 5s 2>/dev/null | awk -v column="$1" '$1 == "0" { print $column }'; }
leader() { column 2; }
high_watermark() { column 7; }
in_sync() { [ "$(client topic describe orders 2>/dev/null | awk '$1 ~ /^[0-9]+$/ { print split($5, ids, ",") }' | sort -u)" = 3 ]; }
leads() { local now; now=$(leader) && [[ $now =~ ^[1-3]$ ]]; }
other_leads() { leads && [ "$(leader)" != "$1" ]; }
advanced_past() { local now; now=$(high_watermark) && [[ $now =~ ^[0-9]+$ ]] && [ "$now" -gt "$1" ]; }
grows() { # SECONDS DESCRIPTION: waits until partition 0 commits 200 more records
    local since
    wait_for "$1" "$2 (no high watermark)" advanced_past -1
    since=$(high_watermark)
    wait_for "$1" "$2" advanced_past "$((${since:-0} + 200))"
}
report() { printf '%3d s  %s\n' $SECONDS "$*"; }

client topic create orders --partitions 3 --replicas 3 >/dev/null

# Produce numbered lines until the file `stop` appears, and keep a copy in `sent`.
for ((i = 0; ; i++)); do
    [ -e stop ] && break
    seq $((i * 200)) $((i * 200 + 199))
    sleep 0.05
done | tee sent | FLOTILLA_BOOTSTRAP=$(address 1):9192,$(address 2):9192,$(address 3):9192 \
    within 9 flotilla produce orders 2>produce.err &
producer=$!
grows 20 'the load begins'

settle() {
    wait_for 60 'all replicas in sync again' in_sync
    wait_for 30 'partition 0 has a leader' leads
}

report 'a leader is cut off from both others, not from clients'
settle
old=$(leader)
contact=$((old % 3 + 1))
each_peer drop_packets "$old"
wait_for 20 'the majority elects another leader' other_leads "$old"
grows 20 'the majority makes progress'
# A client that reaches only the isolated node must get no acknowledgement on any partition.
for peer in 1 2 3; do [ $peer = "$old" ] || { drop_packets 8 $peer; drop_packets $peer 8; }; done
for partition in 0 1 2; do
    out=$(FLOTILLA_BOOTSTRAP=$(address "$old"):9192 within 8 flotilla produce orders --partition $partition --json \
        --delivery-timeout 2s <<<"minority" 2>/dev/null) && fail "a minority accepted a record: $out"
    [ -z "$out" ] || grep -q '"acknowledged":0' <<<"$out" || fail "a minority acknowledged: $out"
done
for peer in 1 2 3; do [ $peer = "$old" ] || { heal 8 $peer; heal $peer 8; }; done
each_peer heal "$old"
settle

report 'packets from the leader to its followers are dropped'
old=$(leader)
contact=$((old % 3 + 1))
for peer in 1 2 3; do [ $peer = "$old" ] || drop_packets "$old" $peer; done
wait_for 20 'another leader after a one-way cut' other_leads "$old"
grows 20 'progress with a leader that cannot send'
for peer in 1 2 3; do [ $peer = "$old" ] || heal "$old" $peer; done
settle

report 'packets from the followers to the leader are dropped'
old=$(leader)
contact=$((old % 3 + 1))
for peer in 1 2 3; do [ $peer = "$old" ] || drop_packets $peer "$old"; done
grows 30 'progress with a leader that cannot receive'
for peer in 1 2 3; do [ $peer = "$old" ] || heal $peer "$old"; done
settle

report 'a cable is pulled'
old=$(leader)
contact=$((old % 3 + 1))
ip link set "v$old" down
wait_for 20 'another leader without the unplugged one' other_leads "$old"
grows 20 'progress with a node unplugged'
ip link set "v$old" up
settle

touch stop
wait $producer || fail "not everything was acknowledged: $(cat produce.err)"
FLOTILLA_BOOTSTRAP=$(address 1):9192 within 9 flotilla consume orders --from beginning --exit-at-end --format '%p %s\n' >read
# Ignore the records sent to the isolated node. Their outcome was unknown, so they may have been stored.
grep -v minority read >numbered || true
lost=$(comm -23 <(sort sent) <(cut -d' ' -f2 numbered | sort) | wc -l)
twice=$(cut -d' ' -f2 numbered | sort | uniq -d | wc -l)
disorder=$(awk '$1 in last && $2 <= last[$1] { n++ } { last[$1] = $2 } END { print n + 0 }' numbered)
report "$(wc -l <sent) acknowledged, $lost lost, $twice duplicated, $disorder out of order"
[ "$lost$twice$disorder" = 000 ] || fail 'a guarantee was violated'
