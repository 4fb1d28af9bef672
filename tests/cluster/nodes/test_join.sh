#!/usr/bin/env bash
# Tests `flotillad --join`, `flotilla cert node` and `flotilla local add` with real processes. The decisions of the
# controller, and crashes at every step, are in tests/unit/app/test_join.c.
set -euo pipefail
source "$(dirname "$0")/../support/nodes.sh"
export PATH=$1:$PATH
base=$(python3 -m support.ports)
directory=$(mktemp -d)
cd "$directory"
export HOME=$directory XDG_CONFIG_HOME=$directory FLOTILLA_MEMORY_BYTES=128MiB FLOTILLA_DISK_RESERVE=1MiB
pids=()
lost=0
stop_nodes() {
    kill_nodes "${pids[@]}" || lost=1
    pids=()
    { kill -9 $(jobs -p) && wait; } 2>/dev/null || true
}
trap 'stop_nodes; for d in open secure; do flotilla local destroy --dir $d >/dev/null 2>&1 || true; done
      rm -rf "$directory"; [ $lost = 0 ] || exit 1' EXIT

fail() { echo "FAILED: $*" >&2; tail -n 8 ./*.log ./*/node-*/log >&2 2>/dev/null || true; exit 1; }
fails_with() { # TEXT COMMAND...
    local out
    ! out=$("${@:2}" 2>&1 </dev/null) || fail "${*:2} succeeded"
    grep -qF -- "$1" <<<"$out" || fail "${*:2} did not print \"$1\": $out"
}
wait_for() { # DESCRIPTION COMMAND...
    local until=$((SECONDS + 60))
    until "${@:2}" >out 2>&1; do
        [ $SECONDS -lt $until ] || fail "timed out waiting for: $1: $(cat out)"
        sleep 0.05
    done
}
# Succeeds if the cluster is healthy and consists of these nodes.
has_nodes() {
    local status
    status=$(flotilla cluster status --json) || { echo "$status"; return 1; }
    [ "$(python3 -c 'import json, sys; print(*(n["id"] for n in json.load(sys.stdin)["nodes"]))' <<<"$status")" = "$*" ]
}

peer() { echo "127.0.0.1:$((base + 10 * $1 + 1))"; }
ports() {
    local first=$((base + 10 * $1))
    echo "--client-port $first --http-port $((first + 2)) --kafka-port $((first + 3)) --amqp-port $((first + 4))"
}
rejected() { timeout 60 flotillad --data-dir "data-$1" --peer-port $((base + 10 * $1 + 1)) $(ports "$1") "${@:2}"; } # SLOT OPTION...
start() { flotillad --data-dir "data-$1" --peer-port $((base + 10 * $1 + 1)) $(ports "$1") "${@:2}" >>"$1.log" 2>&1 & pids[$1]=$!; }

# ---- a shared secret ----

(umask 077 && openssl rand -hex 32 >secret && openssl rand -hex 32 >wrong)
secret=(--peer-secret-file secret)
export FLOTILLA_BOOTSTRAP=127.0.0.1:$base

start 1 "${secret[@]}" --join "$(peer 0)"
wait_for "the node reports that it waits" grep -q 'refused.*cannot join yet' 1.log
kill $! && wait $! || fail "SIGTERM did not stop a waiting node cleanly"

start 1 "${secret[@]}" --join "$(peer 9),$(peer 0)"
start 0 "${secret[@]}"
wait_for "a node joins a single node that starts later" has_nodes 1 2

for delay in 0.01 0.02 0.03 0.05 0.08; do
    start 2 "${secret[@]}" --join "$(peer 1)"
    sleep $delay
    { kill -9 $! && wait $!; } 2>/dev/null || true
done
start 2 "${secret[@]}" --join "$(peer 1)"
wait_for "a node that was killed during its join gets one id" has_nodes 1 2 3
report=$(flotilla doctor -- --data-dir data-2 "${secret[@]}" --join "$(peer 1)" 2>&1) || true
[ "$(grep -o 'node . is reachable' <<<"$report" | cut -d' ' -f2 | xargs)" = "1 2" ] || fail "doctor on node 3: $report"

checks=()
check() { fails_with "$@" & checks+=($!); }
check 'TLS failed' rejected 3 --peer-secret-file wrong --join "$(peer 0)"
check 'it closed the connection' rejected 4 --join "$(peer 0)"
check 'a second node with the same id' rejected 5 "${secret[@]}" --join "$(peer 0)" --node-id 2
check 'does not belong to cluster "other"' rejected 6 "${secret[@]}" --join "$(peer 0)" --cluster-id other
check 'another program listens there' flotillad --data-dir data-7 $(ports 7) --peer-port $((base + 1)) --join "$(peer 1)"
for pid in "${checks[@]}"; do wait "$pid"; done
has_nodes 1 2 3 || fail "a rejected node is in the cluster"

stop_nodes
start 0 "${secret[@]}" --join "$(peer 1)"
start 1 "${secret[@]}" --join "$(peer 9)"
start 2 "${secret[@]}"
wait_for "the data directories decide, with and without join" has_nodes 1 2 3
stop_nodes
unset FLOTILLA_BOOTSTRAP

# ---- flotilla cert node ----

for kind in "" --peer-secret; do
    rm -rf c
    flotilla init --dir c --peers "1@$(peer 0)" $(ports 0) $kind >/dev/null
    flotillad --config c/node*/flotilla.yaml >>0.log 2>&1 & pids[0]=$!
    flotilla cert node "7@$(peer 1)" --dir c $(ports 1) >printed
    eval "exec $(grep '^  flotillad ' printed)" >>1.log 2>&1 & pids[1]=$!
    FLOTILLA_CONTEXT=c/admin/context.json wait_for "the printed command adds the node" has_nodes 1 7
    fails_with 'never overwritten' flotilla cert node "7@$(peer 1)" --dir c
    if [ -z "$kind" ]; then
        flotilla cert node "8@$(peer 2)" --dir c $(ports 2) >/dev/null
        sed -i '/^node-id/d; /^cluster-id/d' c/node-8/flotilla.yaml
        fails_with 'flotilla://' flotillad --config c/node-8/flotilla.yaml --node-id 9
        flotillad --config c/node-8/flotilla.yaml >>2.log 2>&1 & pids[2]=$!
        FLOTILLA_CONTEXT=c/admin/context.json wait_for "the certificate supplies the ids" has_nodes 1 7 8
    fi
    stop_nodes
done
fails_with 'flotilla init' flotilla cert node "7@$(peer 1)" --dir nowhere

# ---- flotilla local add ----

flotilla local start --dir secure --nodes 1 --secure --port-base $((base + 100)) >/dev/null
flotilla local add --dir secure >/dev/null
(eval "$(flotilla local env --dir secure)" && wait_for "a secure local cluster grows" has_nodes 1 2)
flotilla local destroy --dir secure

flotilla local start --dir open --nodes 1 --port-base $((base + 100)) >/dev/null
eval "$(flotilla local env --dir open)"
flotilla topic create orders --partitions 4 >/dev/null
(n=0 && until [ -e grown ]; do echo $((++n)) && sleep 0.01; done) | tee sent | flotilla produce orders &
producer=$!
flotilla local add --dir open --count 2 >/dev/null
wait_for "one node grows to three" has_nodes 1 2 3
flotilla local add --dir open --count 4 >/dev/null
wait_for "three nodes grow to seven" has_nodes 1 2 3 4 5 6 7
# A partition that grows from one voter to three briefly has two, and would not survive the loss of node 7 below.
flotilla cluster moves --wait >out 2>&1 || fail "the moves did not finish: $(cat out)"
touch grown
wait $producer || fail "the producer saw an error"
flotilla consume orders --from beginning --exit-at-end --format '%s\n' | sort -n | cmp -s - sent ||
    fail "records were lost or duplicated"

fails_with 'never had' flotilla local add --dir open --replaces 20
[ ! -e open/node-8 ] || fail "a rejected node left files"
flotilla local kill 7 --dir open
flotilla local add --dir open --replaces 7 >out
grep -qE '^ *7 +retired' out || fail "the replaced node is not shown as retired: $(cat out)"
fails_with 'has been removed' flotilla local restart 7 --dir open
flotilla local stop --dir open --now
flotilla local start --dir open >/dev/null || fail "the grown cluster did not restart"
wait_for "the grown cluster restarts without the retired node" has_nodes 1 2 3 4 5 6 8

# An empty node with the id of one that has joined by hand would be admitted as that node with a new disk.
flotilla local destroy --dir open
flotilla local start --dir open --nodes 1 --port-base $((base + 100)) >/dev/null
start 8 --join "127.0.0.1:$((base + 101))"
wait_for "a node joins a local cluster by hand" has_nodes 1 2
flotilla topic create pair --partitions 1 --replicas 2 >/dev/null
stop_nodes
fails_with 'id 2 belongs to a node' flotilla local add --dir open
# The balancer may have moved partitions of __consumer_offsets to the stopped node too.
start_reports() { grep -- "$1" <<<"$(flotilla local start --dir open --timeout 1s 2>&1)"; }
wait_for "a start that stalls gives the reason" start_reports 'partitions without a leader: [1-9][0-9]*)'
echo "nodes join"
