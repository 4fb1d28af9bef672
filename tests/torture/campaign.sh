#!/usr/bin/env bash
# Runs torture_pauses and the torture test, both with the Java clients.
#
#     campaign.sh BUILD_DIR [--programs DIR] [--open] [--cores N] MINUTES [SEED]
#
# With --programs, flotillad and flotilla come from DIR, DIR/bin or DIR/sbin, such as an unpacked archive of a release.
set -euo pipefail
with_java=$(dirname "$(realpath "$0")")/with_java.sh build=$(realpath "$1")
shift

die() { echo "$*" >&2; exit 1; }

# The tests run the programs that are beside them, so they are copied to a directory that has links to the chosen ones.
use_programs() {
    local name path
    copy=$(mktemp -d "$build/campaign-XXXXXX")
    trap 'rm -r "$copy"' EXIT
    cp "$build"/{torture{,_pauses,_librdkafka,_bank,_probes.py},disk_fault.so} "$copy"
    mkdir -p "$build/torture-java"
    ln -s "$build/torture-java" "$copy"
    for name in flotillad flotilla; do
        path=$(PATH=$1:$1/bin:$1/sbin type -P $name) || die "$1 has no $name; name a directory with the programs, or an unpacked archive"
        ln -s "$(realpath "$path")" "$copy/$name"
        echo "testing $path: $("$copy/$name" --version)"
    done
    # The loader only warns if it cannot preload a library, and the disk faults would then have no effect.
    [[ $(LD_DEBUG=files LD_PRELOAD=$copy/disk_fault.so "$copy/flotillad" --version 2>&1) == *"calling init: $copy/disk_fault.so"* ]] ||
        die "the flotillad in $1 cannot load disk_fault.so; run this on the system that built it"
    unset FLOTILLAD
    build=$copy
}

if [ "$1" = --programs ]; then
    use_programs "$2"
    shift 2
fi
[ "$1" = --open ] && mode=(--open) || mode=()
"$with_java" "$build/torture_pauses" "${mode[@]}"
"$with_java" "$build/torture" "$@"
