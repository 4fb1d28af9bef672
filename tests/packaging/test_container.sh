#!/usr/bin/env bash
# test_container.sh BUILD_DIR: builds docker/Dockerfile with Podman and runs the three nodes of docker/compose.yaml. Clients of
# both protocols, inside and outside the containers' network, produce and consume while one container is killed.
#
# The test needs no registry and no container daemon: debootstrap provides the base image. It uses private storage and its own
# namespaces, so it does not touch the host's images, ports or firewall. Skipped (77) without root, Podman or runc.
set -euo pipefail
. "$(dirname "$0")/common.sh"
self=$(realpath "$0") build=$(realpath "$1") work=${2:-} phase=${3:-}

nodes=(node-1 node-2 node-3)
declare -A native=([inside]=node-1:9192,node-2:9192,node-3:9192 [outside]=localhost:9192,localhost:9202,localhost:9212)
declare -A kafka=([inside]=node-1:9092,node-2:9092,node-3:9092 [outside]=localhost:9092,localhost:9102,localhost:9112)

podman() {
    DISABLE_HC_SYSTEMD=true command podman --root "$work/storage" --runroot "$work/run" --tmpdir "$work/tmp" --network-config-dir "$work/networks" \
        --runtime runc --cgroup-manager cgroupfs --events-backend none "$@"
}

# Podman's default limits exceed the hard limits of some hosts, and it may lack the privilege to raise them.
process_limit=--ulimit=nproc=1024:1024
file_limit=--ulimit=nofile=1024:1024

build_images() {
    local podman_build=(podman build --isolation chroot --network host --format docker --pull-never --layers=false
        "$process_limit" "$file_limit")
    quietly podman import "$work/base.tar" localhost/debian:12
    quietly podman tag localhost/debian:12 localhost/debian:12-slim
    quietly "${podman_build[@]}" --tag flotilla --file "$source/docker/Dockerfile" "$source"
    mkdir "$work/client"
    printf '%s\n' "FROM debian:12" "RUN apt-get update && apt-get install -y --no-install-recommends kcat" \
        "COPY --from=flotilla /usr/lib /usr/lib" "COPY --from=flotilla /usr/local /usr/local" >"$work/client/Dockerfile"
    quietly "${podman_build[@]}" --tag client "$work/client"
}

# A Linux bridge takes the lowest MAC address of its ports unless one is set, and older versions of Podman's netavark set none.
# Stopping a container can then change the gateway's address. The other containers lose DNS and their published ports until
# their ARP entries expire. The bridge exists once the first container runs.
pin_bridge_address() {
    ip link set "$(podman network inspect --format '{{.NetworkInterface}}' flotilla)" address 02:00:00:00:00:01
}

# run_service NAME PODMAN_OPTION [ARGUMENT...]: runs a service of the Compose file.
run_service() {
    local arguments
    python3 "$source/tests/packaging/compose_arguments.py" "$source/docker/compose.yaml" "$1" >"$work/arguments"
    mapfile -d '' arguments <"$work/arguments"
    quietly podman run --network flotilla "$process_limit" "$2" "${arguments[@]}" "${@:3}"
}

# The clients on both sides find the administrator's credentials at the same path.
copy_credentials() {
    quietly podman cp init:/var/lib/flotilla/flotilla-cluster/admin/. "$work/admin"
    printf '%s\n' security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-256 "ssl.ca.location=$work/admin/ca.crt" sasl.username=admin \
        "sasl.password=$(cat "$work/admin/password")" >"$work/admin/kcat.conf"
}

start_containers() {
    local node
    mkdir "$work/admin"
    quietly podman network create flotilla
    quietly podman run --detach --network flotilla "$process_limit" "$file_limit" --volume "$work/admin:$work/admin:ro" \
        --name client client sleep infinity
    pin_bridge_address
    fails_with 'insecure: true' podman run --rm --network flotilla "$process_limit" "$file_limit" flotilla
    run_service init "$file_limit"
    copy_credentials
    for node in "${nodes[@]}"; do run_service "$node" --detach; done
}

# inside COMMAND... and outside COMMAND... run a client on that side of the network.
inside() { podman exec --interactive client timeout 60 "$@"; }
outside() { PATH=$build:$PATH timeout 60 "$@"; }

# tool SIDE ARGUMENT... and kafka_client SIDE ARGUMENT...
tool() {
    "$1" env FLOTILLA_CA_FILE="$work/admin/ca.crt" FLOTILLA_USER=admin FLOTILLA_PASSWORD_FILE="$work/admin/password" \
        flotilla "${@:2}" --bootstrap "${native[$1]}"
}
kafka_client() { "$1" kcat -F "$work/admin/kcat.conf" -E -b "${kafka[$1]}" "${@:2}"; } # -E: continue while a node is down

is_ready() { podman exec "$1" flotilla-healthcheck ready; }

# advertises_addresses SIDE: clients on that side receive the addresses of all nodes, for both protocols.
advertises_addresses() {
    local address
    tool "$1" cluster status >"$work/status" && kafka_client "$1" -L >"$work/metadata" || return
    for address in ${native[$1]//,/ }; do grep -qE " up +$address " "$work/status" || return; done
    for address in ${kafka[$1]//,/ }; do grep -qw "at $address" "$work/metadata" || return; done
}

# exchange_records LABEL: each of the four clients produces to every partition, and then reads all records so far.
exchange_records() {
    local side partition
    for side in inside outside; do
        for partition in 0 1 2; do
            seq -f "$1-$side-native-$partition-%g" 100 | tee -a "$work/sent" | tool $side produce orders --partition $partition
            seq -f "$1-$side-kafka-$partition-%g" 100 | tee -a "$work/sent" |
                kafka_client $side -P -t orders -p $partition -X enable.idempotence=true
        done
    done
    sort -o "$work/sent" "$work/sent"
    for side in inside outside; do
        tool $side consume orders --from beginning --exit-at-end --format '%s\n' | sort | cmp - "$work/sent" ||
            fail "$1: the native client $side did not read each record once"
        kafka_client $side -C -t orders -e -q | sort | cmp - "$work/sent" ||
            fail "$1: the Kafka client $side did not read each record once"
    done
    echo "$1: all four clients read $(wc -l <"$work/sent") records"
}

remove_containers() {
    local status=$? node
    [ $status -eq 0 ] || for node in "${nodes[@]}"; do podman logs --tail 20 "$node" || true; done
    podman rm --all --force --time 0 >/dev/null
}

run_cluster() {
    local node
    mount -t tmpfs none /run
    ip link set lo up
    trap remove_containers EXIT
    start_containers
    for node in "${nodes[@]}"; do wait_until "$node is ready" is_ready "$node"; done
    quietly podman healthcheck run node-1
    [ "$(podman exec node-1 stat -c %u /proc/1)" != 0 ] || fail "the node runs as root"
    wait_until "the inside addresses are advertised" advertises_addresses inside
    wait_until "the outside addresses are advertised" advertises_addresses outside
    run_service admin "$file_limit" topic list
    ! outside flotilla topic list --bootstrap "${native[outside]}" --timeout 2s 2>/dev/null || fail "an anonymous client was served"
    quietly tool outside topic create orders --partitions 3 --replicas 3
    exchange_records healthy

    quietly podman kill node-2
    exchange_records killed
    quietly podman start node-2
    wait_until "node-2 has caught up" is_ready node-2

    # Without node-1, a quorum needs the restarted node.
    quietly podman stop node-1
    [ "$(podman inspect --format '{{.State.ExitCode}}' node-1)" = 0 ] || fail "node-1 did not shut down cleanly"
    exchange_records restarted
}

if [ -n "$phase" ]; then
    mount -t tmpfs none /dev/shm # Podman keeps its locks there
    "$phase" </dev/null
    exit
fi

for program in podman runc kcat iptables; do type -P $program >/dev/null || skip "$program is not installed"; done
base=$("$source/tests/packaging/debian_root.sh" bookworm)
unshare --mount --net --pid --fork --mount-proc true 2>/dev/null || skip "namespaces are not permitted"
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
ln -s "$base" "$work/base.tar"
isolate=(unshare --mount --pid --fork --kill-child --mount-proc)
"${isolate[@]}" "$self" "$build" "$work" build_images
"${isolate[@]}" --net "$self" "$build" "$work" run_cluster
