#!/usr/bin/env bash
# Starts a node in a container. Settings come from /etc/flotilla/flotilla.yaml if it exists, from environment variables (see
# docs/reference/configuration.md) and from flags.
# With the argument `dev`, it runs `flotilla dev` instead, which has no TLS and no logins (docs/how-to/develop.md).
set -euo pipefail

# A container that sees a network card or a bridge shares the host's network.
uses_host_network() { compgen -G '/sys/class/net/*/device' >/dev/null || compgen -G '/sys/class/net/*/bridge' >/dev/null; }

if [ "${1:-}" = dev ]; then
    # The image sets these two for flotillad. The command rejects other values.
    [ "${FLOTILLA_DATA_DIR:-}" != /var/lib/flotilla/data ] || unset FLOTILLA_DATA_DIR
    [ "${FLOTILLA_LISTEN_HOST:-}" != 0.0.0.0 ] || unset FLOTILLA_LISTEN_HOST
    # With a read-only root, only the image's volume and /dev/shm are writable.
    [ -w "${TMPDIR:-/tmp}" ] || export TMPDIR=/var/lib/flotilla
    marks=/dev/shm/flotilla-dev-$HOSTNAME # See healthcheck.sh.
    mkdir -p "$marks"
    options=(--ready-file "$marks/ready")
    # Published ports arrive at the container's own address. But on the host's network, all addresses would include those that other
    # machines reach.
    if uses_host_network; then
        echo "flotilla-entrypoint: this container uses a real network, so dev binds only loopback unless you pass --listen-host" >&2
    else
        echo "flotilla-entrypoint: whoever can reach this container has every right, without a login" >&2
        options+=(--listen-host 0.0.0.0)
        # Other containers cannot use the addresses that are advertised to the host's clients.
        if [[ $(hostname -I) =~ [0-9]+(\.[0-9]+){3} ]]; then
            options+=(--listener "containers=kafka://:19092?advertise=$BASH_REMATCH,containers=native://:19192?advertise=$BASH_REMATCH")
        fi
    fi
    exec flotilla dev "${options[@]}" "${@:2}"
fi
if [ -z "${FLOTILLA_CONFIG:-}" ] && [ -e /etc/flotilla/flotilla.yaml ]; then
    export FLOTILLA_CONFIG=/etc/flotilla/flotilla.yaml
fi
# Further cores need further ports, which `docker run -p 9092:9092` does not publish. An existing node keeps its number.
# The variable would override the file, so both the file and the directory must be those that the node will use.
config=${FLOTILLA_CONFIG:-/dev/null} data=${FLOTILLA_DATA_DIR:-} previous=
for argument; do
    [[ $previous != --config && $previous != --data-dir ]] || argument=$previous=$argument
    case $argument in
    --config=*) config=${argument#*=} ;;
    --data-dir=*) data=${argument#*=} ;;
    esac
    previous=$argument
done
if [[ -z ${FLOTILLA_CORES:-} && ${1:--} =~ ^(-|flotillad$) ]] && ! uses_host_network && ! compgen -G "$data/identity*" >/dev/null &&
    ! grep -qsE "^([^#]*[ ,{])?[\"']?cores[\"']? *:" "$config"; then
    export FLOTILLA_CORES=1
fi
case "${1:-}" in
'' | -*) exec flotillad "$@" ;;
*) exec "$@" ;; # docker run IMAGE flotilla topic list ...
esac
