#!/usr/bin/env bash
# test_libraft.sh BUILD_DIR: the node contains libraft, and the build accepts only its unmodified source, from any archive.
set -euo pipefail
. "$(dirname "$0")/common.sh"
build=$(realpath "$1")
original=$(sed -n 's/^FLOTILLA_LIBRAFT_SOURCE:INTERNAL=//p' "$build/CMakeCache.txt")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

provide() { FLOTILLA_LIBRAFT=$1 "$source/packaging/libraft.sh" unpacked; }

[[ $(ldd "$build/flotillad") != *libraft* ]] || fail "flotillad links libraft dynamically"

cp -R "$original" copy
tar -czf intact.tar.gz copy
[ "$(provide copy)" = "$(realpath copy)" ] || fail "a directory was not used in place"

touch copy/src/added.c
fails_with "has other content" provide copy
rm copy/src/added.c
echo >>copy/src/election.c
tar -czf altered.tar.gz copy
fails_with "has other content" provide altered.tar.gz
fails_with "has other content" env FLOTILLA_LIBRAFT="$work/copy" cmake -S "$source" -B build -G Ninja
fails_with "is not an archive" provide copy/LICENSE
fails_with "cannot be read" provide missing.tar.gz
[ ! -e unpacked ] || fail "a rejected archive was unpacked"

quietly provide "file://$work/intact.tar.gz"
echo >>unpacked/src/election.c
quietly provide intact.tar.gz
cmp {unpacked,"$original"}/src/election.c || fail "an altered download was kept"
