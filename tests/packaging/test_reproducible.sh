#!/usr/bin/env bash
# test_reproducible.sh BUILD_DIR: makes a release from build/production, and builds a second one from its source archive, later,
# in another directory, and with another umask, time zone and locale. The two must be identical. BUILD_DIR is not used.
set -euo pipefail
before_isolation() {
    git -C "$source" rev-parse HEAD >/dev/null 2>&1 || skip "a release needs a Git checkout"
    command -v npm >/dev/null || skip "npm is not installed"
    [ -d /usr/share/i18n/locales ] || skip "the package locales is not installed"
    "$source/run" build production flotilla flotillad flotilla_shared flotilla_static completions launcher
    FLOTILLA_LIBRAFT=$("$source/packaging/libraft.sh" "$source/build/libraft") # The second build has no network.
    export FLOTILLA_LIBRAFT FLOTILLA_LIBRARY_TOOLS=$source/build/library-tools
    quietly "$source/packaging/worker_libraries.sh"
}
. "$(dirname "$0")/podman.sh"
unset PACKAGE_FOR_TESTS
copy=$work/another/checkout

ssh-keygen -q -t ed25519 -N '' -f key
quietly "$source/packaging/release.sh" "$source/build/production" first key
quietly podman rmi --all

localedef --inputfile et_EE --charmap ISO-8859-15 "$work/et_EE" # Estonian sorts z before t.
(
    umask 077
    quietly git clone --shared --no-checkout "$source" "$copy"
    tar -C "$copy" --strip-components=1 --touch --no-same-permissions -xzf first/*-source.tar.gz
    git -C "$copy" reset --quiet
    env LOCPATH="$work" LC_ALL=et_EE TZ=UTC-14 "$copy/run" release --key key
)

for program in flotilla flotillad libflotilla.so libflotilla.a launcher; do
    cmp {"$source","$copy"}/build/production/$program || fail "$program differs between two builds"
done
diff --recursive --exclude='SHA256SUMS*' --exclude='*-image-*' first "$copy/build/artifacts" || fail "the packages of identical programs differ"

# The image's metadata has the random id of the container that built it. A layer is named by its checksum.
layers() { tar -xOf "$1"/*-image-*.tar manifest.json | jq --exit-status '.[0].Layers'; }
expected=$(layers first)
[ "$(layers "$copy/build/artifacts")" = "$expected" ] || fail "the layers of the image differ"
