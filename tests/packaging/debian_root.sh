#!/usr/bin/env bash
# debian_root.sh SUITE: prints the path of a tar file with a minimal Debian system, such as bookworm or trixie.
# The first call creates the file with debootstrap, from this system's mirror, and caches it in build/roots.
# Exits with 77 (skipped) if this system cannot create it.
set -euo pipefail
suite=$1 source=$(realpath "$(dirname "$0")/../..")
archive=$source/build/roots/$suite.tar

skip() { echo "skipped: $*" >&2; exit 77; }

[ "$(id -u)" -eq 0 ] || skip "debootstrap needs root"
if [ ! -f "$archive" ]; then
    command -v debootstrap >/dev/null || skip "debootstrap is not installed"
    mirror=$("$source/packaging/debian_mirror.sh") || skip "this system has no Debian mirror"
    unshare --mount true 2>/dev/null || skip "mount namespaces are not permitted"
    mkdir -p "$source/build/roots"
    work=$(mktemp -d "$archive.XXXXXX")
    trap 'rm -rf --one-file-system "$work"' EXIT
    # The namespace removes debootstrap's mounts even if it is interrupted.
    unshare --mount debootstrap --variant=minbase "$suite" "$work/root" "$mirror" >"$work/log" 2>&1 ||
        { tail -n 20 "$work/log" >&2; exit 1; }
    # apt in the new system must reach the mirror in the same way as apt on this one.
    apt-config dump | grep -E '^Acquire::(https?::Proxy|Check-)' >"$work/root/etc/apt/apt.conf.d/90host" || true
    echo force-unsafe-io >"$work/root/etc/dpkg/dpkg.cfg.d/no-fsync"
    rm -rf "$work/root/var/cache/apt/archives/"*.deb "$work/root/var/lib/apt/lists/"*_*
    tar -C "$work/root" -cf "$work/root.tar" .
    mv "$work/root.tar" "$archive"
fi
echo "$archive"
