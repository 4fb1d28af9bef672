#!/usr/bin/env bash
# test_kubernetes.sh BUILD_DIR [PART...]: runs the commands of docs/how-to/kubernetes.md in a real Kubernetes (kubernetes_lab.sh),
# at the Pod Security level "restricted". Each part continues with the cluster that the previous one has left.
# To measure the pauses of clients with the chart's own addressDelaySeconds: ADDRESS_DELAY=35 test_kubernetes.sh BUILD_DIR install traffic
set -euo pipefail
. "$(dirname "$0")/common.sh"
lab=$source/tests/packaging/kubernetes_lab.sh
traffic=$source/tests/packaging/rollout_traffic.py delay=${ADDRESS_DELAY:-2}
if [ -z "${LAB_GROUPS:-}" ]; then
    command -v kcat >/dev/null || skip "kcat is not installed"
    "$traffic" || skip "cannot install the Python clients" # The lab has no network.
    exec "$lab" "$1" "$(realpath "$0")" "$@"
fi
shopt -s expand_aliases
ln -sfn "$source/docker" docker

# guide FIRST [COUNT]: runs COUNT commands of the guide, from the first one that starts with FIRST.
guide() {
    local lines line
    mapfile -t lines < <(sed -n 's/^     *//p' "$source/docs/how-to/kubernetes.md" |
        sed 's/--san 192.0.2.10 --san 192.0.2.11/--san 203.0.113.11 --san 203.0.113.12 --san 203.0.113.13/' |
        awk -v first="$1" -v count="${2:-1}" 'index($0, first) == 1 { found = 1 } found && count-- > 0')
    [ ${#lines[@]} -gt 0 ] || fail "the guide has no command $1"
    for line in "${lines[@]}"; do
        echo "$(date +%T) ${line:0:150}"
        eval "$line" </dev/null || fail "$line"
    done
}

# Makes the releases fit on three small hosts, and shortens the waits.
helm() {
    [ "$1" != install ] || set -- "$@" --set "addressDelaySeconds=$delay",resources.requests.cpu=200m,resources.requests.memory=64Mi \
        --set settings.offsets-partitions=4,settings.archive-interval=1s,antiAffinity=preferred
    command helm "$@"
}

tool() { eval 'flotilla "$@"' </dev/null; }
change() { quietly helm upgrade flotilla docker/chart --reuse-values "$@"; }
eventually() { for _ in {1..120}; do "$@" >/dev/null 2>&1 && return; sleep 2; done; fail "timed out: $*"; }
logged() { kubectl logs deployment/flotilla-rollout | grep -F "$1"; }
uids() { kubectl get pod "$@" -o jsonpath='{.items[*].metadata.uid}{.metadata.uid}'; }
host_of() { kubectl get pod "$1" -o jsonpath='{.spec.nodeName}'; }
is_complete() { [ "$(kubectl get statefulset flotilla -o jsonpath='{.status.updatedReplicas} {.status.availableReplicas}')" = "$1 $1" ]; }
has_record() { [ "$(tool consume orders --from beginning --exit-at-end "$@")" = hello ]; }
is_intact() { tool cluster status && has_record; }

part_install() {
    kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
    guide 'flotilla init' 3
    guide 'kubectl run admin' 6
    has_record || fail "the alias dropped its input"
    [ "$(tool cluster status | grep -o 'zone-[0-9]' | sort | xargs)" = "zone-1 zone-2 zone-3" ] || fail "the racks are not the zones"
    eventually curl --fail --max-time 5 --cacert flotilla-cluster/admin/ca.crt --user "admin:$(<flotilla-cluster/admin/password)" \
        https://flotilla:9392/subjects
}

# Five founders in three zones, as a second release. Nothing may wait for the balancer.
part_zones() {
    local five=(--bootstrap five-nodes:9192 --ca-file five/admin/ca.crt --user admin --password-file five/admin/password --json)
    quietly command flotilla init --dir five --peer-secret --peers 1@five:9292 --san five-nodes --san '*.five-nodes.default.svc.cluster.local'
    kubectl create secret generic five-node --from-file=five/node
    quietly helm install five docker/chart --wait --set image=registry.example.org/flotilla:1.0.0,replicas=5,founders=5
    command flotilla topic create wide --partitions 12 "${five[@]}" >/dev/null
    for command in 'cluster status' 'topic describe wide' 'topic describe __consumer_offsets'; do command flotilla $command "${five[@]}"; done |
        python3 -c 'import json, sys
cluster, *topics = map(json.loads, sys.stdin)
rack = {node["id"]: node["rack"] for node in cluster["nodes"]}
assert all(len({rack[n] for n in p["replicas"]}) == 3 for topic in topics for p in topic["partition_details"]), (rack, topics)'
    ! kubectl logs --selector app=five --tail -1 | grep rack-spread || fail "the first placement ignored the racks"
    quietly helm uninstall five
}

part_mistakes() {
    local all others
    all=$(uids --selector app=flotilla) others=$(uids flotilla-0 flotilla-1)
    change --set image=registry.example.org/mistyped:1
    eventually eval 'kubectl get pods --selector app=flotilla-rollout | grep -E "ErrImage|ImagePull"'
    [ "$(uids --selector app=flotilla)" = "$all" ] || fail "a mistyped image stopped a pod"
    quietly helm rollback flotilla
    change --set settings.memory-bytes=plenty
    eventually logged 'waiting: flotilla-2 is not ready'
    sleep 6
    quietly helm rollback flotilla --wait
    [ "$(uids flotilla-0 flotilla-1)" = "$others" ] || fail "a wrong setting stopped a second pod"
    eventually is_intact
}

part_pod_down() {
    local host others
    host=$(host_of flotilla-0) others=$(uids flotilla-1 flotilla-2)
    kubectl cordon "$host"
    kubectl delete pod flotilla-0
    fails_with 'do not stop node 2' tool cluster check-stop 2
    kubectl rollout restart statefulset/flotilla
    eventually logged 'waiting: flotilla-0 is not ready'
    sleep 6
    [ "$(uids flotilla-1 flotilla-2)" = "$others" ] || fail "the rollout stopped a pod while another was down"
    guide 'kubectl annotate'
    eventually logged 'replacing flotilla-2 without a check'
    kubectl uncordon "$host"
    eventually is_complete 3
    eventually is_intact
}

nodes_up() { [ "$(tool cluster status | grep -c ' up ')" = "$1" ]; }

# The rollout may read only the pods that Helm knows. The cordon keeps the extra pod from joining.
part_scaled_without_helm() {
    kubectl cordon host-{1..3}
    kubectl scale statefulset flotilla --replicas 4
    eventually logged 'a pod cannot be read'
    change --set replicas=3 --force-conflicts
    kubectl delete pvc data-flotilla-3
    kubectl uncordon host-{1..3}
    eventually logged 'all pods are current and ready'
}

part_grow_and_shrink() {
    local founders
    founders=$(uids flotilla-{0..2})
    guide 'helm upgrade flotilla docker/chart --reuse-values --wait --set replicas=5'
    eventually nodes_up 5
    eventually eval 'tool topic describe orders --json | grep -E "\"replicas\": ?\[[0-9, ]*[45]"'
    guide 'flotilla cluster decommission' 5
    eventually nodes_up 3
    eventually is_intact
    [ "$(uids flotilla-{0..2})" = "$founders" ] || fail "a change of size restarted a pod"
}

# The lab's volumes are larger than any claim, so only the claims change. This must precede `kubectl rollout restart`,
# whose annotation a new StatefulSet would lack.
part_enlarge() {
    local all
    all=$(uids --selector app=flotilla)
    kubectl patch storageclass local -p '{"allowVolumeExpansion": true}'
    guide 'kubectl patch pvc' 3
    eventually is_complete 3
    [ "$(uids --selector app=flotilla)" = "$all" ] || fail "the new StatefulSet restarted a pod"
}

admin=flotilla-cluster/admin
native_client() { command flotilla "${@:2}" --bootstrap "$1" --ca-file $admin/ca.crt --user admin --password-file $admin/password; }
kafka_client() {
    timeout 60 kcat -b "$@" -X security.protocol=SASL_SSL -X ssl.ca.location=$admin/ca.crt -X sasl.mechanism=SCRAM-SHA-256 \
        -X sasl.username=admin -X "sasl.password=$(<$admin/password)"
}

# The function guide puts the addresses of the lab's hosts into the certificate.
part_outside() {
    local hosts=(203.0.113.1{1..3})
    guide 'command flotilla cert renew' 3
    kubectl rollout status deployment/flotilla-rollout --timeout 10m
    eventually is_complete 3
    [ "$(native_client "${hosts[0]}:30191" consume orders --exit-at-end)" = hello ] || fail "a native client outside"
    [ "$(kafka_client "${hosts[1]}:30090" -C -e -q -t orders)" = hello ] || fail "a Kafka client outside"
    curl --silent --show-error --fail --cacert $admin/ca.crt "https://${hosts[2]}:30392/readyz"
}

inside_kcat() { kafka_client flotilla-nodes:9092 "$@"; }
outside_kcat() { kafka_client 203.0.113.12:31090 "$@"; }
inside_tool() { eval 'flotilla "$@"'; }
outside_tool() { native_client 203.0.113.11:31192 "$@"; }
all_cores_lead() { [ "$(outside_kcat -L -t wide | grep -oP 'leader \K[0-9]+' | sort -u | wc -l)" = 6 ]; }

# The later parts run with two cores.
part_cores() {
    local side
    change --wait --timeout 10m --set cores=2,outside.portsPerPod=2,outside.nodePorts.clients=31190,outside.nodePorts.kafka=31090
    eventually is_complete 3
    eventually eval '[ "$(outside_kcat -L | grep -c "^  broker ")" = 6 ]'
    tool topic create wide --partitions 6
    eventually all_cores_lead
    for side in inside outside; do
        seq -f "%g=$side-native" 100 | ${side}_tool produce wide --key-separator =
        seq -f "%g=$side-kafka" 100 | ${side}_kcat -P -t wide -K = -X enable.idempotence=true
    done
    for side in inside outside; do
        ${side}_tool consume wide --from beginning --exit-at-end --format '%p %s\n' </dev/null | sort >native
        ${side}_kcat -C -t wide -e -q -f '%p %s\n' | sort | cmp - native || fail "the clients $side read different records"
        [ "$(wc -l <native) $(uniq native | wc -l)" = "400 24" ] || fail "the clients $side did not read all clients' records in all partitions"
    done
    fails_with 'the pods run 2 cores' helm upgrade flotilla docker/chart --reuse-values --set cores=0,outside.portsPerPod=1
}

# The last pod gets its leaderships back after the rollout is complete.
change_setting() {
    guide 'helm upgrade flotilla docker/chart --reuse-values --wait --timeout 30m --set settings.memory-bytes'
    sleep $((delay + 15))
}

part_traffic() { under_traffic flotilla,flotilla-nodes change_setting; }

upgrade_and_roll_back() {
    local upgrade='helm upgrade flotilla docker/chart --reset-then-reuse-values' level others
    level=$(feature_level)
    # A second disruption budget holds the rollout before the last pod.
    kubectl create poddisruptionbudget hold --selector statefulset.kubernetes.io/pod-name=flotilla-0 --min-available 1
    guide "$upgrade"
    eventually logged 'does not allow stopping flotilla-0'
    eventually cluster_runs "$level" old new new
    fails_with 'node 1 is too old' tool cluster upgrade
    guide 'helm rollback'
    eventually cluster_runs "$level" old old old
    kubectl delete poddisruptionbudget hold
    guide "$upgrade" 2
    guide 'flotilla cluster upgrade'
    eventually cluster_runs $((level + 1)) new new new

    others=$(uids flotilla-0 flotilla-1)
    quietly helm rollback flotilla
    eventually eval 'kubectl logs flotilla-2 | grep "needs feature level"'
    eventually logged 'waiting: flotilla-2 is not ready'
    guide "$upgrade" 2
    [ "$(uids flotilla-0 flotilla-1)" = "$others" ] || fail "a rollback that came too late stopped a second pod"
    eventually cluster_runs $((level + 1)) new new new
}

# The later parts run with the next feature level.
part_upgrade() { under_traffic flotilla,flotilla-nodes upgrade_and_roll_back; }

part_backup() {
    mkdir -m 777 "$LAB/backups"
    kubectl create -f - <<<'{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "backups"}, "spec": {"storageClassName":
        "shared", "accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "'"$LAB"'/backups"}}}
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "backups"}, "spec": {"storageClassName": "shared",
        "accessModes": ["ReadWriteMany"], "volumeName": "backups", "resources": {"requests": {"storage": "1Gi"}}}}'
    tool topic create single --partitions 3 --replicas 1
    guide 'helm upgrade flotilla docker/chart --reuse-values --wait --timeout 30m --set archiveClaimName'
    [ "$(kubectl get statefulset flotilla -o jsonpath='{.status.updatedReplicas}')" = 3 ] || fail "--wait returned early"
    logged 'Warning: replacing flotilla-2; partitions with one or two replicas' || fail "no warning about the small partitions"
    tool topic delete single --yes
    eventually tool backup status
    guide 'command flotilla init --dir restored' 5
    eventually has_record --bootstrap restored-nodes:9192 --ca-file /tmp/restored/ca.crt --password-file /tmp/restored/password
    quietly helm uninstall restored
}

replace_lost_pods() {
    guide 'kubectl wait --for condition=Ready pod/flotilla-0' 3
    eventually is_complete 3
    eventually is_intact
}

part_lost_majority() {
    guide "helm upgrade flotilla docker/chart --reuse-values --set 'stopped" 2
    kubectl wait --for condition=Ready=false pod/flotilla-0 --timeout 1m
    fails_with 'no controller' tool cluster status
    guide 'flotilla cluster recover' 2
    replace_lost_pods
}

# The lost nodes are now ones that have joined, and the survivor restarts before the recovery.
part_restarted_survivor() {
    local lost
    lost=$(tool cluster status | awk '$3 ~ /^flotilla-[12]\./ { print $1 }' | paste -sd,)
    guide "helm upgrade flotilla docker/chart --reuse-values --set 'stopped" 5
    eventually eval "operator cluster recover --lost $lost --accept-data-loss"
    replace_lost_pods
}

part_repair() {
    guide 'kubectl exec flotilla-0 -- flotilla-pod --at-next-start'
    eventually is_complete 3
    kubectl logs flotilla-0 | grep 'is stopped by a contradiction' || fail "the repair did not run"
}

part_dead_host() {
    local host
    host=$(host_of flotilla-2)
    kubectl cordon "$host"
    kubectl delete pod admin --grace-period 1
    guide 'kubectl run admin' 3
    "$lab" --kill-host "${host#host-}"
    kubectl delete node "$host"
    guide 'kubectl delete pvc data-flotilla-2 --wait=false && kubectl delete pod flotilla-2 --force'
    eventually eval '[ "$(host_of flotilla-2)" != "$host" ] && kubectl wait --for condition=Ready pod/flotilla-2'
    eventually is_intact
}

show_state() {
    kubectl get pods -o wide
    for pod in $(kubectl get pods -o name); do kubectl logs "$pod" --all-containers --prefix --tail 10 || true; done
}

trap '[ $? -eq 0 ] || show_state' EXIT
parts=("${@:2}")
[ $# -gt 1 ] || parts=(install zones mistakes enlarge pod_down scaled_without_helm grow_and_shrink backup lost_majority
    restarted_survivor repair outside cores traffic upgrade dead_host)
for part in "${parts[@]}"; do
    echo "$(date +%T) == $part"
    "part_$part"
done
