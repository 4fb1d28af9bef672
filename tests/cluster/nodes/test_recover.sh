#!/usr/bin/env bash
# Tests `flotilla cluster recover` with real processes: three nodes lose two, and grow back. Survivors that differ, and
# crashes at every step, are in tests/unit/app/test_recover.c.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"
export FLOTILLA_MEMORY_BYTES=128MiB FLOTILLA_DISK_RESERVE=1MiB

exits() { # STATUS PATTERN ARGUMENT...: runs flotilla, and matches its output as one line with single spaces.
    local status=0
    flotilla "${@:3}" >out 2>&1 || status=$?
    [ $status = "$1" ] || fail "flotilla ${*:3} exited with $status: $(cat out)"
    grep -qE -- "$2" <<<"$(tr -s ' \n' ' ' <out)" || fail "flotilla ${*:3} did not print \"$2\": $(cat out)"
}
prints() { exits 0 "$@"; }
eventually() { # COMMAND...
    local until=$((SECONDS + 60))
    until ("$@") 2>last; do
        [ $SECONDS -lt $until ] || fail "timed out: $* $(cat last)"
        sleep 0.1
    done
}
has_metric() { # LINE: node 1 exports it.
    python3 -c 'import json, urllib.request
port = json.load(open("c/cluster.json"))["nodes"][0]["http_port"]
print(urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics").read().decode())' >metrics
    grep -qx "$1" metrics || fail "node 1 does not export $1"
}
registers() { # TYPE ID: node 1 returns this id for the Avro type.
    curl -sS "${SCHEMA_REGISTRY_URL%%,*}/subjects/s/versions" -d '{"schema": "\"'"$1"'\""}' >out
    grep -q "\"id\":$2," out || fail "the schema $1 did not get id $2: $(cat out)"
}

flotilla local start --dir c >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create t --partitions 1 >/dev/null
flotilla queue create jobs >/dev/null
printf 'a\nb\n' | flotilla produce t --transactional-id writer
eventually prints '^a b $' consume t --from beginning --exit-at-end # The marker follows the commit.
prints '^a b $' consume t --group readers --from beginning --exit-at-end
flotilla topic create solo --assignment 2 >/dev/null
printf 'x\ny\n' | flotilla produce solo
prints '^x y $' consume solo --group readers --from beginning --exit-at-end
registers int 1
echo first | flotilla queue send jobs >/dev/null
eventually prints '' cluster status

prints '^no log lacks a majority' cluster recover
exits 2 'needs the ids of the lost nodes' cluster recover --lost 2,x
exits 1 'node [23] is not lost' cluster recover --lost 2,3 --accept-data-loss
for node in 2 3; do flotilla local kill $node --dir c >/dev/null; done
exits 1 'node 2 does not respond' cluster recover --lost 3 --accept-data-loss
prints '\(metadata\) 1 .* t/0 1 3 1:3 queue jobs/0 .*__transaction_state/0 .*nothing was changed' cluster recover --lost 2,3
prints '"dry_run":true.*"topic":"t".*"chosen":1,"end_offset":3' cluster recover --lost 2,3 --json
prints ' t/0 1 3 1:3 .*the lost nodes are retired' cluster recover --lost 2,3 --accept-data-loss
prints 'no log lacks a majority' cluster recover --lost 2,3 --accept-data-loss

# The places of the lost nodes stay in the targets, but no replica is on its way there.
eventually exits 5 'lack the replica of a removed node' cluster status
eventually prints '^no partition is moving' cluster moves
exits 5 '"moving":0' cluster status --json
has_metric 'flotilla_moves_in_progress 0'
has_metric 'flotilla_recoveries_total 1'
prints '"adding":\[\]' partition list t --json

echo c | flotilla produce t --transactional-id writer
eventually prints '^a b c $' consume t --from beginning --exit-at-end
prints '^c $' consume t --group readers --exit-at-end
printf 'p\nq\nr\n' | flotilla produce solo
prints '^p q r $' consume solo --group readers --exit-at-end
echo second | flotilla queue send jobs >/dev/null
prints 'first second' queue receive jobs --count 2
registers int 1
registers long '[0-9]\{9,\}' # The id follows from the time of the recovery.
flotilla topic create later --replicas 1 >/dev/null

flotilla local add --dir c --count 2 >/dev/null
eventually has_metric 'flotilla_joins_total 2'
eventually prints '' cluster status
eventually prints '"in_sync":\[[145],[145],[145]\]' topic describe t --json
prints '^a b c $' consume t --from beginning --exit-at-end
