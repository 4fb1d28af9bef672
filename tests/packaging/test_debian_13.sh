#!/usr/bin/env bash
# test_debian_13.sh [BUILD_DIR]: runs `./run demo` on a copy of the sources in a minimal Debian 13 system.
# Needs root and debootstrap. The build directory is not used.
# DEBIAN_13_ROOT=DIRECTORY keeps the system in that directory, so that the next run only builds what has changed.
set -euo pipefail
. "$(dirname "$0")/common.sh"

root=${DEBIAN_13_ROOT:-}
if [ -z "$root" ]; then
    root=$(mktemp -d)
    trap 'rm -rf --one-file-system "$root"' EXIT
fi
if [ ! -e "$root/etc/debian_version" ]; then
    system=$("$source/tests/packaging/debian_root.sh" trixie)
    mkdir -p "$root"
    tar -C "$root" -xf "$system"
fi
grep -q '^13\.' "$root/etc/debian_version" || fail "$root is not Debian 13"
cp /etc/resolv.conf /etc/hosts "$root/etc/"

mkdir -p "$root/flotilla"
find "$root/flotilla" -mindepth 1 -maxdepth 1 ! -name build -exec rm -rf {} +
tar -C "$source" --exclude=./build --exclude=./.git -c . | tar -C "$root/flotilla" -x

# The namespaces remove the mounts and end all processes when the demo exits.
unshare --mount --pid --fork --kill-child --mount-proc="$root/proc" sh -ec '
    mount --rbind /dev "$1/dev"
    exec env -i HOME=/root PATH=/usr/sbin:/usr/bin "$(command -v chroot)" "$1" /flotilla/run demo' sh "$root" | tee "$root/demo.log"
grep -q 'Nothing acknowledged was lost' "$root/demo.log" || fail "the demo did not report its result"
