#!/usr/bin/env bash
# test_pipe.sh BUILD_DIR [--all]: tests `flotilla pipe` against one node, without faults. --all adds the slow cases.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
clean_up() {
    jobs -p | xargs -r kill -KILL 2>/dev/null || true
    flotilla local destroy --dir "$directory/cluster" >/dev/null 2>&1 || true
    rm -rf "$directory"
}
trap clean_up EXIT
cd "$directory"

# A pipe takes as long as its steps need CPU time, so only the time limit of the whole test ends a hang.
exits() { # STATUS PATTERN ARGUMENT...: runs flotilla, and matches its output as one line with single spaces.
    local status=0
    flotilla "${@:3}" >out 2>&1 || status=$?
    [ $status = "$1" ] || fail "flotilla ${*:3} exited with $status: $(cat out)"
    tr -s ' \n' ' ' <out | grep -qE -- "$2" || fail "flotilla ${*:3} did not print \"$2\": $(cat out)"
}
prints() { exits 0 "$@"; }
define() { printf 'name: %s\nfrom: {%s}\nto: {%s}\nsteps: [%s]\n%s\n' "$@" >pipe.yaml; } # NAME FROM TO STEPS [LINE]
drains() { prints "$1" pipe -f pipe.yaml --exit-at-end; }
# A commit returns before its markers are written, and consumers see its records only then.
await_markers() {
    local deadline=$((SECONDS + 60))
    until [[ $(flotilla transaction list --state PrepareCommit --json) == *'"total":0'* ]]; do
        [ $SECONDS -lt $deadline ] || fail "a commit does not complete"
        sleep 0.05
    done
}
holds() { await_markers; prints "^$2 \$" consume "$1" --exit-at-end; } # TOPIC VALUES
start() { flotilla pipe -f pipe.yaml --json >counters 2>errors & }
stop() { # PATTERN: the last counters of the pipe that was started.
    kill -TERM $!
    wait $! || fail "the pipe exited with $?: $(cat errors)"
    tail -1 counters | grep -qE -- "$1" || fail "the counters lack $1: $(cat counters)"
}

exits 2 'name one file' pipe
exits 2 'needs --dry-run' pipe -f pipe.yaml --from-json

flotilla local start --dir cluster --nodes 1 >/dev/null
eval "$(flotilla local env --dir cluster)"
flotilla apply -f - >/dev/null <<'EOF'
topics:
  numbers: {partitions: 1}
  doubled: {partitions: 1}
  sizes: {partitions: 1}
  small: {partitions: 1, max.message.bytes: 2000}
  table: {partitions: 1, cleanup.policy: compact}
  lines: {partitions: 2}
  sums: {partitions: 1}
  backlog: {partitions: 2}
  pairs: {partitions: 1}
  results: {partitions: 1}
queues:
  backlog: {}
  slow: {max-length: 1, overflow: reject-publish}
  jobs: {}
  short: {max-message-bytes: 100}
  narrow: {max-length: 2, overflow: reject-publish}
EOF

echo "a missing source or destination ends the pipe"
define missing 'topic: absent' 'topic: doubled' '{transform: .}'
exits 1 absent pipe -f pipe.yaml
define missing 'topic: numbers' 'queue: absent' '{transform: .}'
exits 1 absent pipe -f pipe.yaml

echo "a pipe passes a dead letter, and resumes at its offsets"
flotilla produce numbers -H correlation-id=c7 1 0 broken 2
define double 'topic: numbers' 'topic: doubled' '{filter: . > 0}, {transform: . * 2}'
drains 'read 4, written 2, filtered 1, dead 1,'
await_markers
prints 'c7' consume doubled --exit-at-end --json
prints 'Error.*JSON.*topic numbers/0/2.*broken' queue peek double.dead --full
flotilla produce numbers 3
drains 'read 1,'
holds doubled '2 4 6'

echo "only the first start is at the end"
define late 'topic: numbers, start: end' 'queue: jobs' '{transform: .}'
drains 'read 0,'
flotilla produce numbers 5 500 6
drains 'read 3, written 3,'

echo "a queue's messages are acknowledged, also if another queue rejects their output"
define pad 'queue: jobs' 'queue: short' "{transform: '\"x\" * .'}"
drains 'read 3, written 2, filtered 0, dead 1,'
drains 'read 0,'
prints 'rejected' queue dead list jobs --source pad.dead

echo "a rejected output takes back the other outputs of its input"
# The pipe sees that 3000 bytes are too many. Only the node sees it for 1990 bytes and the batch's header.
flotilla produce sizes '[1]' '[2,3000]' '[3]' '[4,1990]' '[1991]' '[5]'
define sizes 'topic: sizes' 'topic: small' "{split: '\"x\" * .[]'}" 'dead-letter: {topic: doubled}'
drains 'read 6, written 3, filtered 0, dead 3, open aggregates 0, aborts [1-9]'
holds small '"x" "xxx" "xxxxx"'
holds doubled '2 4 6 \[2,3000\] \[4,1990\] \[1991\]'

echo "a rejected dead letter ends the pipe, and loses nothing"
define keyless 'topic: sizes' 'topic: table' '{transform: .}' 'dead-letter: {topic: table}'
exits 1 'dead letter.* cannot be stored' pipe -f pipe.yaml
define keyless 'topic: sizes' 'topic: table' '{transform: .}'
drains 'read 6, written 0, filtered 0, dead 6, open aggregates 0, aborts 0'

echo "a pipe waits for space in a queue"
define narrow 'topic: sizes' 'queue: narrow' '{transform: .}'
start
for _ in $(seq 30); do
    prints '' queue receive narrow --count 1
    if grep -qF '[5]' out; then break; fi
done
stop '"read":6,"written":6'

echo "an open aggregate survives a restart and an abort, and counts a repeated part once"
define sum 'topic: lines' 'topic: small' \
    "{aggregate: {by: key, count: 2, part: ., timeout: 1h}}, {transform: '.id * (.parts | add)'}"
flotilla produce lines -K : a:1 a:1 b:1
drains 'read 3, written 0, filtered 0, dead 0, open aggregates 2,'
flotilla produce lines -K : a:1 a:2 b:1989 a:2
drains 'read 4, written 1, filtered 0, dead 1, open aggregates 0, aborts [1-9]'
holds small '"x" "xxx" "xxxxx" "aaa"'

echo "an aggregate ends incomplete at its timeout"
define brief 'queue: jobs' 'topic: sums' "{key: .}, {aggregate: {by: key, count: 2, timeout: 200ms}}"
flotilla queue send jobs 7
start
prints '"complete":false.*"parts":\[7\]' consume sums --from beginning --count 1
stop '"written":1,.*"open_aggregates":0'

echo "an output that is too large for a queue keeps the other outputs of its input from being sent"
define many 'queue: jobs' 'queue: short' "{split: 'range(.), \"x\" * 200'}"
flotilla queue send jobs 2000
drains 'read 1, written 0, filtered 0, dead 1, open aggregates 0, aborts 0'

[ "${2-}" = --all ] || exit 0

echo "a queue's rejection makes a dead letter also if the pipe does not know the limit"
define lowered 'queue: jobs' 'queue: backlog' '{transform: .}'
start
flotilla queue send jobs 1
prints 1 queue receive backlog
flotilla queue alter backlog --max-message-bytes 2
flotilla queue send jobs 123
prints 123 queue receive lowered.dead
stop '"dead":1,.*"aborts":[1-9]'
flotilla queue alter backlog --max-message-bytes none

echo "a pipe returns dead letters to their topic"
define redrive 'queue: double.dead' 'topic: numbers' ''
drains 'read 1, written 1,'

echo "an aggregate does not time out while its missing part waits in the source"
for kind in topic queue; do
    send=(flotilla queue send backlog -k k)
    [ $kind = queue ] || send=(flotilla produce backlog -k k --transactional-id backlog)
    steps="{filter: '. > 0 or ([range(1000)] | length == 0)'}, {aggregate: {count: 2, timeout: 1h}}, {filter: .complete}"
    define "behind-$kind" "$kind: backlog" 'topic: results' "$steps"
    "${send[@]}" 1
    drains 'open aggregates 1,'
    { printf '%1000d\n' {-3000..-1}; echo 2; } | "${send[@]}"
    define "behind-$kind" "$kind: backlog" 'topic: results' "${steps/1h/1ms}"
    drains 'written 1, filtered 3000, dead 0, open aggregates 0,'
    "${send[@]}" 3
    drains 'written 0, filtered 1, dead 0, open aggregates 0,'
done

echo "parts reach their aggregates after partitions were added"
define grown 'topic: pairs' 'topic: results' '{aggregate: {count: 2, timeout: 1h}}'
flotilla produce pairs -K : {a..h}:1
drains 'open aggregates 8,'
flotilla topic alter pairs --partitions 3
flotilla topic alter pipe.grown.parts --partitions 3
flotilla produce pairs -K : {a..h}:2
drains 'written 8, filtered 0, dead 0, open aggregates 0,'
flotilla topic alter pipe.grown.state --partitions 3
drains 'partitions were added to both'

echo "an input commits although a full queue delays it beyond the timeout of a transaction"
define slow 'queue: jobs' 'queue: slow' "{split: '.[]'}, {route: [{when: . == 0, topic: results}]}"
flotilla queue send slow old
flotilla queue send jobs '[0,1]'
start
sleep 13
prints 'old.*1' queue receive slow --count 2
stop '"read":1,"written":2'
echo "pipes work"
