#!/usr/bin/env bash
# Starts the node of a pod of the Helm chart. All pods have the same template, so this script decides whether the node
# founds the cluster or joins it. A new cluster forms only if every pod is empty. The chart sets:
#   PODS_DOMAIN     the DNS name of the headless Service
#   PODS_FOUNDERS   the number of pods that found the cluster
#   PODS_REPLICAS   the current number of pods
#   PODS_STOPPED    the numbers of the pods that must not start a node
# `flotilla-pod --at-next-start FLAG` has the next start run `flotillad FLAG` first, for a repair that needs a stopped node.
set -euo pipefail
ordinal=${HOSTNAME##*-}
data=${FLOTILLA_DATA_DIR:?}
: "${PODS_DOMAIN:?}" "${PODS_FOUNDERS:?}" "${PODS_REPLICAS:?}"

repair=${data%/*}/at-next-start
if [ "${1:-}" = --at-next-start ]; then
    case ${2:-} in
    --force-recover | --drop-doubtful-writes=yes)
        echo "flotilla-pod: at the next start, offsets can jump to about 15 digits; see docs/how-to/restore.md, and the setting" \
            "unsafe-offset-jump for a smaller jump. To cancel, delete $repair"
        ;;&
    --force-recover | --accept-former-directory | --discard-stopped-replicas | --drop-doubtful-writes | --drop-doubtful-writes=yes) echo "$2" >"$repair" && exit ;;
    *) echo "usage: flotilla-pod --at-next-start --force-recover|--accept-former-directory|--discard-stopped-replicas|--drop-doubtful-writes[=yes]" >&2 && exit 2 ;;
    esac
fi

if [[ $# -eq 0 && " ${PODS_STOPPED:-} " == *" $ordinal "* ]]; then
    echo "flotilla-pod: this pod starts no node while the chart's value 'stopped' lists it" >&2
    exit 1
fi

pod_name() { echo "${HOSTNAME%-*}-$1.$PODS_DOMAIN"; }

as_founder() {
    local i peers=
    for ((i = 0; i < PODS_FOUNDERS; i++)); do peers+=,$((i + 1))@$(pod_name $i):9292; done
    export FLOTILLA_PEERS=${peers#,} FLOTILLA_NODE_ID=$((ordinal + 1))
}

# The cluster chooses the id. The first five pods are enough as contacts, and need not all exist.
as_joiner() {
    local i contacts=
    for i in 0 1 2 3 4; do [ $i = "$ordinal" ] || contacts+=,$(pod_name $i):9292; done
    export FLOTILLA_PEERS= FLOTILLA_JOIN=${contacts#,}
}

# another_pod_is live|ready
another_pod_is() {
    local i
    for ((i = 0; i <= PODS_REPLICAS; i++)); do
        [ $i != "$ordinal" ] || continue
        FLOTILLA_HTTP=https://$(pod_name $i):9392 flotilla-healthcheck "$1" 2>/dev/null && return
    done
    return 1
}

# `kubectl scale` does not change PODS_REPLICAS, but gives the next pod a DNS name.
has_grown() { [ "$PODS_REPLICAS" -gt "$PODS_FOUNDERS" ] || getent hosts "$(pod_name "$PODS_FOUNDERS")" >/dev/null; }

if [ "$ordinal" -ge "$PODS_FOUNDERS" ] || grep -qs '^directory=' "$data"/identity{,.copy}; then
    as_joiner
elif [ -e "$data/identity" ] || [ -e "$data/identity.copy" ]; then
    as_founder
elif ! has_grown; then
    # Founders form a cluster only if all of them are empty, and here they are all the pods.
    if another_pod_is ready; then as_joiner; else as_founder; fi
elif another_pod_is live; then
    as_joiner
else
    echo "flotilla-pod: this volume is empty and no other pod runs a node. This pod does not found a cluster, because pods" \
        "other than the $PODS_FOUNDERS founders may hold one. For a new cluster, set replicas to $PODS_FOUNDERS, and raise" \
        "it once the pods are ready. Otherwise start the other pods" >&2
    exit 1
fi
FLOTILLA_ADVERTISE_HOST=$(pod_name "$ordinal")
export FLOTILLA_ADVERTISE_HOST
# A pod template cannot compute NodePorts, so the chart writes {FIRST+STEP}.
while [[ ${FLOTILLA_LISTENERS:-} =~ \{([0-9]+)\+([0-9]+)\} ]]; do
    FLOTILLA_LISTENERS=${FLOTILLA_LISTENERS/"${BASH_REMATCH[0]}"/$((BASH_REMATCH[1] + ordinal * BASH_REMATCH[2]))}
done
if [ -e /run/flotilla/zone ] && read -r zone </run/flotilla/zone && [ -n "$zone" ]; then export FLOTILLA_RACK=$zone; fi
if [ $# -eq 0 ] && [ -s "$repair" ]; then
    flag=$(<"$repair")
    : >"$repair" # A repair that fails is not repeated later, when it could do harm.
    flotilla-entrypoint "$flag"
fi
exec flotilla-entrypoint "$@"
