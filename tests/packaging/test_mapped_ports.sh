#!/usr/bin/env bash
# test_mapped_ports.sh BUILD_DIR: runs nodes in containers that see 16 CPUs, and uses them only through published ports. Every
# core that a node runs, by default or by a setting, must be reachable there.
set -euo pipefail
before_isolation() {
    type -P kcat >/dev/null || skip "kcat is not installed"
    python3 -c 'import yaml' 2>/dev/null || skip "python3-yaml is not installed"
    [ "$(ulimit -Hn)" -ge 20000 ] || skip "compose.yaml needs 20,000 open files"
}
. "$(dirname "$0")/podman.sh"
host=192.0.2.1 # The address of this machine, for the containers too.
# This memory is enough for three cores.
large_machine=(--volume "$work/many_cpus.so:/many_cpus.so:ro" --env LD_PRELOAD=/many_cpus.so --env FLOTILLA_MEMORY_BYTES=768MiB
    --env FLOTILLA_OFFSETS_PARTITIONS=2)
process_limit=--ulimit=nproc=1024:1024 # Any --ulimit replaces all defaults of podman.sh.
open_node=("${large_machine[@]}" $process_limit --ulimit nofile=20000:20000 --env FLOTILLA_INSECURE=true --env FLOTILLA_ADVERTISE_HOST=$host)
ports=(-p 9092:9092 -p 9192:9192)
read -ra ranges < <(grep -oP '`\K--env FLOTILLA_CORES=4 [^`]*' "$source/docker/README.md")

has_brokers() { [ "$(kcat -L -m 2 | grep -c '^  broker ')" = "$1" ]; }
has_leaders() { [ "$(kcat -L -t orders | grep -oP 'leader \K[0-9]+' | sort -u | wc -l)" = "$1" ]; }
kcat() { timeout 60 kcat -F kcat.conf "$@"; }

# serves BROKERS NATIVE_ADDRESS KAFKA_ADDRESS: a client of each protocol writes to a partition of every broker, and reads all.
serves() {
    local partition
    export FLOTILLA_BOOTSTRAP=$2
    echo "bootstrap.servers=$3" >>kcat.conf
    wait_until "there are $1 brokers" has_brokers "$1"
    quietly flotilla topic create orders --partitions "$1"
    wait_until "every broker leads a partition" has_leaders "$1"
    for ((partition = 0; partition < $1; partition++)); do
        echo "native-$partition" | tee -a sent | quietly flotilla produce orders --partition $partition
        echo "kafka-$partition" | tee -a sent | quietly kcat -P -t orders -p $partition
    done
    sort -o sent sent
    flotilla consume orders --from beginning --exit-at-end --format '%s\n' | sort | cmp - sent || fail "the native client missed records"
    kcat -C -t orders -e -q 2>/dev/null | sort | cmp - sent || fail "the Kafka client missed records"
}

# runs_cores COUNT PODMAN_ARGUMENT...: starts a single node, checks its number of cores, and stops it.
runs_cores() {
    quietly podman run --detach --name node "${open_node[@]}" "${ports[@]}" "${@:2}"
    wait_until "the node is ready" podman exec node flotilla-healthcheck ready
    local wanted
    wanted=$(curl --silent --fail "$(podman inspect --format '{{.NetworkSettings.IPAddress}}' node):9392/metrics" |
        awk '/^flotilla_cores_wanted/ { print $NF }')
    [ "$wanted" = "$1" ] || fail "$wanted cores instead of $1 with: ${*:2}"
    quietly podman rm --force node
}

default_needs_one_port() {
    runs_cores 3 --env FLOTILLA_CORES=auto flotilla # The node does see the CPUs.
    runs_cores 1 flotilla flotillad
    quietly podman run --detach "${open_node[@]}" "${ports[@]}" flotilla
    serves 1 $host:9192 $host:9092
}

default_yields_to_settings() {
    printf '"cores": 2\n' >two.yaml
    runs_cores 2 --volume "$work/two.yaml:/etc/flotilla/flotilla.yaml:ro" flotilla
    runs_cores 2 --volume "$work/two.yaml:/two.yaml:ro" flotilla --config /two.yaml
    runs_cores 2 --volume kept:/var/lib/flotilla flotilla --data-dir=/var/lib/flotilla/other --cores 2
    runs_cores 2 --volume kept:/var/lib/flotilla flotilla --data-dir=/var/lib/flotilla/other
}

documented_ranges_serve_four_cores() {
    quietly podman run --detach "${open_node[@]}" "${ranges[@]}" flotilla
    serves 4 $host:9192 $host:9092
}

# The peer ports are mapped too, and no published port has the number of the bound one.
peers_connect_through_mapped_ports() {
    local n
    for n in 1 2 3; do
        quietly podman run --detach "${open_node[@]}" --env FLOTILLA_CORES=2 \
            -p "20${n}00-20${n}01:9092-9093" -p "21${n}00-21${n}01:9192-9193" -p "22${n}00-22${n}01:9292-9293" flotilla \
            --node-id $n --peers "1@$host:22100,2@$host:22200,3@$host:22300" --peer-port 9292 \
            --listeners "native://:9192?advertise=:21${n}00,kafka://:9092?advertise=:20${n}00"
        pin_bridge_address podman
    done
    serves 6 $host:21100 $host:20200
    wait_until "all links are up and all replicas in sync" flotilla cluster status
}

# compose_serves BROKERS COMPOSE_FILE
compose_serves() {
    local service arguments
    quietly podman network create compose
    for service in init node-{1..3}; do
        mapfile -d '' arguments < <(python3 "$source/tests/packaging/compose_arguments.py" "$2" $service)
        options=(--ulimit=nofile=1024:1024)
        [ $service = init ] || options=(--detach "${large_machine[@]}")
        quietly podman run --network compose $process_limit "${options[@]}" "${arguments[@]}"
        [ $service = init ] || pin_bridge_address compose
    done
    quietly podman cp init:/var/lib/flotilla/flotilla-cluster/admin .
    export FLOTILLA_CA_FILE=admin/ca.crt FLOTILLA_USER=admin FLOTILLA_PASSWORD_FILE=admin/password
    printf '%s\n' security.protocol=SASL_SSL sasl.mechanism=SCRAM-SHA-256 ssl.ca.location=admin/ca.crt sasl.username=admin \
        "sasl.password=$(<admin/password)" >kcat.conf
    serves "$1" localhost:9192 localhost:9102
}

compose_has_one_core() { compose_serves 3 "$source/docker/compose.yaml"; }

compose_serves_two_cores() {
    sed '/^x-cores:/ s/1$/2/' "$source/docker/compose.yaml" >compose.yaml
    compose_serves 6 compose.yaml
}

# test_container.sh explains why.
pin_bridge_address() { ip link set "$(podman network inspect --format '{{.NetworkInterface}}' "$1")" address 02:00:00:00:00:01; }

trap '[ $? -eq 0 ] || podman ps --all --quiet | xargs -rn1 podman logs --tail 15; podman rm --all --force --time 0 >/dev/null' EXIT
ip address add $host/32 dev lo
cc -shared -fPIC -o many_cpus.so "$source/tests/packaging/many_cpus.c"
"$source/packaging/image.sh" "$build" flotilla
for check in default_needs_one_port default_yields_to_settings documented_ranges_serve_four_cores peers_connect_through_mapped_ports \
    compose_has_one_core compose_serves_two_cores; do
    [[ $check == "${ONLY_TEST:-$check}" ]] || continue
    : >sent >kcat.conf
    ($check)
    quietly podman rm --all --force --time 0
    quietly podman system prune --force --volumes
    rm -rf admin
    echo "ok $check"
done
