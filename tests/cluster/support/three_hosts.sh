# Sourced by a test whose argument is the build directory. It starts three nodes, and prepares the clients 8 and 9, each in a
# separate network namespace on one bridge.
# The network, mount and PID namespaces disappear when the script exits. Skipped (77) where namespaces are not
# permitted.
#
# To drop packets silently in one direction, the sender gets a neighbor entry with a nonexistent MAC address.

if [ "${INSIDE:-}" != yes ]; then
    for tool in unshare ip nsenter; do command -v $tool >/dev/null || { echo "no $tool"; exit 77; }; done
    flags=(--net --mount --pid --fork --kill-child --mount-proc)
    [ "$(id -u)" -eq 0 ] || flags+=(--map-root-user)
    unshare "${flags[@]}" true 2>/dev/null || { echo "namespaces are not permitted here"; exit 77; }
    directory=$(mktemp -d)
    rc=0
    INSIDE=yes unshare "${flags[@]}" "$0" "$(realpath "$1")" "$directory" || rc=$?
    if [ $rc -eq 0 ] || [ $rc -eq 77 ]; then rm -rf "$directory"; else echo "the nodes' files are in $directory" >&2; fi
    exit $rc
fi

export PATH=$1:$PATH
directory=$2
cd "$directory"
mount -t tmpfs none /run || exit 77
ip link set lo up
ip link add bridge type bridge 2>/dev/null || { echo "no bridges here"; exit 77; }
ip link set bridge up

fail() {
    echo "FAILED: $*" >&2
    tail -n 3 node-*.log ./*.err >&2 || true
    exit 1
}

address() { echo "10.77.0.$1"; } # nodes 1 to 3; clients 8 and 9
within() { # HOST COMMAND...
    local host=$1
    shift
    ip netns exec "h$host" "$@"
}

plug() {
    ip netns add "h$1"
    ip link add "v$1" type veth peer name eth0 netns "h$1" || exit 77
    ip link set "v$1" master bridge up
    within "$1" ip link set lo up
    within "$1" ip link set eth0 up
    within "$1" ip address add "$(address "$1")/24" dev eth0
}
for host in 1 2 3 8 9; do plug $host; done

drop_packets() { within "$1" ip neigh replace "$(address "$2")" lladdr 02:00:00:00:00:99 dev eth0 nud permanent; } # FROM TO
heal() { within "$1" ip neigh del "$(address "$2")" dev eth0; }
each_peer() { # ACTION NODE: applies ACTION to both directions of the node's peer links
    local peer
    for peer in 1 2 3; do
        [ $peer = "$2" ] || { $1 "$2" $peer && $1 $peer "$2"; }
    done
}

peers=1@$(address 1):9292,2@$(address 2):9292,3@$(address 3):9292
start_node() {
    ip netns exec "h$1" flotillad --node-id="$1" --peers=$peers --insecure=true --data-dir="$directory/node-$1" >>"node-$1.log" 2>&1 &
    pids[$1]=$!
}
for node in 1 2 3; do start_node $node; done

# The node that the test's client connects to. It is never the isolated node.
contact=1
client() { FLOTILLA_BOOTSTRAP=$(address "$contact"):9192 within 9 flotilla "$@"; }

# wait_for SECONDS DESCRIPTION COMMAND...
wait_for() {
    local until=$((SECONDS + $1)) what=$2
    shift 2
    until "$@"; do
        [ $SECONDS -lt $until ] || fail "timed out waiting for: $what"
        sleep 0.05
    done
}
all_up() { grep -q '"leaderless":0' <(client cluster status --timeout 5s --json 2>/dev/null) && [ "$(client cluster status | grep -cE '^ *[0-9]+ +up ')" -eq 3 ]; }
wait_for 30 'three nodes' all_up
