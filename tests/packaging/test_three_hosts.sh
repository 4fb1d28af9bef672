#!/usr/bin/env bash
# test_three_hosts.sh BUILD_DIR: runs the commands of docs/how-to/deploy.md on three hosts, each with its
# own name, address and systemd, and on a fourth host with only the tool. Then it runs the upgrade procedure of
# docs/how-to/upgrade.md while a producer writes. Skipped (77) where no host can be booted.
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

count_until_upgraded() {
    local next
    for ((next = 0; ; next += 20)); do
        seq $next $((next + 19))
        [ ! -e upgraded ] || break
        sleep 0.02
    done
}

upgrade_under_load() {
    local host producer before
    quietly tool topic create numbers --partitions 6 --replicas 3
    count_until_upgraded | tee sent | tool produce numbers &
    producer=$!
    for host in "${nodes[@]}"; do
        wait_until "all nodes are up" all_is_up
        before=$(on "$host" pgrep --exact flotillad)
        commands upgrade "Restart a node" | quietly type_on "$host" || fail "the upgrade of $host"
        [ "$(on "$host" pgrep --exact flotillad)" != "$before" ] || fail "$host runs the old program"
    done
    touch upgraded
    wait $producer || fail "the producer saw an error"
    tool consume numbers --from beginning --exit-at-end --format '%s\n' | sort -n | cmp - sent || fail "records were lost or duplicated"
    echo "$(wc -l <sent) records were sent during the upgrade, and each was read once"
}

if [ -z "${WITH_HOSTS:-}" ]; then
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    make_packages "$build"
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
upgrade_under_load
