#!/usr/bin/env bash
# Follows "Secure a running cluster" of docs/how-to/secure-a-cluster.md with the settings on that page. After each restart,
# a client writes a record, and in the end all records must be readable.
set -euo pipefail
source "$(dirname "$0")/../support/nodes.sh"
export PATH=$1:$PATH
guide=$(realpath "$(dirname "$0")/../../../docs/how-to/secure-a-cluster.md")
directory=$(mktemp -d)
base=$(python3 -m support.ports)
cd "$directory"
export HOME=$directory XDG_CONFIG_HOME=$directory
declare -A pids
trap 'status=$?; kill_nodes "${pids[@]}" || status=1; rm -rf "$directory"; exit $status' EXIT

fail() { echo "FAILED: $*" >&2; tail -n 5 ./*/log >&2; exit 1; }
wait_for() { # DESCRIPTION COMMAND...
    local until=$((SECONDS + 60))
    until "${@:2}" >out 2>&1; do
        [ $SECONDS -lt $until ] || fail "timed out waiting for: $1: $(cat out)"
        sleep 0.05
    done
}

# In place of the guide's port 9X9Y, node N uses the digits of PREFIX+N followed by X and Y, such as 13112 for 9192.
prefix=$((base / 100 - 1))
peers=1@127.0.0.1:$((prefix + 1))22,2@127.0.0.1:$((prefix + 2))22,3@127.0.0.1:$((prefix + 3))22
addresses() { echo "127.0.0.1:$((prefix + 1))$1,127.0.0.1:$((prefix + 2))$1,127.0.0.1:$((prefix + 3))$1"; }
settings_block() { awk -v wanted="$1" '/```/ { on = /yaml/ && ++count == wanted; next } on' "$guide" | sed 's/^   //'; }

# start NODE: starts a node with the file `settings`.
start() {
    mkdir -p "$1"
    printf '%s\n' "node-id: $1" "peers: $peers" "data-dir: data" "offsets-partitions: 1" >"$1/flotilla.yaml"
    sed -E "s/\":9(.)9(.)/\":$((prefix + $1))\1\2/g" settings >>"$1/flotilla.yaml"
    flotillad --config "$1/flotilla.yaml" >>"$1/log" 2>&1 &
    pids[$1]=$!
}
is_ready() {
    curl --silent --fail --noproxy '*' "http://127.0.0.1:$((prefix + $1))32/readyz" ||
        curl --silent --fail --noproxy '*' --cacert "$1/ca.crt" "https://127.0.0.1:$((prefix + $1))33/readyz"
}
# restart_all LABEL CLIENT
restart_all() {
    local node
    for node in 1 2 3; do
        kill "${pids[$node]}" && wait "${pids[$node]}"
        start $node
        wait_for "node $node is ready ($1)" is_ready $node
        echo "$1-$node" | tee -a sent | "$2" produce orders || fail "a client cannot write ($1, node $node)"
    done
}
anonymous() { flotilla "$@" --bootstrap "$(addresses 12)"; }
secure() { flotilla "$@" --bootstrap "$(addresses 13)" --ca-file flotilla-cluster/admin/ca.crt; }
admin() { secure "$@" --user admin --password-file flotilla-cluster/admin/password; }
checkout() { secure "$@" --user checkout --password-file checkout.password; }

open_settings='insecure: true
listeners: [{protocol: native, bind: ":9192"}, {protocol: http, bind: ":9392"}]'
echo "$open_settings" >settings
for node in 1 2 3; do start $node; done
wait_for "the open cluster is healthy" anonymous cluster status
anonymous topic create orders --partitions 1 --replicas 3 >/dev/null

flotilla init --peers "$peers" --cluster-id "$(sed -n 's/^cluster=//p' 1/data/identity)" >/dev/null
for node in 1 2 3; do cp flotilla-cluster/node-$node/{*.crt,*.crl,*.key,initial-users} $node/; done
for mode in accept prefer require; do
    { echo "$open_settings" && settings_block 1 | sed "s/accept/$mode/"; } >settings
    restart_all $mode anonymous
done

{ echo "insecure: true" && settings_block 1 | sed s/accept/require/ && settings_block 2; } >settings
restart_all permissive anonymous
wait_for "the audit log has the anonymous writes" grep -qs '"verdict":"denied","user":"ANONYMOUS".*"name":"orders"' ./{1,2,3}/data/audit.log
admin user create checkout --generate --new-password-file checkout.password >/dev/null
admin acl grant checkout --producer --topic order --prefix >/dev/null

sed -i 's/permissive/enforce/; /plaintext/d; /^insecure/d' settings
restart_all enforce checkout
! secure topic list 2>out && grep -q 'requires a login' out || fail "an anonymous client was served: $(cat out)"
admin consume orders --from beginning --exit-at-end --format '%s\n' | cmp - sent || fail "records were lost"
wait_for "the secure cluster is healthy" admin cluster status
echo "passed"
