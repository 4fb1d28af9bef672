# Helpers for tests that install the Debian packages. A host is a copy-on-write view of this system that systemd-nspawn boots with
# its own name, network and systemd. All hosts run in namespaces that are removed when the script exits.
. "$(dirname "${BASH_SOURCE[0]}")/common.sh"

# make_packages BUILD_DIR: builds the Debian packages into the current directory.
make_packages() {
    quietly cpack -G DEB --config "$1/CPackConfig.cmake" -B "$PWD"
    rm -rf _CPack_Packages
}

# with_hosts COMMAND...: runs a command, with WITH_HOSTS set, in namespaces in which it can boot hosts. The command sees a
# single version 2 control group, a child of the caller's.
with_hosts() {
    local hierarchy cgroup status=0
    [ "$(id -u)" -eq 0 ] || skip "only root can boot a host"
    command -v systemd-nspawn >/dev/null || skip "no systemd-nspawn: apt-get install systemd-container"
    unshare --mount --net --pid --cgroup --fork --mount-proc true 2>/dev/null || skip "namespaces are not permitted here"
    hierarchy=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET) &&
        cgroup=$(mktemp -d "$hierarchy$(sed -n 's/^0:://p' /proc/self/cgroup)/flotilla-XXXXXX") ||
        skip "control groups are not permitted here"
    (
        echo $BASHPID >"$cgroup/cgroup.procs" || skip "control groups are not permitted here"
        WITH_HOSTS=yes exec unshare --mount --net --pid --cgroup --fork --kill-child --mount-proc sh -c '
            mount -t tmpfs none /run && umount --recursive /sys/fs/cgroup && mount -t cgroup2 none /sys/fs/cgroup || exit 77
            exec "$@"' sh "$@"
    ) || status=$?
    wait_until "the hosts are gone" find "$cgroup" -depth -type d -delete
    return $status
}

# host_create NAME: creates the root NAME/root and the network namespace NAME, and copies ./*.deb to the host's /packages.
host_create() {
    local root=$1/root
    mkdir "$1"
    mount -t tmpfs none "$1"
    mkdir "$1/upper" "$1/work" "$root"
    mount -t overlay none "$root" -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" 2>/dev/null || skip "no overlay here"
    # The host must not start this system's services, mount its disks or index its man pages. The chroot keeps absolute
    # symbolic links from reaching this system's files.
    chroot "$root" bash -ec '
        rm -rf /etc/{systemd/system/*,rc?.d/*,rc.local,fstab,crypttab,hostname} /var/{log/journal,lib/man-db/auto-update}
        for unit in timers.target getty.target systemd-tmpfiles-setup.service; do ln -s /dev/null "/etc/systemd/system/$unit"; done
        rm -f /etc/{hosts,machine-id}
        echo 127.0.0.1 localhost >/etc/hosts'
    systemd-id128 new >"$root/etc/machine-id"
    install -D -m 644 -t "$root/packages" ./*.deb
    ip netns add "$1"
    ip -netns "$1" link set lo up
}

# Prints the process id of a host's systemd.
host_init() { pgrep --parent "$(cat "$1/pid")" --exact systemd; }

# on NAME COMMAND...: runs a command on a host, as root, in /packages.
on() {
    local init
    init=$(host_init "$1") || return
    shift
    nsenter --target "$init" --all env --ignore-environment --chdir=/packages PATH=/usr/sbin:/usr/bin:/sbin:/bin "$@"
}

host_is_up() { [[ $(on "$1" systemctl is-system-running) =~ running|degraded ]]; }
host_is_down() { ! kill -0 "$(cat "$1/pid")" 2>/dev/null; }
host_is_up_or_down() { host_is_up "$1" || host_is_down "$1"; }

# host_boot NAME: boots a host, and returns false if that fails.
host_boot() {
    (
        echo $BASHPID >"$(mktemp -d "/sys/fs/cgroup/$1-XXXXXX")/cgroup.procs"
        exec systemd-nspawn --boot --machine="$1" --directory="$1/root" --network-namespace-path="/run/netns/$1" \
            --register=no --keep-unit --link-journal=no --console=read-only -- --unit=multi-user.target
    ) >"$1/console" 2>&1 &
    echo $! >"$1/pid"
    wait_until "$1 has booted" host_is_up_or_down "$1"
    host_is_up "$1" || { tail "$1/console"; return 1; }
}

host_reboot() {
    kill -TERM "$(cat "$1/pid")" # systemd-nspawn turns SIGTERM into a clean shutdown.
    wait_until "$1 is down" host_is_down "$1"
    host_boot "$1" || fail "$1 does not boot again"
}
