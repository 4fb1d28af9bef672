#!/usr/bin/env bash
# test_libraft.sh BUILD_DIR: the node contains libraft, and the build rejects other versions and altered packages.
set -euo pipefail
. "$(dirname "$0")/common.sh"
build=$(realpath "$1")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

[[ $(ldd "$build/flotillad") != *libraft* ]] || fail "flotillad links libraft dynamically"

mkdir -p "$work"/other/{include,lib/pkgconfig}
configure() { cmake -S "$source" -B "$work/build" -G Ninja -DFLOTILLA_LIBRAFT_PREFIX="$work/other"; }
fails_with "was not found" configure
touch "$work"/other/{include/raft.h,lib/libraft.a}
echo "Version: 0.22.1" >"$work/other/lib/pkgconfig/raft.pc"
fails_with "is version 0.22.1" configure

provide() { FLOTILLA_LIBRAFT=$1 "$source/packaging/libraft.sh" "$work/unpacked"; }
[ "$(provide "$work/other")" = "$(realpath "$work/other")" ] || fail "a directory was not used as the prefix"
case $(uname -m) in
x86_64 | aarch64)
    echo altered >"$work/altered.deb"
    fails_with "does not have the SHA-256 checksum" provide "$work/altered.deb"
    fails_with "cannot be read" provide "$work/missing.deb"
    [ ! -e "$work/unpacked" ] || fail "a rejected package was unpacked"
    ;;
esac
