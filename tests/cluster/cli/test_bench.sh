#!/usr/bin/env bash
# test_bench.sh BUILD_DIR: `flotilla bench` must report each load, and leave no topic behind.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
directory=$(mktemp -d)
cd "$directory"
trap 'jobs -p | xargs -r kill; flotilla local destroy --dir c >/dev/null; rm -rf "$directory"' EXIT
fail() { echo "FAILED: $*" >&2; exit 1; }

# expect STATUS PATTERN ARGUMENT...
expect() {
    local status=0
    flotilla bench "${@:3}" >out 2>&1 || status=$?
    [ $status -eq "$1" ] && grep -Eq -- "$2" out || fail "bench ${*:3} ended with $status: $(cat out)"
}
temporary_topic() { flotilla topic list --no-counts | grep -o 'bench-[0-9a-f]*'; }

flotilla local start --nodes 1 --dir c >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create orders >/dev/null
seq 3 | flotilla produce orders --acks 0 --json >out
[ "$(cat out)" = '{"topic":"orders","sent":3,"failed":0}' ] || fail "acks=0 reports an acknowledgement: $(cat out)"

expect 2 'all 1 0' produce --acks 3
expect 2 'either --rate or' produce --rate 5 --one-in-flight
expect 2 'reads existing records' consume --topic orders --keys
expect 2 'needs acknowledgements' produce --acks 0 --one-in-flight
expect 0 '"ack_latency_ms":null' produce --acks 0 --rate 100 --duration 200ms --partitions 1 --json
expect 1 'missing' consume --topic missing
expect 0 '^acknowledgement latency: p50' produce --one-in-flight --duration 200ms
expect 0 '^consumed .* records/s' consume --duration 100ms --partitions 1
expect 0 '"records":3,.*"ack_latency_ms":null' consume --topic orders --duration 1m --json
expect 0 '"records":100,.*"end_to_end_latency_ms":\{"p50"' e2e --rate 100 --duration 1s --partitions 1 --json
! temporary_topic || fail "a benchmark leaves its topic behind"

flotilla bench produce --keys --record-size 8 --partitions 2 --duration 30s &
until topic=$(temporary_topic); do kill -0 $!; done
for partition in 0 1; do
    timeout 30 flotilla consume "$topic" --partition $partition --from beginning --count 1 >out && [ -s out ] || fail "no key selects partition $partition"
done
kill -TERM $!
status=0
wait $! || status=$?
[ $status -eq 130 ] || fail "an interrupted benchmark ended with $status"
! temporary_topic || fail "an interrupted benchmark leaves its topic behind"
