#!/usr/bin/env bash
# Raises and lowers the cores of three nodes, with kills in between, and checks the processes, their files and all records.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
export FLOTILLA_LOCAL_DIR=$directory/cluster
trap 'status=$?; flotilla local destroy --yes >/dev/null || status=1; rm -rf "$directory"; exit $status' EXIT

fail() { echo "FAILED: $*" >&2; flotilla cluster status >&2 || true; tail -n 8 "$FLOTILLA_LOCAL_DIR"/node-*/log >&2; exit 1; }
trap 'fail "line $LINENO"' ERR
wait_for() { # DESCRIPTION COMMAND...
    local until=$((SECONDS + 90))
    until "${@:2}"; do
        [ $SECONDS -lt $until ] || fail "timed out waiting for: $1"
        sleep 0.3
    done
}
field() { flotilla local status --json | python3 -c "import json, sys; print(json.load(sys.stdin)['nodes'][$1 - 1]['$2'])"; } # NODE KEY
data() { echo "$FLOTILLA_LOCAL_DIR/node-$1/data"; }
listens() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }
runs_cores() { listens $((ports[$1] + $2 - 1)) && ! listens $((ports[$1] + $2)); } # NODE COUNT
holds_partitions() { [ "$(ls "$(data "$1")/cores/$2/groups" 2>/dev/null | wc -l)" -gt 1 ]; } # NODE CORE
is_healthy() { flotilla cluster status >/dev/null 2>&1; }

records=0
check_records() {
    for topic in "$@"; do
        seq $((records + 1)) $((records + 200)) | sed 's/.*/&:&/' | flotilla produce "$topic" --key-separator : || fail "cannot produce to $topic"
        flotilla consume "$topic" --from beginning --exit-at-end | sort -n | cmp - <(seq $((records + 200))) || fail "$topic has lost records"
    done
    records=$((records + 200))
}
settle() { # CORES
    for node in 1 2 3; do
        wait_for "node $node runs $1 cores" runs_cores $node "$1"
        [ "$1" -eq 1 ] || wait_for "the last core of node $node has partitions" holds_partitions $node $(($1 - 1))
    done
    wait_for "the cluster is healthy" is_healthy
}
change() { # CORES: restarts one node gracefully, and kills the others, one of them while replicas move.
    flotilla local start --cores "$1" >/dev/null 2>&1
    flotilla local restart 1 >/dev/null
    flotilla local restart 2 --now >/dev/null
    flotilla local restart 3 --now >/dev/null
    flotilla local restart 1 --now >/dev/null
    settle "$1"
    check_records replicated single
    echo "$1 cores after $SECONDS s"
}

# A small replica gets its directory only at the first checkpoint of the write-ahead log.
flotilla local start --cores 1 -o --offsets-partitions=3 -o --wal-checkpoint=1s >/dev/null
eval "$(flotilla local env)"
ports=(0 "$(field 1 kafka_port)" "$(field 2 kafka_port)" "$(field 3 kafka_port)")
flotilla topic create replicated --partitions 9 >/dev/null
flotilla topic create single --partitions 9 --replicas 1 >/dev/null
check_records replicated single
[ ! -e "$(data 1)/cores" ] || fail "a node with one core has the directory cores"

change 3
grep -qx core-2 "/proc/$(field 2 pid)"/task/*/comm || fail "no thread is named after core 2"
grep -q 'node=2 core=2 .*msg="core started"' "$FLOTILLA_LOCAL_DIR/node-2/log" || fail "the log does not name the core"
for cores in 2 1 2; do change $cores; done

# The offline commands cover every core.
flotilla topic delete single --yes >/dev/null
flotilla local stop >/dev/null
[ "$(cat "$FLOTILLA_LOCAL_DIR"/node-*/end | grep -c 'status 0')" -eq 3 ] || fail "a node has not stopped cleanly"
flotilla log verify "$(data 3)" >/dev/null || fail "intact files count as corrupt"
segment=$(ls -S "$(data 3)"/cores/1/groups/*/*.log | sed -n 1p)
printf 'corrupt!' | dd of="$segment" bs=1 seek=150 conv=notrunc status=none
[[ $(flotilla log verify "$(data 3)" || true) == *"corruption $segment"* ]] || fail "log verify misses a further core"
cp -r "$(data 2)" "$directory/copy"
cluster=$(sed -n 's/^cluster[-_a-z]*=//p' "$directory/copy/identity")
flotillad --data-dir "$directory/copy" --node-id 2 --cluster-id "$cluster" --force-recover >/dev/null
[[ $(flotilla log dump "$directory/copy/cores/1/journal") == *recover* ]] || fail "--force-recover misses a further core"

# A core without its directory is refilled like a node with a new disk.
rm -r "$(data 3)/cores/1"
flotilla local start >/dev/null
settle 2
check_records replicated

# A further port that is in use stops the start, before the cluster adds the core.
flotilla local start --cores 3 >/dev/null 2>&1
python3 -c "import socket, time; s = socket.create_server(('127.0.0.1', $((ports[1] + 2)))); time.sleep(100)" &
holder=$!
wait_for "the port is taken" listens $((ports[1] + 2))
flotilla local restart 1 >/dev/null 2>&1 && started=yes || started=no
kill $holder
[ $started = no ] && grep -q "core 2.*:$((ports[1] + 2)) (kafka-port)" "$FLOTILLA_LOCAL_DIR/node-1/log" || fail "a port in use is not reported"
echo "all passed after $SECONDS s"
