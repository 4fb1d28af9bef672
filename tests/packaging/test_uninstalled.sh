#!/usr/bin/env bash
# test_uninstalled.sh BUILD_DIR: builds and runs a program with the first commands of docs/reference/client.md, which must work
# after the README's build, without an installation.
set -euo pipefail
. "$(dirname "$0")/common.sh"
build=$(cd "$1" && pwd)
directory=$(mktemp -d)
trap '"$build/flotilla" local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

grep -A1 -x 'demo)' "$source/run" | grep -q 'build dev .*\bflotilla_shared\b' || fail "./run demo does not build the library"

# This directory stands for the root of the source tree.
cd "$directory"
mkdir build
ln -s "$build" build/dev
cp "$source/client/examples/hello.c" program.c
unset PKG_CONFIG_PATH LD_LIBRARY_PATH
quietly bash -ec "$(awk '/^```/ { if (n++) exit; next } n' "$source/docs/reference/client.md")"
[[ $(ldd a.out) == *"$build/libflotilla.so"* ]] || fail "the program does not load the library of the build"

quietly "$build/flotilla" local start --nodes 1 --dir c
eval "$("$build/flotilla" local env --dir c)"
quietly "$build/flotilla" topic create hello --partitions 1
[ "$(./a.out)" = 'read: hello' ] || fail "the program did not read its record back"
