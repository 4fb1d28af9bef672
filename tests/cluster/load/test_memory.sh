#!/usr/bin/env bash
# Tests that memory-bytes limits the resident memory of three real nodes, and that clients see no errors.
# Usage: test_memory.sh BUILD [CASE...]
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"

# The test judges memory and not speed, so only this many seconds without progress fail it.
stall_s=240
# PID...: waits for the clients as long as the consumers' output grows.
await_clients() {
    local pid size last_size=-1 idle_s=0 running
    while (($# > 0)); do
        sleep 1
        running=()
        for pid; do
            if kill -0 "$pid" 2>/dev/null; then running+=("$pid"); else wait "$pid" || fail "a client failed"; fi
        done
        set -- "${running[@]}"
        size=$(stat -c %s keys.*)
        [ "$size" = "$last_size" ] || last_size=$size idle_s=0
        ((++idle_s <= stall_s)) || fail "the consumers have received nothing for $stall_s s"
    done
}
start() { # MIB. The long election timeout prevents elections on a busy machine.
    budget_mib=$1
    flotilla local start --dir c --timeout ${stall_s}s --node-option "--memory-bytes=$1MiB" \
        --node-option --election-timeout=10s >/dev/null
    eval "$(flotilla local env --dir c)"
}
assert_peak_memory() {
    # A sanitizer's shadow memory and quarantine are not the node's.
    if grep -qaE '__[at]san_init' "$(command -v flotillad)"; then return; fi
    local pid peak_mib count=0
    for pid in $(flotilla local status --dir c --json | grep -oP '"pid": ?\K\d+'); do
        peak_mib=$(awk '/^VmHWM/ { print int($2 / 1024) }' "/proc/$pid/status")
        echo "peak resident memory: $peak_mib MiB with memory-bytes=${budget_mib}MiB"
        ((peak_mib * 4 <= budget_mib * 5)) || fail "a node exceeded 1.25 times memory-bytes"
        count=$((count + 1))
    done
    ((count == 3)) || fail "only $count nodes are running"
}
# Clients retry a rejected batch without reporting it, so the nodes' counters are checked too.
assert_no_rejections() {
    local address
    for address in ${FLOTILLA_HTTP//,/ }; do
        curl -sf "$address/metrics" >metrics
        ! grep -iE '^flotilla_(produce_errors_total.*overloaded.*|protocol_errors_total) [1-9]' metrics ||
            fail "a node rejected requests"
    done
}
# PRODUCERS RECORDS VALUE_BYTES [OPTION...]: sends keyed records to 1,000 partitions, and has two consumers read them.
load() {
    local i pids=() total=$(($1 * $2))
    flotilla topic create keyed --partitions 1000 --replicas 3 --timeout ${stall_s}s >/dev/null
    for i in 1 2; do
        flotilla consume keyed --timeout 1h --from beginning --count "$total" --format '%k\n' >"keys.$i" &
        pids+=($!)
    done
    head -c "$3" /dev/zero | tr '\0' v >value
    for i in $(seq "$1"); do
        awk -v p="$i" -v n="$2" '{ for (k = 0; k < n; k++) print p "-" k ":" $0 }' value |
            flotilla produce keyed --timeout 1h --delivery-timeout 1h --key-separator : "${@:4}" >/dev/null &
        pids+=($!)
    done
    await_clients "${pids[@]}"
    for i in 1 2; do [ "$(sort -u "keys.$i" | wc -l)" = "$total" ] || fail "a consumer missed records"; done
    assert_peak_memory
    assert_no_rejections
    # Preallocation may double a partition's size. The WAL and the disk reserve take up to 1 GiB.
    (($(du -sb c/node-1 | cut -f1) <= 3 * total * $3 + (1 << 30))) || fail "a node uses $(du -sh c/node-1)"
}

steady() { start 256; load 1 400000 1024 --rate 10000; }
overload() { start 256; load 8 80000 1024; }
large_batches() { start 256; load 8 300 500000; }
# The batch is nearly as large as the smallest budget, so the peak is not checked.
largest_batch() {
    start 64
    flotilla topic create large --timeout ${stall_s}s --partitions 1 --replicas 3 --config max.message.bytes=67108864 >/dev/null
    { head -c 67000000 /dev/zero | tr '\0' v; echo; } >value
    cat value value >values
    flotilla produce large --timeout ${stall_s}s --delivery-timeout ${stall_s}s --file values >/dev/null
    flotilla consume large --timeout ${stall_s}s --from beginning --exit-at-end | cmp - values
    assert_no_rejections
}

cases=("${@:2}")
((${#cases[@]} > 0)) || cases=(steady overload large_batches largest_batch)
for name in "${cases[@]}"; do
    echo "$name"
    "$name"
    flotilla local destroy --dir c >/dev/null
done
