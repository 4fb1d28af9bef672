#!/usr/bin/env bash
# build_commit.sh COMMIT: builds the flotillad and flotilla of an earlier commit, and prints the directory that has them.
#
# It exports the commit from the Git history, so the checkout stays as it is, and builds it with the commit's own build files,
# without optimization. That takes some minutes, so the programs are kept in build/history/COMMIT. COMMIT is a full hash.
# Exits with 77, which skips a test, in a source archive or a shallow clone that lacks the commit.
set -euo pipefail
if [[ $# -ne 1 || ! $1 =~ ^[0-9a-f]{40}$ ]]; then
    echo "usage: build_commit.sh COMMIT, where COMMIT is a hash of 40 digits" >&2
    exit 2
fi
commit=$1
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
programs=$root/build/history/$commit
work=$programs.work # It stays after a failure, so that the next run continues the build.

# give_up STATUS REASON
give_up() {
    echo "cannot build commit $commit: $2" >&2
    exit "$1"
}

export_source() {
    [ -e "$root/.git" ] || give_up 77 "$root has no Git history. Run this test in a clone."
    if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
        [ "$(git -C "$root" rev-parse --is-shallow-repository)" = true ] || give_up 1 "it is not in the history. Check the hash."
        give_up 77 "this clone is shallow. Run: git fetch --unshallow"
    fi
    mkdir -p "$work/source"
    git -C "$root" archive "$commit" | tar -x -C "$work/source"
}

configure() {
    local libraft=-DFLOTILLA_LIBRAFT_DOWNLOAD=$root/build/libraft
    # 1.0.0-rc.1 links Debian 12's binary package of libraft, whereas FLOTILLA_LIBRAFT now names the source.
    if grep -q FLOTILLA_LIBRAFT_PREFIX "$work/source/packaging/libraft.cmake"; then
        libraft=-DFLOTILLA_LIBRAFT_PREFIX=$(FLOTILLA_LIBRAFT="" "$work/source/packaging/libraft.sh" "$work/libraft") || return
    fi
    cmake -S "$work/source" -B "$work/build" -G Ninja -DCMAKE_BUILD_TYPE=Dev "$libraft" \
        -DFLOTILLA_JAVASCRIPT_DIR="${FLOTILLA_JAVASCRIPT_DIR:-/usr/share/javascript}"
}

mkdir -p "$root/build/history"
exec 9>"$programs.lock"
flock 9
if [ ! -d "$programs" ]; then
    export_source
    echo "building commit $commit once; the progress is in $work/log" >&2
    if ! { configure && ninja -C "$work/build" flotillad flotilla; } >"$work/log" 2>&1; then
        tail -n 30 "$work/log" >&2
        give_up 1 "its build failed. See $work/log."
    fi
    mkdir -p "$work/programs"
    cp "$work/build/flotillad" "$work/build/flotilla" "$work/programs"
    mv -T "$work/programs" "$programs"
    rm -rf "$work"
fi
echo "$programs"
