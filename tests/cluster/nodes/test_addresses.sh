#!/usr/bin/env bash
# Tests nodes with IPv6 addresses, and a node that advertises an address on which it does not listen. Skipped
# (77) without IPv6.
set -euo pipefail
source "$(dirname "$0")/../support/nodes.sh"
export PATH=$1:$PATH
grep -qs '^0*1 ' /proc/net/if_inet6 || { echo "no IPv6 here"; exit 77; }
base=$(python3 -m support.ports)
directory=$(mktemp -d)
declare -A pids
trap 'status=$?; kill_nodes "${pids[@]}" || status=1; rm -rf "$directory"; exit $status' EXIT

fail() { echo "FAILED: $*" >&2; tail -n 3 "$directory"/*.log >&2; exit 1; }
wait_for() { # DESCRIPTION COMMAND...
    local until=$((SECONDS + 30))
    until "${@:2}"; do
        [ $SECONDS -lt $until ] || fail "timed out waiting for: $1"
        sleep 0.05
    done
}

peers="1@[::1]:$((base + 1)),2@[::1]:$((base + 2)),3@[::1]:$((base + 3))"
export FLOTILLA_BOOTSTRAP="[::1]:$((base + 11))"
start() { # NODE OPTION...
    flotillad --node-id "$1" --peers "$peers" --data-dir "$directory/$1" --client-port $((base + 10 + $1)) \
        --http-port $((base + 20 + $1)) --kafka-port $((base + 30 + $1)) --amqp-port 0 "${@:2}" >>"$directory/$1.log" 2>&1 &
    pids[$1]=$!
}
restart() { kill "${pids[$1]}" && wait "${pids[$1]}" && start "$@"; }
is_ready() { curl --silent --fail --noproxy '*' --output /dev/null "http://$2:$((base + 20 + $1))/readyz"; } # NODE HOST
status_has() { flotilla cluster status "${@:2}" >"$directory/status" || true; grep -qF -- "$1" "$directory/status"; }

for node in 1 2 3; do start $node; done
for node in 1 2 3; do wait_for "node $node is ready" is_ready $node '[::1]'; done
flotilla topic create orders --partitions 3 >/dev/null
seq 100 | flotilla produce orders
[ "$(flotilla consume orders --from beginning --exit-at-end | wc -l)" -eq 100 ] || fail "records are missing"
all_respond() { status_has "[::1]:$((base + 13))" && ! grep -q 'does not respond' "$directory/status"; }
wait_for "every node responds at an address that can be given to --bootstrap" all_respond

restart 3 --listen-host :: --insecure true --advertise-host 127.0.0.1
wait_for 'HTTP on "::" accepts IPv4, like the other ports' is_ready 3 127.0.0.1
wait_for "node 3 responds over IPv4" status_has "\"host\":\"127.0.0.1\",\"port\":$((base + 13)),\"alive\":true,\"answered\":true" --json

restart 3 --advertise-host 127.0.0.1
wait_for "the status names the unreachable node" status_has "node 3: up, but does not respond at 127.0.0.1:$((base + 13))"
wait_for "the JSON status marks it" status_has '"alive":true,"answered":false' --json

doctor() { flotilla doctor --json -- --node-id 1 --peers "$peers" --data-dir "$directory/1" "$@" || true; }
[[ $(doctor --listen-host 0.0.0.0 --insecure true) == *'has no IPv4 address'* ]] || fail "doctor does not report the unreachable listen address"
[[ $(doctor) != *'has no IPv4 address'* ]] || fail "doctor reports a problem with the default listen address"
echo "passed"
