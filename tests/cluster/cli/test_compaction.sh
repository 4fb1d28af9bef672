#!/usr/bin/env bash
# Tests compaction with three real nodes, one of which is down while keys are deleted.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"

eventually() { # COMMAND...
    for _ in $(seq 600); do ("$@") 2>last && return; sleep 0.1; done
    fail "timed out: $* $(cat last)"
}
described() { # PATTERN [OPTION]: matches the topic's description as one line with single spaces.
    flotilla topic describe prices "${@:2}" | tr -s ' \n' ' ' >out
    grep -qE -- "$1" out || fail "$(cat out)"
}
records() { # FIRST LAST VALUE: one record in JSON for each key.
    seq "$1" "$2" | sed "s/.*/{\"key\":\"k&\",\"value\":$3}/"
}
produce() { flotilla produce prices --from-json "$@" 2>/dev/null >&2; }
holds() { # FILE: the topic has exactly these keys and values.
    flotilla consume prices --exit-at-end --format '%k=%s\n' >table
    cmp table "$1" >&2
}

flotilla local start --dir c --node-option --cleaner-check=100ms \
    --node-option --memory-bytes=64MiB >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create prices --partitions 1 --replicas 3 --config cleanup.policy=compact \
    --config max.compaction.lag.ms=200 --config delete.retention.ms=200 --config segment.bytes=65536 >/dev/null
! echo keyless | flotilla produce prices 2>out || fail "a record without a key was accepted"
grep -q 'has no key' out || fail "$(cat out)"

# The node that will be down is the preferred leader, so it serves the last read.
away=$(flotilla topic describe prices --json | grep -oP '"replicas": ?\[\s*\K\d')
records 1 5000 '"old"' | produce
flotilla local kill "$away" --dir c >/dev/null
records 1 5000 "\"$(printf %0200d 0)\"" | produce
records 1001 5000 '"new"' | produce --compression zstd
records 1 1000 null | produce --compression lz4

seq -f 'k%g=new' 1001 5000 >live
seq -f 'k%g=' 1 1000 | cat live - >with_tombstones
eventually described " 0 [0-9]+ 15000 15000 .* held by node $away "
holds with_tombstones

flotilla local restart "$away" --dir c >/dev/null
eventually described "\"leader\": ?$away,.*\"state\": ?\"idle\".*\"horizon_offset\": ?15000" --json
echo k1000= | cat live - >with_last_tombstone # The last record of a log always stays.
holds with_last_tombstone

# A queue's unsettled messages are not compacted.
flotilla queue create updates --topic prices >/dev/null
for value in 1 2 3; do records 1 1 "\"$value\""; done | produce
sleep 1 # Gives a wrong compaction time to happen.
described ' 0 15000 15000 15000 '
for value in 1 2 3; do
    [ "$(flotilla queue receive updates --count 1 2>/dev/null)" = $value ] || fail "the queue lost message $value"
done
echo k1=3 >>live
eventually holds live
