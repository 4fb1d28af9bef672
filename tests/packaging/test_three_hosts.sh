#!/usr/bin/env bash
# test_three_hosts.sh BUILD_DIR: runs the commands of docs/how-to/deploy.md on three hosts, each with its
# own name, address and systemd, and on a fourth host with only the tool. Then it runs the upgrade procedure of
# docs/how-to/upgrade.md under traffic, with packages of the next feature level. Skipped (77) where no host can be booted.
set -euo pipefail
self=$(realpath "$0") build=$(realpath "$1") source=$(realpath "$(dirname "$0")/../..")
. "$source/tests/packaging/hosts.sh"

nodes=(ten eleven twelve)
declare -A address=([ten]=10.78.0.10 [eleven]=10.78.0.11 [twelve]=10.78.0.12 [client]=10.78.0.13)

# commands GUIDE HEADING: prints the commands of a section, without sudo. It fails if there are none.
commands() {
    awk -v heading="## $2" '/^##/ { on = $0 == heading } on' "$source/docs/how-to/$1.md" | grep '^    ' | sed -E 's/^ +(sudo )?//'
}

type_on() { on "$1" env HOME=/root bash -euo pipefail -c "$(cat)" </dev/null; }
step() { commands deploy "$2" | grep -vx './run deb' | type_on "$1" || fail "\"$2\" on $1"; }
tool() { on client env FLOTILLA_CONTEXT=/packages/flotilla-cluster/admin/context.json flotilla "$@"; }

plug_in() {
    local host=$1 other
    ip link add "to-$host" type veth peer name eth0 netns "$host" || skip "no veth here"
    ip link set "to-$host" master switch up
    ip -netns "$host" link set eth0 up
    ip -netns "$host" address add "${address[$host]}/24" dev eth0
    # Debian's installer maps the host's own name to a loopback address.
    printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$host" >"$host/root/etc/hosts"
    for other in "${nodes[@]}"; do
        [ "$other" = "$host" ] || echo "${address[$other]} $other" >>"$host/root/etc/hosts"
    done
}

# The hosts have no SSH server, so the guide's scp commands write to their file systems.
scp() {
    local target=${*: -1}
    cp "${@:1:$#-1}" "../../../${target%:}/root/packages/"
}

all_is_up() {
    tool cluster status >status && grep -q ' 0 without leader, 0 under-replicated' status && [ "$(grep -cE ' up +[a-z]+:9192' status)" -eq 3 ]
}

deploy() {
    local host
    rm ./*/root/packages/*.deb
    install -D -m 644 -t client/root/packages/build/deb ./*.deb # as ./run deb leaves them
    quietly step client "Build the packages"
    quietly step client "Create the keys and settings"
    (cd client/root/packages && eval "$(commands deploy "Copy them to the hosts")")
    for host in "${nodes[@]}"; do quietly step "$host" "Start the nodes"; done
    wait_until "all nodes are up" all_is_up # the last node has only just started
    step client "Check the cluster"
    step client "Send the first message" | tee seen
    grep -q hello seen || fail "the record was not read back"
}

# Repacks the packages into ./new, with a higher version and the program of the next feature level.
make_next_packages() {
    local name
    mkdir new
    for name in node tool; do
        dpkg-deb --raw-extract flotilla-"$name"_*.deb unpacked
        sed -i 's/^Version: .*/&+next/' unpacked/DEBIAN/control
        rm unpacked/DEBIAN/md5sums
        [ $name != node ] || install "$build/next/flotillad" unpacked/usr/sbin/
        quietly dpkg-deb -Znone --build unpacked new
        rm -r unpacked
    done
}

upgrade_step() { commands upgrade "$2" | type_on "$1"; }
host_state() { on "$1" systemctl show --property MainPID,UnitFileState,NeedDaemonReload flotilla && on "$1" find /etc/flotilla -printf '%p %C@\n'; }

# change_version HEADING HOST...
change_version() {
    local host before
    for host in "${@:2}"; do
        echo "$(date +%T) $1: $host"
        before=$(host_state "$host")
        quietly upgrade_step "$host" "$1"
        [ "$(host_state "$host")" = "$before" ] || fail "the packages changed the service or the settings on $host"
        quietly upgrade_step "$host" "Restart a node"
    done
}

roll_back_too_late() {
    quietly upgrade_step ten "Roll back"
    fails_with "flotilla.service failed" upgrade_step ten "Restart a node"
    wait_until "the journal gives the reason" on ten journalctl --unit flotilla --grep "needs feature level"
    quietly upgrade_step ten "Install the new version"
    commands upgrade "Restart a node" | tail -n +2 | quietly type_on ten
}

upgrade() {
    local level
    level=$(feature_level)
    change_version "Install the new version" ten eleven
    wait_until "two nodes are upgraded" cluster_runs "$level" new new old
    fails_with "node 3 is too old" upgrade_step client "Raise the feature level"
    change_version "Roll back" eleven ten
    wait_until "all nodes are rolled back" cluster_runs "$level" old old old
    change_version "Install the new version" "${nodes[@]}"
    upgrade_step client "Raise the feature level"
    roll_back_too_late
    wait_until "the cluster is upgraded" cluster_runs $((level + 1)) new new new
}

# The clients of the traffic run outside the hosts, on the switch.
upgrade_under_traffic() {
    local host
    for host in "${nodes[@]}"; do
        install -D -m 644 -t "$host/root/packages/old" flotilla-{node,tool}_*.deb
        install -D -m 644 -t "$host/root/packages/new" new/*.deb
    done
    ip link set lo up
    ip address add 10.78.0.1/24 dev switch
    mount --bind client/root/etc/hosts /etc/hosts
    ln -s client/root/packages/flotilla-cluster .
    PATH=$build:$PATH under_traffic ten,eleven,twelve upgrade
}

if [ -z "${WITH_HOSTS:-}" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    "$source/tests/packaging/rollout_traffic.py" || skip "cannot install the Python clients" # The hosts have no network.
    make_packages "$build"
    make_next_packages
    with_hosts "$self" "$build"
    exit
fi

ip link add switch up type bridge || skip "no bridges here"
for host in "${!address[@]}"; do
    host_create "$host"
    plug_in "$host"
    host_boot "$host" || skip "systemd does not boot here"
done
trap '[ $? -eq 0 ] || for host in "${nodes[@]}"; do on "$host" journalctl --unit flotilla --lines 20; done' EXIT
deploy
upgrade_under_traffic
