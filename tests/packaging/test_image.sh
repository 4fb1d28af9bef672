#!/usr/bin/env bash
# test_image.sh BUILD_DIR: checks the image's entrypoint and health check without a container, as an unprivileged user.
# It also checks the files for Compose and systemd. test_container.sh runs the real image.
set -euo pipefail
. "$(dirname "$0")/common.sh"
build=$(realpath "$1")
work=$(mktemp -d)
node=
trap '[ -z "$node" ] || kill -9 $node 2>/dev/null || true; rm -rf "$work"' EXIT

programs=$work/image/usr/local
install -D "$build/flotilla" "$programs/bin/flotilla"
install -D "$build/flotillad" "$programs/sbin/flotillad"
for script in entrypoint healthcheck; do install "$source/docker/$script.sh" "$programs/bin/flotilla-$script"; done
PATH=$programs/bin:$PATH flotilla-entrypoint flotilla --version >/dev/null || fail "flotilla --version"

unprivileged=()
chmod 755 "$work" "$work/image"
mkdir -m 777 "$work/data"
[ "$(id -u)" -ne 0 ] || unprivileged=(setpriv --reuid=10001 --regid=10001 --clear-groups)
export PATH=$programs/bin:$programs/sbin:$PATH
export FLOTILLA_LISTEN_HOST=127.0.0.2 # the health check must work with a specific listen address
port=$(python3 -m support.ports)
start() {
    FLOTILLA_NODE_ID=3 FLOTILLA_PEERS=3@127.0.0.2:$((port + 1)) FLOTILLA_DATA_DIR=$work/data/node FLOTILLA_CLIENT_PORT=$port \
        FLOTILLA_HTTP_PORT=$((port + 2)) FLOTILLA_KAFKA_PORT=0 FLOTILLA_AMQP_PORT=0 FLOTILLA_ADVERTISE_HOST=127.0.0.2 \
        "${unprivileged[@]}" flotilla-entrypoint >"$work/log" 2>&1 &
    node=$!
}
FLOTILLA_HTTP_PORT=$((port + 2)) flotilla-healthcheck 2>/dev/null && fail "healthy without a node"
start
deadline=$((SECONDS + 60))
until FLOTILLA_HTTP_PORT=$((port + 2)) flotilla-healthcheck ready 2>/dev/null; do
    kill -0 $node 2>/dev/null && [ $SECONDS -lt $deadline ] || fail "not ready: $(cat "$work/log")"
    sleep 0.05
done
FLOTILLA_HTTP_PORT=$((port + 2)) flotilla-healthcheck || fail "not alive"
grep -qE '^ *3 ' <(flotilla cluster status --bootstrap 127.0.0.2:$port) || fail "the node id is not 3: $(flotilla cluster status --bootstrap 127.0.0.2:$port)"
kill -TERM $node
wait $node || fail "the node did not shut down cleanly: $(tail -n 3 "$work/log")"
node=

# On the image's listen address, the node starts only with the files of `flotilla init`.
export FLOTILLA_LISTEN_HOST=0.0.0.0 FLOTILLA_HTTP_PORT=$((port + 2))
start
wait $node && fail "an open node started on all addresses"
grep -qF 'insecure: true' "$work/log" || fail "$(cat "$work/log")"
rm -r "$work/data/node"
quietly "${unprivileged[@]}" flotilla init --peer-secret --peers 3@127.0.0.2:$((port + 1)) --dir "$work/data/keys"
export FLOTILLA_CONFIG=$work/data/keys/node/flotilla.yaml
start
wait_until "the secure node is ready" flotilla-healthcheck ready
kill -TERM $node
wait $node || fail "the secure node did not shut down cleanly: $(tail -n 3 "$work/log")"
node=

if python3 -c 'import yaml' 2>/dev/null; then
    python3 "$source/tests/packaging/check_manifests.py" "$source" "$programs/sbin/flotillad"
fi
if command -v systemd-analyze >/dev/null; then
    mkdir -p "$work/units"
    sed "s|^ExecStart=flotillad|ExecStart=$programs/sbin/flotillad|; /^User=/d; /^Group=/d" "$source/docker/flotilla.service" >"$work/units/flotilla.service"
    out=$(systemd-analyze verify --man=no "$work/units/flotilla.service" 2>&1 | grep flotilla.service || true)
    [ -z "$out" ] || fail "$out"
fi
bash -n "$source"/docker/*.sh
sh -n "$source"/docker/debian/postinst && sh -n "$source"/docker/debian/prerm && sh -n "$source"/docker/debian/postrm
