#!/usr/bin/env bash
# test_install.sh BUILD_DIR: installs into an empty directory, then builds and runs a separate project against that copy.
set -euo pipefail
. "$(dirname "$0")/common.sh"
. "$(dirname "$0")/hardening.sh"
build=$(cd "$1" && pwd)
outside=$(cd "$(dirname "$0")/outside" && pwd)
examples=$(cd "$(dirname "$0")/../../client/examples" && pwd)
directory=$(mktemp -d)
prefix=$directory/prefix
trap '"$prefix/bin/flotilla" local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

quietly cmake --install "$build" --prefix "$prefix"
for file in bin/flotilla sbin/flotillad include/flotilla.h include/flotilla_admin.h include/flotilla_queues.h include/flotilla_schemas.h include/flotilla_transactions.h share/man/man1/flotilla.1 share/man/man3/libflotilla.3; do
    [ -e "$prefix/$file" ] || fail "$file is not installed"
done
library=$(find "$prefix" -name libflotilla.so)
archive=$(find "$prefix" -name libflotilla.a)
check_hardening "$build" "$prefix/bin/flotilla" "$prefix/sbin/flotillad" "$library"
# One call from the tool into a file of the service is enough to link all layers below it, which doubles the tool's size.
[ -z "$(nm "$build/flotilla" | grep -w partition_produce)" ] || fail "the tool contains the node's code"
readelf -d "$library" | grep -q 'SONAME.*libflotilla\.so\.1' || fail "the library has no soname"
for symbols in "-D $library" "-g $archive"; do
    # shellcheck disable=SC2086
    shown=$(nm --defined-only $symbols | awk 'NF == 3 { print $3 }' | grep -vE '^(flotilla_[a-z][a-z_]*|FLOTILLA_1)(@.*)?$' || true)
    [ -z "$shown" ] || fail "$symbols exports symbols that are not in the public headers: $shown"
done

export PKG_CONFIG_PATH=$(dirname "$library")/pkgconfig LD_LIBRARY_PATH=$(dirname "$library")
# shellcheck disable=SC2046
quietly cc -Wall -Wextra -Wpedantic -Werror -std=c99 -o "$directory/by_pkg_config" "$examples/hello.c" $(pkg-config --cflags --libs flotilla)
quietly cmake -S "$outside" -B "$directory/outside" -DEXAMPLES="$examples" -DCMAKE_PREFIX_PATH="$prefix" -DCMAKE_BUILD_TYPE=Debug
quietly cmake --build "$directory/outside"
quietly "$directory/outside/modern"

PATH=$prefix/bin:$PATH # the tool must find flotillad although sbin is not in an ordinary user's PATH
quietly flotilla local start --nodes 3 --dir "$directory/c"
eval "$(flotilla local env --dir "$directory/c")"
quietly flotilla topic create hello --partitions 3
for program in "$directory/by_pkg_config" "$directory/outside/hello" "$directory/outside/hello_static"; do
    "$program" "$FLOTILLA_BOOTSTRAP" | grep -q 'read: hello' || fail "$program did not read its record back"
done
