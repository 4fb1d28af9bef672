#!/bin/bash
# with_old_version.sh BUILD_DIRECTORY COMMIT TEST: runs an upgrade test with the binaries of COMMIT.
#
# The old programs are built from the git history, once, into build/old-COMMIT. If OLD_BINARIES names a directory
# with that commit's flotillad and flotilla, those are used instead. Without either, the test is skipped.
set -euo pipefail

readonly COMMIT=$2 TEST=$3
build=$(cd "$1" && pwd)
root=$(cd "$(dirname "$0")/../.." && pwd)
old=${OLD_BINARIES:-$root/build/old-$COMMIT}

build_old_version() {
    local source=$old/source prefix
    prefix=$(sed -n 's/^FLOTILLA_LIBRAFT_PREFIX:[A-Z]*=//p' "$build/CMakeCache.txt")
    rm -rf "$old" && mkdir -p "$source" &&
        git -C "$root" archive $COMMIT | tar -x -C "$source" &&
        cmake -S "$source" -B "$source/build" -G Ninja -DCMAKE_BUILD_TYPE=Unoptimized -DFLOTILLA_LIBRAFT_PREFIX="$prefix" &&
        ninja -C "$source/build" flotillad flotilla &&
        mv "$source/build/flotillad" "$source/build/flotilla" "$old" &&
        rm -rf "$source"
}

if [ -z "${OLD_BINARIES:-}" ] && [ ! -x "$old/flotilla" ]; then
    if ! git -C "$root" cat-file -e "$COMMIT^{commit}" 2>/dev/null; then
        echo "skipped: the git history lacks commit $COMMIT; fetch it (git fetch --unshallow) or set OLD_BINARIES"
        exit 77
    fi
    echo "building commit $COMMIT in $old"
    if ! output=$(build_old_version 2>&1); then
        tail -40 <<<"$output"
        exit 1
    fi
fi
exec "$build/$TEST" "$old"
