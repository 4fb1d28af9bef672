#!/usr/bin/env bash
# test_sabotage.sh BUILD_DIR: checks that every way to ship a program rejects a development build, and that the flag of a
# production build removes the sabotage. test_container.sh builds the complete programs that way.
set -euo pipefail
. "$(dirname "$0")/common.sh"
unset PACKAGE_FOR_TESTS
build=$(realpath "$1") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
! grep -qx FLOTILLA_PRODUCTION:BOOL=ON "$build/CMakeCache.txt" || skip "this test needs a development build"

for component in tool node; do # cpack installs them too.
    fails_with 'deliberate bugs' cmake --install "$build" --component $component --prefix "$work/prefix"
done
fails_with 'deliberate bugs' "$source/packaging/dist.sh" "$build" "$work/dist"
fails_with 'deliberate bugs' "$source/docker/root.sh" "$build" "$work/image"

for file in node/env/env.c node/storage/directory/data_dir.c; do # The definition and a caller.
    cc -c -D_GNU_SOURCE -DFLOTILLA_PRODUCTION -I"$source" -I"$build/generated" "$source/$file" -o "$work/production.o"
    "$source/packaging/no_sabotage.sh" "$work/production.o"
done
strip -o "$work/stripped" "$build/flotillad"
fails_with 'cannot be checked' "$source/packaging/no_sabotage.sh" "$work/stripped"
