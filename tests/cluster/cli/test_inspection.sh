#!/usr/bin/env bash
# test_inspection.sh BUILD_DIR: tests `top`, the counts of `topic list` and `group list`, `consume --last`, the
# arguments of `produce`, and `topic trim`, also while nodes are down.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"

fail() { echo "FAILED: $*" >&2; exit 1; }
# expect STATUS PATTERN ARGUMENT...: checks the exit status, and that the output matches as one line with single spaces.
expect() {
    local status=0
    flotilla "${@:3}" >out 2>&1 </dev/null || status=$?
    [ $status = "$1" ] && tr -s ' \n' ' ' <out | grep -E -- "$2" >/dev/null ||
        fail "flotilla ${*:3}: expected $1 and \"$2\", not $status: $(cat out)"
}
eventually() {
    local deadline=$((SECONDS + 30))
    until ("$@") 2>/dev/null; do
        [ $SECONDS -lt $deadline ] || { "$@" || fail "$*"; break; }
        sleep 0.1
    done
}

flotilla local start --nodes 3 --dir c >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create orders --partitions 3 >/dev/null
flotilla topic create notes --partitions 1 >/dev/null

# ---- produce ----

expect 0 '^partition 0 offset 0 partition 0 offset 1 $' produce notes one 'two words' --key k --print-offsets
expect 0 '^\{"topic":"notes","partition":0,"offset":2\} .*"acknowledged":1' produce notes three --print-offsets --json
expect 0 '^k=one k=two words =three $' consume notes --exit-at-end --format '%k=%s\n'
expect 2 'not both' produce notes x --file /dev/null
expect 2 'not both' produce notes x --key k --key-separator :
expect 2 'needs acknowledgements' produce notes x --print-offsets --acks 0

# ---- consume --last ----

flotilla consume orders --last 5 | cmp - /dev/null || fail "an empty topic has last records"
# Record N is in partition N % 3, and its timestamp is 60 - N minutes ago.
now_ms=$(($(date +%s) * 1000))
for i in $(seq 30); do
    echo "{\"value\":\"$i\",\"partition\":$((i % 3)),\"timestamp\":$((now_ms - 3600000 + i * 60000))}"
done | flotilla produce orders --from-json
expect 0 '^26 27 28 29 30 $' consume orders --last 5
expect 0 '^25 28 $' consume orders --last 2 --partition 1
expect 0 "^$(seq -s ' ' 30) \$" consume orders --last 1000
expect 0 '^30 one two words three $' consume orders notes --last 4
expect 0 '"value":"30"' consume orders --last 1 --json
expect 2 'omit --from' consume orders --last 1 --from beginning
expect 1 'nosuch' consume nosuch --last 1
# Each transaction adds a marker, so the last three offsets have fewer than three records.
flotilla topic create ledger --partitions 1 --config retention.ms=-1 >/dev/null
for value in a b c d; do flotilla produce ledger $value --transactional-id t; done
eventually expect 0 '^b c d $' consume ledger --last 3
# A record with an old timestamp is still the last of its partition.
flotilla produce ledger --from-json '{"value":"e","timestamp":1000}'
expect 0 '^d e $' consume ledger --last 2

# ---- the lists ----

expect 0 'RECORDS SIZE RECORDS/S .* orders 3 3 0 30 [0-9.]+ (B|KiB) 0 $' topic list
expect 0 'LEADERLESS ledger 1 3 0 notes 1 3 0 orders 3 3 0 $' topic list --no-counts
expect 0 '"records":30,"end_offsets":30,"size_bytes":[1-9]' topic list --json
flotilla consume orders --group billing --exit-at-end >/dev/null
flotilla consume orders --group audit --exit-at-end >/dev/null
flotilla group reset audit --topic orders --to 4 >/dev/null
expect 0 'LAG audit empty 0 [^ ]+ [^ ]+ [0-9]+ 18 billing empty 0 [^ ]+ [^ ]+ [0-9]+ 0 $' group list
expect 0 '"name":"audit"[^}]*"lag":18' group list --json
expect 0 'EPOCH audit' group list --no-counts
for i in $(seq 70); do flotilla produce "many$i" x --create & ((i % 10)) || wait; done
[ "$(flotilla topic list | awk '/^many/ && $5 == 1' | wc -l)" = 70 ] || fail "$(flotilla topic list)"

# ---- topic trim ----

expect 2 'give --before' topic trim orders
expect 2 'takes beginning' topic trim orders --before 2027-02-31
expect 2 'add --partition' topic trim orders --before 3
expect 1 'orders/1 ends at offset 10' topic trim orders --partition 1 --before 11
expect 1 'no partition 3' topic trim orders --partition 3 --before 1
expect 0 'would delete 30 records' topic trim orders --before end --dry-run
! script -qec 'flotilla topic trim orders --before end' /dev/null <<<n >out && grep -q 'This deletes 30 records' out ||
    fail "trim did not ask: $(cat out)"
expect 0 ' 1 0 2 2 deleted 2 records' topic trim orders --partition 1 --before 2
expect 0 'deleted 0 records' topic trim orders --partition 1 --before 1
expect 0 '^7 $' consume orders --partition 1 --from beginning --count 1
expect 0 '"dry_run":false,.*"partition":1,"before":2,"after":7' topic trim orders --json --before "$(date -u -d @$((now_ms / 1000 - 3600 + 21 * 60 + 30)) +%FT%T)"
expect 0 "^$(seq -s ' ' 22 30) \$" consume orders --last 100
expect 0 '"name":"audit"[^}]*"lag":9' group list --json
# A record that arrives during the question is not deleted.
rm out
{ eventually grep -qs Continue out && flotilla produce notes late && echo y; } |
    script -qec 'flotilla topic trim notes --before end' /dev/null >out && grep -q 'deleted 3 records' out || fail "$(cat out)"
expect 0 'deleted 1 record ' topic trim notes --before end
flotilla topic create keys --partitions 1 --config cleanup.policy=compact >/dev/null
flotilla produce keys x --key k
expect 1 'set it to compact,delete' topic trim keys --before end

# ---- the subjects of a stream. A record without a routing key has the topic's name. ----

expect 1 'no index of subjects' topic subjects notes
flotilla topic create stream --partitions 1 --config 'subjects=s.>' >/dev/null
flotilla produce stream a b c d
expect 0 'RECORDS stream 4 ' topic subjects stream
expect 0 'no such records' topic subjects stream 's.>'
expect 0 'deleted 1 record of stream' topic erase stream --offset 3
expect 1 'no such record' topic erase stream --offset 3
expect 0 '^c $' topic last stream '*'
expect 0 'deleted 2 records' topic purge stream stream --keep 1
flotilla topic delete stream >/dev/null

# ---- top ----

flotilla queue create jobs >/dev/null
flotilla queue create idle >/dev/null
seq 4 | flotilla queue send jobs >/dev/null
seq 1000000 | flotilla produce notes --rate 200 &
producer=$!
eventually expect 0 ' healthy, 3 of 3 nodes up .*RECORDS/S notes 1 [0-9,]+ [0-9.]+ (B|KiB) [1-9].* LAG audit empty 0 9 billing .* OLDEST jobs 4 0 0 .* idle 0 ' top --count 1
kill $producer
wait $producer || true
expect 0 '"groups":\[\{"name":"audit","state":"empty"[^}]*"member_count":0,"missed":9,"lag":9,.*"name":"jobs",.*"ready":4.*"errors":\{\}' top --count 1 --json
expect 3 '127.0.0.1:1' top --bootstrap 127.0.0.1:1 --timeout 300ms
TERM=xterm script -qec 'stty rows 24; flotilla top --count 2 --interval 100ms' /dev/null >screen || fail "top: $(cat screen)"
grep -q 'more topics' screen && grep -q jobs screen && [ "$(wc -l <screen)" = 46 ] || fail "top does not fit: $(cat screen)"

# One process of `top` outlasts the loss and the return of all nodes.
flotilla topic create single --assignment 1/2/3 >/dev/null

# A frozen leader delays a description by a second at most, and only its own offsets are unknown.
read -r frozen _ <c/node-3/pid
kill -STOP "$frozen"
description=$(timeout 5 flotilla topic describe single --json --timeout 2s) || true
kill -CONT "$frozen"
[ "$(grep -o '"end_offset":0' <<<"$description" | wc -l)" = 2 ] && grep -q '"error":' <<<"$description" ||
    fail "with a frozen leader: $description"

flotilla top --json --interval 200ms >frames &
shows() { tail -n 1 frames | grep -E -- "$1" >/dev/null; }
eventually shows '"healthy":true'
flotilla local kill 3 --dir c >/dev/null
eventually shows '"id":3,[^}]*"alive":false,"answered":false.*"name":"orders",[^}]*"leaderless":0,[^}]*"records":9,.*"lag":9'
eventually expect 0 ' orders 3 3 0 9 .* single 3 1 1 - - - $' topic list
expect 0 '^29 30 $' consume orders --last 2
flotilla local kill 1 --dir c >/dev/null
flotilla local kill 2 --dir c >/dev/null
eventually shows '"healthy":null,"nodes":null,"topics":null'
for node in 1 2 3; do flotilla local restart $node --dir c >/dev/null 2>&1 & done
eventually shows '"healthy":true.*"name":"orders",[^}]*"leaderless":0,[^}]*"records":9,'
echo "the inspection commands work"
