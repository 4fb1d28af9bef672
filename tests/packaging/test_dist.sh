#!/usr/bin/env bash
# test_dist.sh BUILD_DIR: the archive of `./run dist` runs in a root directory that has no other program or library.
# Skipped (77) without dpkg, or where namespaces are not permitted.
set -euo pipefail
. "$(dirname "$0")/common.sh"
self=$(realpath "$0") build=$(realpath "$1") root=${2:-}

if [ -z "$root" ]; then
    command -v dpkg-query >/dev/null || skip "the archive is built only on Debian and derived systems"
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    quietly cmake --build "$build" --target launcher
    archive=$("$source/packaging/dist.sh" "$build" "$work")
    tree="$work/root/any path"
    mkdir -p "$tree"
    tar -C "$tree" --strip-components=1 -xzf "$archive"
    for file in LICENSE NOTICE licenses/{libraft,libc6,libjq1,libonig5,SOURCES,common-licenses/LGPL-3} share/flotilla/{alerts.yml,dashboard.json}; do
        [ -s "$tree/$file" ] || fail "the archive has no $file"
    done
    . "$source/tests/packaging/hardening.sh"
    check_hardening "$build" "$tree"/libexec/*
    # The PID namespace ends all nodes when the test exits.
    isolate=(unshare --mount --net --pid --fork --kill-child --mount-proc)
    [ "$(id -u)" -eq 0 ] || isolate+=(--map-root-user)
    "${isolate[@]}" true 2>/dev/null || skip "namespaces are not permitted"
    "${isolate[@]}" "$self" "$build" "$work/root"
    exit
fi

PATH=$PATH:/usr/sbin:/sbin
chroot=$(command -v chroot)
inside() { env -i "$chroot" "$root" "$@"; }

# The programs start with nothing but the archive, also through a symbolic link.
ln -s "any path/bin/flotilla" "$root/tool"
quietly inside /tool --version
quietly inside "/any path/bin/flotillad" --version

# A cluster needs the kernel's interfaces, and a directory for its data.
mkdir "$root"/{dev,etc,proc,tmp}
mount --rbind /dev "$root/dev"
mount --rbind /proc "$root/proc"
ip link set lo up
quietly inside /tool local start --nodes 3 --dir /tmp/cluster
[ "$(pgrep --count --exact flotillad)" -eq 3 ] || fail "the nodes' processes are not named flotillad"
eval "$(inside /tool local env --dir /tmp/cluster)"
port=${FLOTILLA_BOOTSTRAP##*:}

# Name lookup needs no NSS module, neither for /etc/hosts nor for DNS, and skips modules that are not installed.
echo "hosts: mdns4_minimal [NOTFOUND=return] files dns" >"$root/etc/nsswitch.conf"
echo "127.0.0.1 in-hosts-file" >"$root/etc/hosts"
echo "nameserver 127.0.0.1" >"$root/etc/resolv.conf"
python3 "$source/tests/packaging/loopback_dns.py"
quietly inside /tool topic create orders --partitions 1 --replicas 3 --bootstrap "in-hosts-file:$port"
quietly inside /tool produce orders --bootstrap "in-dns.test:$port" <<<hello
[ "$(inside /tool consume orders --from beginning --exit-at-end --format %s --bootstrap "in-dns.test:$port")" = hello ] ||
    fail "the record was not read back"
quietly inside /tool local destroy --dir /tmp/cluster

# TLS needs no file or module of the host.
quietly inside /tool local start --secure --dir /tmp/cluster
quietly inside /tool local destroy --dir /tmp/cluster

quietly inside /tool demo --count 10000 --rate 5000
