#!/usr/bin/env bash
# libraft.sh DIRECTORY: provides the source of libraft 0.15.0, and prints the directory that has it.
#
# It unpacks an archive into DIRECTORY, once. The archive comes from the file or URL in FLOTILLA_LIBRAFT, else from the system's
# Debian mirror, else from the upstream tag. FLOTILLA_LIBRAFT may also name a directory with the source, which is used in place.
set -euo pipefail
directory=$(realpath -m "$1")
origin=${FLOTILLA_LIBRAFT:-}

version=0.15.0
debian_path=pool/main/r/raft/raft_$version.orig.tar.gz
upstream=https://github.com/canonical/raft/archive/refs/tags/v$version.tar.gz
# The checksum covers the files that the build uses, because two archives of the same source can differ.
checksum=e2d4c66b2f71570ce8744e08a3cc4c3ea6754cdb435df1027f0f609d6f155ed5

fail() {
    cat >&2 <<TEXT
Flotilla needs the source of libraft $version, but $1.
Download $upstream
or $debian_path of a Debian mirror, and set FLOTILLA_LIBRAFT to the file, its URL or the unpacked directory.
Or use the self-contained archive or the container image instead of building here: see docker/README.md.
TEXT
    exit 1
}

# has_checksum DIRECTORY
has_checksum() {
    local found
    found=$(cd "$1" && find LICENSE include src ! -type d -print0 | LC_ALL=C sort -z | xargs -0 sha256sum | sha256sum) || return 1
    [ "$found" = "$checksum  -" ]
} 2>/dev/null

# download URL FILE. apt's helper uses the system's proxies and credentials, and changes none of apt's state.
download() {
    echo "downloading libraft $version" >&2
    if [ -x /usr/lib/apt/apt-helper ]; then
        /usr/lib/apt/apt-helper -qq -o APT::Sandbox::User="$(id -un)" download-file "$1" "$2" >&2
    else
        curl --fail --silent --show-error --location --output "$2" "$1"
    fi
}

# fetch FILE
fetch() {
    local mirror
    if [[ $origin == *:/* ]]; then
        download "$origin" "$1" || fail "the download of $origin failed"
    elif [ -n "$origin" ]; then
        cp "$origin" "$1" || fail "$origin cannot be read"
    elif ! mirror=$("$(dirname "$0")/debian_mirror.sh") || ! download "$mirror/$debian_path" "$1"; then
        download "$upstream" "$1" || fail "neither a Debian mirror nor the upstream tag could be reached"
    fi
}

unpack() {
    mkdir -p "$(dirname "$directory")"
    work=$(mktemp -d "$directory.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    fetch "$work/archive"

    mkdir "$work/source"
    tar -C "$work/source" --strip-components=1 --no-same-owner -xf "$work/archive" || fail "${origin:-the download} is not an archive"
    has_checksum "$work/source" || fail "${origin:-the download} has other content"

    rm -rf "$directory"
    mv -T "$work/source" "$directory"
}

if [ -d "$origin" ]; then
    has_checksum "$origin" || fail "$origin has other content"
    realpath "$origin"
else
    has_checksum "$directory" || unpack
    echo "$directory"
fi
