#!/usr/bin/env bash
# libraft.sh DIRECTORY [MACHINE]: provides libraft 0.15 and prints its prefix, for cmake's FLOTILLA_LIBRAFT_PREFIX.
#
# Prints nothing if the system has that version. Otherwise it unpacks Debian 12's package into DIRECTORY, once. The
# package comes from the system's Debian mirror, or from the file or URL in FLOTILLA_LIBRAFT, and must have the pinned
# checksum. FLOTILLA_LIBRAFT may also name a directory, which is then used as the prefix.
# MACHINE is the target of a cross build, as `uname -m` names it.
set -euo pipefail
directory=$(realpath -m "$1")
origin=${FLOTILLA_LIBRAFT:-}
machine=${2:-$(uname -m)}

case $machine in
x86_64) package=libraft-dev_0.15.0-1_amd64.deb sha256=d0883ccee61281e1f406dcef1a6a296d6bd80f81abd725d24c704d7950ed4fcc ;;
aarch64) package=libraft-dev_0.15.0-1_arm64.deb sha256=f9e6468465f90365b1039ea780ac4cd4705db83d708b58006afba1c9d4b4d305 ;;
*) package="" ;;
esac
pool=pool/main/r/raft

fail() {
    echo "Flotilla needs libraft 0.15, but $1. Do one of the following:"
    [ -z "$package" ] || cat <<TEXT
  - Download $package (directory $pool of any Debian mirror or archive),
    and set FLOTILLA_LIBRAFT to the file or to its URL. The package works on any distribution with glibc.
TEXT
    cat <<TEXT
  - Install https://github.com/canonical/raft at tag v0.15.0 into a directory, and set FLOTILLA_LIBRAFT to that directory.
  - Use the self-contained archive or the container image instead of building here: see docker/README.md.
TEXT
    exit 1
} >&2

system_has_it() {
    [ "$machine" = "$(uname -m)" ] || return 1
    [[ $(pkg-config --modversion raft 2>/dev/null) == 0.15.* ]] && [ -f "$(pkg-config --variable=libdir raft)/libraft.a" ]
}

# download URL FILE. apt's helper uses the system's proxies and credentials, and changes none of apt's state.
download() {
    if [ -x /usr/lib/apt/apt-helper ]; then
        /usr/lib/apt/apt-helper -qq -o APT::Sandbox::User="$(id -un)" download-file "$1" "$2"
    else
        curl --fail --silent --show-error --location --output "$2" "$1"
    fi
}

unpack() {
    [ -n "$package" ] || fail "no package is pinned for $machine"
    if [ -z "$origin" ]; then
        origin=$("$(dirname "$0")/debian_mirror.sh")/$pool/$package ||
            fail "this system has neither that version nor a Debian mirror"
    fi
    mkdir -p "$(dirname "$directory")"
    work=$(mktemp -d "$directory.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    echo "unpacking $package into $directory" >&2
    case $origin in
    *:/*) download "$origin" "$work/$package" >&2 || fail "the download of $origin failed" ;;
    *) cp "$origin" "$work/$package" || fail "$origin cannot be read" ;;
    esac
    [ "$(sha256sum <"$work/$package")" = "$sha256  -" ] || fail "$origin does not have the SHA-256 checksum $sha256"
    mkdir "$work/root"
    ar p "$work/$package" data.tar.xz | tar -xJ -C "$work/root"
    mv -T "$work/root" "$directory"
}

if [ -d "$origin" ]; then
    realpath "$origin"
elif [ -n "$origin" ] || ! system_has_it; then
    [ -d "$directory" ] || unpack
    echo "$directory/usr"
fi
