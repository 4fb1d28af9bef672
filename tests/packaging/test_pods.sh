#!/usr/bin/env bash
# test_pods.sh BUILD_DIR: runs the pods of the Helm chart in Podman containers while the cluster grows, loses volumes and shrinks.
#
# No Kubernetes takes part: pods.py does the work of the StatefulSet controller, the kubelet, kube-proxy and DNS. The containers'
# root is a copy-on-write view of this system with the programs of BUILD_DIR; test_container.sh covers the real image.
set -euo pipefail
. "$(dirname "$0")/common.sh"
build=$(realpath "$1")

if [ $# -eq 1 ]; then
    [ "$(id -u)" -eq 0 ] || skip "only root can run the containers"
    for program in podman runc ip iptables kcat; do command -v $program >/dev/null || skip "$program is not installed"; done
    python3 -c 'import yaml' 2>/dev/null || skip "python3-yaml is not installed"
    isolate=(unshare --mount --net --pid --fork --kill-child --mount-proc)
    "${isolate[@]}" true 2>/dev/null || skip "namespaces are not permitted"
    helm=$(conda_tool helm kubernetes-helm)
    work=$(mktemp -d)
    trap 'rm -rf --one-file-system "$work"' EXIT
    "${isolate[@]}" "$(realpath "$0")" "$build" "$helm" "$work" </dev/null
    exit
fi

helm=$2 work=$3
for directory in /run /dev/shm "$work"; do mount -t tmpfs -o mode=755 none "$directory"; done
cd "$work"
mkdir upper overlay root
mount -t overlay none root -o lowerdir=/,upperdir=upper,workdir=overlay 2>/dev/null || skip "no overlay here"
install "$build"/flotilla{,d} root/usr/local/bin/
for script in entrypoint healthcheck pod; do install "$source/docker/$script.sh" root/usr/local/bin/flotilla-$script; done

touch hosts
mount --bind hosts /etc/hosts
ip link set lo up
ip link add bridge address 02:00:00:00:00:01 type bridge 2>/dev/null || skip "no bridges here"
ip address add 10.78.0.1/24 dev bridge
ip link set bridge up

# Clients in the namespace "outside" reach the pods only through the NodePorts.
ip netns add outside
ip link add to-outside up type veth peer name eth0 netns outside
ip address add 10.79.0.1/24 dev to-outside
for command in 'link set eth0 up' 'address add 10.79.0.2/24 dev eth0' 'route add 10.78.0.1 via 10.79.0.1'; do ip -netns outside $command; done
echo 1 >/proc/sys/net/ipv4/ip_forward

PATH=$build:$PATH python3 -u "$source/tests/packaging/pods.py" "$source" "$helm"
