#!/usr/bin/env bash
# kubernetes_lab.sh BUILD_DIR COMMAND...: runs a command beside a real Kubernetes on this machine, with kubectl, helm, and the
# cluster's DNS and Services. The hosts host-1 to host-3 are each in a zone of their own, and have local volumes and an image of
# the programs in BUILD_DIR. The tag "next" has BUILD_DIR/next/flotillad.
# The command may call `kubernetes_lab.sh --kill-host N`, and finds the logs in $LAB.
#
# Everything lives in private network, mount and PID namespaces, and in control groups below the caller's. /sys and the
# machine-wide part of /proc/sys are read-only there. The first run downloads Kubernetes from conda-forge, and unpacks containerd
# from Debian, into build/kubernetes.
set -euo pipefail
. "$(dirname "$0")/common.sh"
self=$(realpath "$0") tools=$source/build/kubernetes
image=registry.example.org/flotilla:1.0.0 net=203.0.113
hierarchies=(blkio cpu cpuacct cpuset devices freezer memory pids systemd)
isolate=(unshare --net --mount --pid --uts --ipc --fork --kill-child --mount-proc)

daemon() { "$@" >>"$1.log" 2>&1 </dev/null & }
# In an EXIT trap, a bare `return` would give the status of the script.
patiently() { for _ in {1..600}; do "$@" >/dev/null 2>&1 && return 0; sleep 0.5; done; fail "timed out: $*"; }

download() {
    [ -x "$tools/conda/bin/kubelet" ] || micromamba create --yes --quiet --prefix "$tools/conda" --channel conda-forge \
        kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 kubernetes-helm etcd coredns || return
    [ ! -x "$tools/debian/usr/lib/cni/ptp" ] || return 0
    (cd "$tools" && apt-get download containerd containernetworking-plugins) || return
    for package in "$tools"/*.deb; do dpkg-deb --extract "$package" "$tools/debian" && rm "$package"; done
}

# describe_image CONFIG LAYER...
describe_image() {
    echo '{"os": "linux", "architecture": "'"$(dpkg --print-architecture)"'", "config": '"$1"',
        "rootfs": {"type": "layers", "diff_ids": ['"$(sha256sum "${@:2}" | sed -E 's/(\w+).*/"sha256:\1"/' | paste -sd,)"']}}'
}

# The image has the files of the real one, in the format of `docker save`. test_container.sh covers the Dockerfile.
make_image() {
    "$source/docker/root.sh" "$build" files
    mkdir -p archive files/root/{etc,var/lib}/flotilla
    tar -C files/root -cf archive/layer.tar .
    strip --strip-debug -o files/root/usr/local/sbin/flotillad "$build/next/flotillad"
    tar -C files/root -cf archive/next.tar ./usr/local/sbin/flotillad
    local node='{"User": "10001:10001", "Entrypoint": ["flotilla-entrypoint"], "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/bin",
        "FLOTILLA_DATA_DIR=/var/lib/flotilla/data", "FLOTILLA_LISTEN_HOST=0.0.0.0"]}'
    describe_image "$node" archive/layer.tar >archive/node.json
    describe_image "$node" archive/{layer,next}.tar >archive/next.json
    describe_image '{"Entrypoint": ["/usr/bin/sleep", "infinity"]}' archive/layer.tar >archive/sandbox.json
    echo '[{"Config": "node.json", "Layers": ["layer.tar"], "RepoTags": ["'$image'"]},
        {"Config": "next.json", "Layers": ["layer.tar", "next.tar"], "RepoTags": ["'${image%:*}':next"]},
        {"Config": "sandbox.json", "Layers": ["layer.tar"], "RepoTags": ["registry.example.org/sandbox:1"]}]' >archive/manifest.json
    tar -C archive -cf image.tar {layer,next}.tar {node,next,sandbox,manifest}.json
    rm -r files archive
}

start_control_plane() {
    local token
    token=$(openssl rand -hex 20)
    echo "$token,root,0,system:masters" >users.csv
    openssl ecparam -name prime256v1 -genkey -noout -out signing.key
    daemon etcd --unsafe-no-fsync --log-level error
    daemon kube-apiserver --etcd-servers http://localhost:2379 --advertise-address $net.1 --service-cluster-ip-range 10.200.0.0/24 \
        --cert-dir . --token-auth-file users.csv --authorization-mode RBAC --kubelet-preferred-address-types InternalIP \
        --service-account-{key,signing-key}-file=signing.key --service-account-issuer https://kubernetes.default.svc
    make_image
    patiently test -s apiserver.crt
    echo '{"apiVersion": "v1", "kind": "Config", "current-context": "c", "users": [{"name": "u", "user": {"token": "'"$token"'"}}],
        "clusters": [{"name": "k", "cluster": {"server": "https://'$net'.1:6443", "certificate-authority": "'"$LAB"'/apiserver.crt"}}],
        "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}]}' >"$KUBECONFIG"
    patiently curl --fail --cacert apiserver.crt --oauth2-bearer "$token" https://$net.1:6443/readyz
    local client=(--kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false)
    daemon kube-controller-manager "${client[@]}" --root-ca-file apiserver.crt --service-account-private-key-file signing.key \
        --flex-volume-plugin-dir plugins
    daemon kube-scheduler "${client[@]}"
    printf '. {\n bind %s\n kubernetes cluster.local {\n  kubeconfig %s c\n }\n}\n' $net.1 "$KUBECONFIG" >Corefile
    daemon coredns
}

# The zeros keep kube-proxy from changing settings of the whole machine.
start_proxy() { daemon kube-proxy --kubeconfig "$KUBECONFIG" --conntrack-max-per-core 0 --oom-score-adj 0; }

volume() {
    mkdir -p "$LAB/volumes/$1"
    echo '{"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "'"$1"'"}, "spec": {"storageClassName": "local",
        "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Ti"}, "local": {"path": "'"$LAB/volumes/$1"'"}, "nodeAffinity":
        {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["'"$2"'"]}]}]}}}}'
}

create_volumes() {
    {
        echo '{"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "kubernetes.io/no-provisioner", "metadata":
            {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}, "volumeBindingMode": "WaitForFirstConsumer"}'
        for name in host-{1..3}-{1..16}; do volume $name ${name%-*}; done
    } | kubectl create --validate=false -f - >/dev/null
}

# A cpuset group is unusable until it has CPUs and memory nodes.
make_group() {
    mkdir "$1"
    [[ $1 != */cpuset/* ]] || for file in cpus mems; do cat "${1%/*}/cpuset.$file" >"$1/cpuset.$file"; done
}

# The lab routes between the hosts. Host N has the address $net.(10 + N), and its pods have 10.201.N.0/24.
start_host() {
    mkdir "host-$1"
    (
        for group in $LAB_GROUPS; do make_group "$group/host-$1" && echo $BASHPID >"$group/host-$1/cgroup.procs"; done
        exec "${isolate[@]}" --cgroup "$self" --host "$1"
    ) >"host-$1/host.log" 2>&1 </dev/null &
    local first=(pgrep --parent $! --full " --host $1\$") # The commands of make_group are children too.
    patiently "${first[@]}"
    "${first[@]}" >"host-$1/pid"
    ip link add "to-$1" up master hosts type veth peer name uplink netns "$(<"host-$1/pid")"
    ip route add "10.201.$1.0/24" via "$net.1$1"
}

run_host() {
    cd "$LAB/host-$1"
    hostname "host-$1"
    patiently ip address add "$net.1$1/24" dev uplink
    ip link set lo up
    ip link set uplink up
    ip route add default via $net.1
    ip route add blackhole "10.201.$1.0/24" # The address of a deleted pod drops packets, which is the worst case for clients.
    echo 1 >/proc/sys/net/ipv4/ip_forward
    protect_machine
    mkdir -p var/{lib,log} networks
    mount --bind var /var
    ln -s /run /var/run
    mount -t tmpfs none /sys/fs/cgroup
    for name in "${hierarchies[@]}"; do
        mount --mkdir -t cgroup -o "$([ $name != systemd ] || echo none,name=)$name" none /sys/fs/cgroup/$name
    done
    mount --make-rshared /

    echo '{"cniVersion": "0.3.1", "name": "pods", "type": "ptp",
        "ipam": {"type": "host-local", "subnet": "10.201.'"$1"'.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}' >networks/pods.conf
    printf '%s\n' 'version = 2' 'disabled_plugins = ["io.containerd.internal.v1.opt"]' '[plugins."io.containerd.grpc.v1.cri"]' \
        'sandbox_image = "registry.example.org/sandbox:1"' 'disable_apparmor = true' 'restrict_oom_score_adj = true' \
        "cni.bin_dir = '$tools/debian/usr/lib/cni'" "cni.conf_dir = '$PWD/networks'" >containerd.toml
    daemon containerd --config containerd.toml
    patiently ctr --namespace k8s.io images import ../image.tar
    daemon kubelet --kubeconfig "$KUBECONFIG" --node-ip "$net.1$1" --node-labels "topology.kubernetes.io/zone=zone-$1" \
        --cluster-dns $net.1 --cluster-domain cluster.local --resolv-conf= --fail-swap-on=false --fail-cgroupv1=false \
        --oom-score-adj 0 --protect-kernel-defaults --eviction-hard 'nodefs.available<1Mi' --image-gc-high-threshold 100 \
        --volume-plugin-dir "$PWD/plugins" --housekeeping-interval 1m
    start_proxy
    wait
}

protect_machine() {
    mount -t tmpfs none /run
    mount -t tmpfs none /dev/shm
    mount -t sysfs -o ro none /sys
    mount --bind /proc/sys/net /proc/sys/net
    mount --rbind /proc/sys /proc/sys
    mount -o remount,bind,ro /proc/sys
    # The kubelet starts only if it reads these values, so it gets files in their place.
    while read -r name value; do
        echo "$value" >"/run/${name##*/}"
        [ ! -e "/proc/sys/$name" ] || mount --bind "/run/${name##*/}" "/proc/sys/$name"
    done <<<$'kernel/keys/root_maxbytes 25000000\nkernel/keys/root_maxkeys 1000000\nkernel/panic 10\nkernel/panic_on_oops 1
        vm/overcommit_memory 1\nvm/panic_on_oom 0'
}

run_lab() {
    cd "$LAB"
    unset {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    hostname lab
    ip link set lo up
    ip link add hosts up address 02:00:00:00:53:01 type bridge
    ip address add $net.1/24 dev hosts
    ip route add default dev hosts
    echo 1 >/proc/sys/net/ipv4/ip_forward
    for device in all hosts; do echo 0 >/proc/sys/net/ipv4/conf/$device/send_redirects; done
    printf '%s\n' "nameserver $net.1" 'search default.svc.cluster.local' >resolv.conf
    mount --bind resolv.conf /etc/resolv.conf
    mount -t tmpfs none /run
    start_control_plane
    for n in 1 2 3; do start_host $n; done
    protect_machine
    start_proxy
    create_volumes
    patiently kubectl wait --for condition=Ready node/host-{1..3} --timeout 20s
    patiently kubectl get serviceaccount default
    mkdir work
    cd work
    "$@"
}

clean_up() {
    [ -z "${lab:-}" ] || ! kill -KILL "$lab" 2>/dev/null || wait "$lab" || true
    for group in $LAB_GROUPS; do patiently find "$group" -depth -type d -delete; done
    rm -rf --one-file-system "$LAB"
}

case $1 in
--host) run_host "$2" ;;
--kill-host) ip link delete "to-$2" && kill -KILL "$(<"$LAB/host-$2/pid")" ;;
--lab) build=$2 && run_lab "${@:3}" ;;
*)
    build=$(realpath "$1") PATH=$build:$tools/conda/bin:$tools/debian/usr/bin:$PATH:/usr/sbin
    [ "$(id -u)" -eq 0 ] || skip "only root can run Kubernetes"
    for name in "${hierarchies[@]}"; do
        grep -q "[:=]$name:" /proc/self/cgroup || skip "the lab needs cgroup v1, with a hierarchy of its own for $name"
    done
    for program in ip iptables openssl runc; do command -v $program >/dev/null || skip "$program is not installed"; done
    "${isolate[@]}" true 2>/dev/null || skip "namespaces are not permitted"
    download || skip "cannot download Kubernetes with micromamba, or containerd with apt-get"
    LAB=$(mktemp -d -p /tmp) # The hosts replace /var, and the paths of sockets must be short.
    export LAB LAB_GROUPS= KUBECONFIG=$LAB/kubeconfig KUBECACHEDIR=$LAB/cache HELM_{CACHE,CONFIG}_HOME=$LAB/helm
    trap clean_up EXIT
    for name in "${hierarchies[@]}"; do
        group=/sys/fs/cgroup/$name$(sed -n "s/.*[:=]$name://p" /proc/self/cgroup)
        make_group "${group%/}/flotilla-test-$$"
        LAB_GROUPS+=" ${group%/}/flotilla-test-$$"
        # The default weight would give all pods together the share of one process.
        [ $name != cpu ] || echo 4096 >"${group%/}/flotilla-test-$$/cpu.shares"
    done
    "${isolate[@]}" "$self" --lab "$build" "${@:2}" &
    lab=$!
    status=0
    wait $lab || status=$?
    lab=
    exit $status
    ;;
esac
