#!/usr/bin/env bash
# test_dev_image.sh BUILD_DIR: runs the image with the argument `dev`, by hand and through the recipes for Testcontainers.
set -euo pipefail
before_isolation() {
    type -P kcat >/dev/null || skip "kcat is not installed"
    "$source/tests/packaging/testcontainers/install.py"
}
. "$(dirname "$0")/podman.sh"
image=localhost/flotilla:test tests=$source/tests/packaging/testcontainers recipes=$source/docker/testcontainers
clients=$source/build/compat

has_logged() { [[ $(podman logs "$1" 2>&1) == *"$2"* ]]; }

only_dev_is_open() {
    fails_with 'insecure: true' podman run --rm $image
    fails_with 'flotilla.yaml' podman run --rm $image dev --definitions flotilla.yaml
}

# Kafka's port is mapped to the same number, and the native one to another.
clients_connect_from_all_sides() {
    local address
    quietly podman run --detach --name dev --publish 127.0.0.1:9092:9092 --publish 127.0.0.1:7192:9192 \
        --volume "$tests/flotilla.yaml:/flotilla.yaml:ro" $image dev --definitions /flotilla.yaml --advertise native=:7192
    wait_until "the container is healthy" podman healthcheck run dev
    address=$(podman inspect --format '{{.NetworkSettings.IPAddress}}' dev)
    echo host-kafka | timeout 60 kcat -b localhost:9092 -P -t orders -p 0
    echo host-native | flotilla produce orders --partition 0 --bootstrap localhost:7192
    echo network-kafka | timeout 60 kcat -b "$address:19092" -P -t orders -p 0
    [[ $(kcat -b "$address:19092" -L) == *" at $address:19092"* ]] || fail "other containers get an address of the host"
    quietly podman run --rm $image sh -c "echo network-native | flotilla produce orders --partition 0 --bootstrap $address:19192"
    [ "$(podman exec dev flotilla consume orders --from beginning --exit-at-end --format '%s\n' --bootstrap localhost:19192 | xargs)" = \
        "host-kafka host-native network-kafka network-native" ] || fail "records are missing"
    quietly podman stop dev
    [ "$(podman inspect --format '{{.State.ExitCode}}' dev)" = 0 ] || fail "the container did not stop cleanly"
}

unready_container_is_not_healthy() {
    quietly podman run --detach --name waiting $image dev --advertise-file /tmp/never
    wait_until "the container waits" has_logged waiting 'waiting for'
    ! podman exec waiting flotilla-healthcheck || fail "the container is healthy before its node is ready"
}

settings_are_obeyed_or_rejected() {
    fails_with 'use --dir' podman run --rm --env FLOTILLA_DATA_DIR=/tmp/data $image dev
    fails_with 'use --listen-host' podman run --rm --env FLOTILLA_LISTEN_HOST=127.0.0.1 $image dev
    quietly podman run --detach --name named --env FLOTILLA_HTTP_HOSTS=broker $image dev
    wait_until "the container is ready" has_logged named 'Flotilla is ready'
    quietly podman exec named curl --fail --header 'Host: broker' http://127.0.0.1:9392/subjects
}

any_user_runs_it_with_a_read_only_root() {
    quietly podman run --detach --name confined --user 12345 --read-only --read-only-tmpfs=false --cap-drop all $image dev
    wait_until "the container is healthy" podman healthcheck run confined
}

# stays_on_loopback PODMAN_OPTION...
stays_on_loopback() {
    quietly podman run --detach --name host --network host "$@" $image dev
    wait_until "the container is ready" has_logged host 'Flotilla is ready'
    [ "$(ss -Hltnp | awk '/"flotillad"/ && $4 !~ /^\[::1]/ { sub(/:[0-9]+$/, "", $4); print $4 }' | sort -u)" = 127.0.0.1 ] ||
        fail "a port is open: $(ss -ltn)"
    quietly podman rm --force host
}

# This namespace has no network card, so the test shows the container one, and no bridge.
host_network_with_a_card_stays_on_loopback() {
    mkdir -p cards/eth0/device
    stays_on_loopback --volume "$work/cards:/sys/class/net:ro"
}

host_network_with_a_bridge_stays_on_loopback() {
    ip link add bridge0 type bridge
    stays_on_loopback
}

recipes_work() {
    podman system service --time 0 "unix://$work/socket" 2>service.log &
    wait_until "Podman serves its API" test -S socket
    # Ryuk, which removes abandoned containers, would come from a registry.
    export DOCKER_HOST=unix://$work/socket TESTCONTAINERS_RYUK_DISABLED=true
    # The ports are published in this namespace, even if the test itself runs in a container.
    export TESTCONTAINERS_HOST_OVERRIDE=localhost TESTCONTAINERS_CONNECTION_MODE=docker_host
    PYTHONPATH=$recipes timeout 200 "$clients/venv/bin/python" -B "$tests/recipe.py" $image "$tests/flotilla.yaml"
    javac -proc:none -d classes -cp "$clients/java/testcontainers/*" "$recipes/FlotillaContainer.java" "$tests/Recipe.java"
    timeout 200 java -ea -XX:TieredStopAtLevel=1 -Duser.home="$work" -cp "classes:$clients/java/testcontainers/*" Recipe $image "$tests/flotilla.yaml"
}

"$source/packaging/image.sh" "$build" $image
for check in only_dev_is_open clients_connect_from_all_sides unready_container_is_not_healthy settings_are_obeyed_or_rejected \
    any_user_runs_it_with_a_read_only_root host_network_with_a_{card,bridge}_stays_on_loopback recipes_work; do
    [[ $check == "${ONLY_TEST:-$check}" ]] || continue
    $check
    echo "ok $check"
done
