# Replaces the outdated pods of the StatefulSet $RELEASE, one at a time and only when that costs no majority
# (docs/decisions/0064-kubernetes-rollouts.md). Every step starts from the state in Kubernetes, so the script may restart at any time.
set -uo pipefail
. "${0%/*}/api.sh"
namespace=$(<$account/namespace)
pods=/api/v1/namespaces/$namespace/pods
reported= approved= forced= forced_until=0

# report Normal|Warning REASON MESSAGE: logs a change of state, and records it as an event of the StatefulSet.
report() {
    [ "$3" != "$reported" ] || return 0
    reported=$3
    local now
    TZ=UTC printf -v now '%(%FT%TZ)T' -1
    echo "$now $1: $3"
    api POST "/api/v1/namespaces/$namespace/events" '{"metadata": {"generateName": "'"$RELEASE"'."}, "type": "'"$1"'",
        "reason": "'"$2"'", "message": "'"${3//[\"\\]/}"'", "firstTimestamp": "'"$now"'", "lastTimestamp": "'"$now"'",
        "source": {"component": "flotilla-rollout"}, "involvedObject": {"apiVersion": "apps/v1", "kind": "StatefulSet",
        "namespace": "'"$namespace"'", "name": "'"$RELEASE"'", "uid": "'"$(member "$set" uid)"'"}}' >/dev/null
}

waiting() { report Normal RolloutWaiting "waiting: $1"; }

# Fills the arrays of step. The states are absent, terminating, stopped (no node is listening), unready and ready.
read_pods() {
    local i pod
    for ((i = replicas - 1; i >= 0; i--)); do
        states[i]=absent
        if ! pod=$(api GET "$pods/$RELEASE-$i" 2>/dev/null); then
            [ "$(member "$pod" code)" = 404 ] || return 1
            continue
        fi
        uids[i]=$(member "$pod" uid) addresses[i]=$(member "$pod" podIP)
        [ "$(member "$pod" controller-revision-hash)" = "$(member "$set" updateRevision)" ] || outdated+=("$i")
        if [[ $pod == *'"deletionTimestamp":"'* ]]; then
            states[i]=terminating
        elif [[ $pod =~ \"type\":\"Ready\",[^\}]*\"status\":\"True\" ]]; then
            states[i]=ready
        elif [[ ${pod##*'"containerStatuses":['} == *'"started":true'* ]]; then
            states[i]=unready
        else
            states[i]=stopped
        fi
    done
}

# The precondition protects a pod that has been replaced since read_pods.
options() { echo '{"preconditions": {"uid": "'"${uids[$1]}"'"}}'; }
delete() { api DELETE "$pods/$RELEASE-$1" "$(options "$1")" >/dev/null; }

# An eviction obeys the disruption budget, so that a rollout and the drain of a host cannot each stop a pod.
evict() {
    api POST "$pods/$RELEASE-$1/eviction" '{"apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": {"name": "'"$RELEASE-$1"'"}, "deleteOptions": '"$(options "$1")"'}' >/dev/null 2>&1
}

# may_stop POD: asks every ready pod, and sets `verdict`. The certificate lacks the pods' addresses, and the request has no secret.
may_stop() {
    local i address answered=false
    verdict="no pod is ready"
    for ((i = 0; i < replicas; i++)); do
        [ "${states[i]}" = ready ] || continue
        address=${addresses[i]}
        [[ $address != *:* ]] || address=[$address]
        verdict=$(curl --silent --fail-with-body --insecure --noproxy '*' --max-time 5 \
            "https://$address:9392/stopz?host=$RELEASE-$1.$PODS_DOMAIN") || { : "${verdict:=$RELEASE-$i does not respond}"; return 1; }
        answered=true
    done
    $answered
}

# replace POD delete|evict: replaces a running pod once two consecutive steps have approved it, because a failure takes a
# moment to show.
replace() {
    may_stop "$1" || { waiting "$RELEASE-$1 cannot stop yet ($verdict)"; return; }
    [ "$previous" = "${uids[$1]}" ] || { approved=${uids[$1]}; return; }
    "$2" "$1" || { waiting "Kubernetes does not allow stopping $RELEASE-$1; check the disruption budget"; return; }
    if [ "$verdict" = safe ]; then
        report Normal Replacing "replacing $RELEASE-$1"
    else
        report Warning Replacing "replacing $RELEASE-$1; ${verdict#warning: }"
    fi
}

# The pod that was forced last gets a minute to become ready, so that the outages are short if the new pods work.
force() {
    local i
    if [ -n "$forced" ] && [ $SECONDS -lt $forced_until ]; then
        [[ ${states[forced]:-ready} == ready && " ${outdated[*]} " != *" $forced "* ]] || return 0
    fi
    for i in "${outdated[@]}"; do
        [ "${states[i]}" != terminating ] || continue
        delete "$i" && report Warning Forced "replacing $RELEASE-$i without a check, because of the annotation force-rollout"
        forced=$i forced_until=$((SECONDS + 60))
        return
    done
}

advance() {
    local i available
    for i in "${outdated[@]}"; do # A stopped pod costs nothing. This is how a rollback repairs a rollout.
        [ "${states[i]}" = stopped ] || continue
        delete "$i" && report Normal Replacing "replacing $RELEASE-$i, which was not running"
        return
    done
    [ "$(member "$set" force-rollout)" != "$(member "$set" generation)" ] || { force; return; }
    for ((i = 0; i < replicas; i++)); do
        [[ ${states[i]} != absent && ${states[i]} != terminating ]] || { waiting "$RELEASE-$i is restarting"; return; }
    done
    for i in "${outdated[@]}"; do
        [ "${states[i]}" != unready ] || { replace "$i" delete; return; }
    done
    for ((i = 0; i < replicas; i++)); do # A current pod that is not ready may show that the new template is broken.
        [ "${states[i]}" = ready ] || { waiting "$RELEASE-$i is not ready"; return; }
    done
    available=$(member "$status" availableReplicas)
    [ "$available" = "$replicas" ] || { waiting "clients need time to find the new pods"; return; }
    [ ${#outdated[@]} -eq 0 ] || replace "${outdated[0]}" evict
}

# Writes to /run/flotilla/complete, for the readiness probe, only while all pods are current and ready.
step() {
    local set status replicas states=() uids=() addresses=() outdated=() verdict previous=$approved
    approved=
    set=$(api GET "/apis/apps/v1/namespaces/$namespace/statefulsets/$RELEASE") || { echo "$set" >&2; return; }
    status=${set##*'"status":{'} replicas=$(member "$set" replicas)
    if [ "$(member "$status" observedGeneration)" != "$(member "$set" generation)" ]; then
        : >/run/flotilla/complete
    elif [[ $replicas == 0 || $(member "$status" updatedReplicas),$(member "$status" readyReplicas) == "$replicas,$replicas" ]]; then
        echo yes 1<>/run/flotilla/complete
        report Normal RolloutComplete "all pods are current and ready"
    else
        : >/run/flotilla/complete
        read_pods || { waiting "a pod cannot be read; after kubectl scale, also set replicas with Helm (Helm 4 needs --force-conflicts)"; return; }
        advance
    fi
}

trap exit TERM
while true; do
    step
    sleep 2 &
    wait $!
done
