#!/usr/bin/env bash
# Starts a node in a container. Settings come from /etc/flotilla/flotilla.yaml if it exists, from environment variables (see
# docs/reference/configuration.md) and from flags. Two special values are derived from the container's host name:
#   FLOTILLA_NODE_ID=ordinal       the number at the end of the name, plus one: the StatefulSet's pod flotilla-0 is node 1
#   FLOTILLA_ADVERTISE_HOST=fqdn   the fully qualified name
set -euo pipefail
ulimit -S -c 0 # A core dump would contain keys and records.
if [ -z "${FLOTILLA_CONFIG:-}" ] && [ -e /etc/flotilla/flotilla.yaml ]; then
    export FLOTILLA_CONFIG=/etc/flotilla/flotilla.yaml
fi
if [ "${FLOTILLA_NODE_ID:-}" = ordinal ]; then
    ordinal=${HOSTNAME##*-}
    [[ $ordinal =~ ^[0-9]+$ ]] || { echo "flotilla-entrypoint: no number at the end of host name $HOSTNAME" >&2; exit 2; }
    export FLOTILLA_NODE_ID=$((ordinal + 1))
fi
if [ "${FLOTILLA_ADVERTISE_HOST:-}" = fqdn ]; then
    FLOTILLA_ADVERTISE_HOST=$(hostname -f)
    export FLOTILLA_ADVERTISE_HOST
fi
case "${1:-}" in
'' | -*) exec flotillad "$@" ;;
*) exec "$@" ;; # docker run IMAGE flotilla topic list ...
esac
