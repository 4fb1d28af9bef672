#!/usr/bin/env bash
# Moves nodes to other peer ports as docs/how-to/nodes.md describes it, and starts processes that the
# cluster must reject: a node of another cluster, a copy of a running node, and a retired node.
set -euo pipefail
source "$(dirname "$0")/../support/nodes.sh"
export PATH=$1:$PATH
base=$(python3 -m support.ports)
directory=$(mktemp -d)
cd "$directory"
export XDG_CONFIG_HOME=$directory/config
declare -A pids
trap 'status=$?; kill_nodes "${pids[@]}" || status=1; rm -rf "$directory"; exit $status' EXIT

fail() { echo "FAILED: $*" >&2; tail -n 5 ./*.log >&2; exit 1; }
wait_for() { # COMMAND...
    local until=$((SECONDS + 60))
    until "$@" >out 2>&1; do
        [ $SECONDS -lt $until ] || fail "timed out: $*: $(cat out)"
        sleep 0.05
    done
}
export FLOTILLA_BOOTSTRAP=127.0.0.1:$((base + 1)),127.0.0.1:$((base + 2)),127.0.0.1:$((base + 3))
# Node N's peer port is base + 10 * G + N in its generation G. Only its own entry in `peers` is kept up to date.
start() { # NAME NODE GENERATION_1 GENERATION_2 GENERATION_3
    local peers=1@127.0.0.1:$((base + 10 * $3 + 1)),2@127.0.0.1:$((base + 10 * $4 + 2)),3@127.0.0.1:$((base + 10 * $5 + 3))
    flotillad --node-id "$2" --peers "$peers" --cluster-id "${cluster:-moving}" --data-dir "$1" --client-port $((base + $1)) \
        --http-port 0 --kafka-port 0 --amqp-port 0 >"$1.log" 2>&1 &
    pids[$1]=$!
}
stop() { kill "${pids[$1]}" && wait "${pids[$1]}"; }
exits_with() { # NAME STATUS TEXT
    local status=0
    wait "${pids[$1]}" || status=$?
    [ $status = "$2" ] && grep -qF -- "$3" "$1.log" || fail "$1 exited with $status, or without \"$3\""
}
knows() { grep -q "^node=$2 .* port=$((base + 10 * $3 + $2)) " "$1/addresses"; } # NAME NODE GENERATION
all_know() { knows 1 "$@" && knows 2 "$@" && knows 3 "$@"; }
records=0
works() {
    wait_for flotilla cluster status
    echo record | flotilla produce orders >out 2>&1 || fail "produce: $(cat out)"
    records=$((records + 1))
    [ "$(flotilla consume orders --from beginning --exit-at-end | wc -l)" = $records ] || fail "records are missing"
}

for node in 1 2 3; do start $node $node 1 1 1; done
wait_for all_know 1 1
wait_for flotilla topic create orders --partitions 3
works

# ---- all nodes move, one after another ----

stop 1 && start 1 1 2 1 1
wait_for all_know 1 2
stop 2 && start 2 2 1 2 1
wait_for all_know 2 2
stop 3 && start 3 3 1 1 2
wait_for all_know 3 2
works

# ---- without a quorum, and with a node that has missed the move ----

stop 1 && stop 3 && start 1 1 3 1 1
wait_for knows 2 1 3
start 3 3 1 1 2
wait_for all_know 1 3
works

# ---- all at once, with the new addresses in `peers` ----

for node in 1 2 3; do stop $node; done
for node in 1 2 3; do start $node $node 4 4 4; done
for node in 1 2 3; do wait_for all_know $node 4; done
works

# ---- with a replaced disk, which has lost the address version ----

stop 1 && rm -r 1 && FLOTILLA_REPLACES=1 start 1 1 5 4 4
wait_for all_know 1 5
works

# ---- a corrupt address book is rebuilt ----

stop 2 && echo garbage >2/addresses && start 2 2 1 4 1
wait_for all_know 1 5
works

# ---- processes that do not belong ----

stop 3 && cp -r 3 4 && start 3 3 5 4 4
works
start 4 3 5 4 6
cluster=another start 5 3 5 4 7
wait_for grep -q 'belongs to another cluster' 5.log
exits_with 4 4 "node 3 runs at 127.0.0.1:$((base + 43)) already"
stop 5
all_know 3 4 || fail "the copy has changed the address of node 3"
reports_copy() { flotilla cluster losses 1 | grep 'two copies'; }
wait_for reports_copy
flotilla cluster accept-loss --all --yes >out
works

# The copy cannot take over after the original has stopped either.
generation() { sed -n 's/^directory_id=.* generation=//p' "$1/addresses"; }
has_advanced() { echo record | flotilla produce filler && [ "$(generation 3)" -gt $(($(generation 4) + 1)) ]; }
flotilla topic create filler >out
wait_for has_advanced
stop 3
start 4 3 5 4 6
exits_with 4 4 "node 3 has run on newer data than this copy"
start 3 3 5 4 4
works

stop 3
wait_for flotilla cluster remove 3 --dead
wait_for grep -qx retired=3 1/addresses
stop 1 && stop 2 && start 1 1 5 4 4 # Alone, node 1 has no current metadata.
start 3 3 5 4 4
exits_with 3 4 'node 3 has been removed from the cluster and cannot return (node 1 reports'
stop 1
start 3 3 5 4 4
exits_with 3 4 'node 3 has been removed from the cluster and cannot return (its data directory'
echo ok
