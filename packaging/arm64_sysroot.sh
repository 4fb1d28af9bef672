#!/usr/bin/env bash
# arm64_sysroot.sh DIRECTORY: unpacks the arm64 packages of the build's libraries into DIRECTORY, unless it has them.
#
# They come from this system's Debian release and mirror, so they match its cross compiler and its protoc. apt verifies
# them as usual, but keeps its state in a temporary directory, so the script needs no root and leaves the system unchanged.
set -euo pipefail
here=$(dirname "$0")
directory=$(realpath -m "$1")
# shellcheck disable=SC1091
release=$(. /etc/os-release && echo "${VERSION_CODENAME:-sid}")
mapfile -t packages < <(grep -e '-dev$' "$here/build-packages.txt")
content="$release ${packages[*]}"
[ "$(cat "$directory/content" 2>/dev/null)" != "$content" ] || exit 0

fail() { echo "cannot get the libraries for arm64: $1" >&2 && exit 1; }

mirror=$("$here/debian_mirror.sh") || fail "this system has no Debian mirror. Build on Debian, or on an arm64 machine"
mkdir -p "$(dirname "$directory")"
work=$(mktemp -d "$directory.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir -p "$work"/{lists/partial,archives/partial,empty,root/usr/lib}
touch "$work/status"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $release main" >"$work/sources.list"
cat >"$work/apt.conf" <<TEXT
#clear APT::Update;
#clear APT::Architectures;
APT { Architecture arm64; Architectures { arm64; }; Install-Recommends false; Sandbox::User "$(id -un)"; };
Acquire::Languages none;
Dir { State "$work"; State::status "$work/status"; Cache "$work"; };
Dir::Etc { SourceList "$work/sources.list"; SourceParts "$work/empty"; };
TEXT

echo "unpacking the libraries for arm64 into $directory" >&2
apt-get -qq -c "$work/apt.conf" update >&2 || fail "$mirror has no list of packages"
apt-get -qq -c "$work/apt.conf" install --download-only "${packages[@]}" >&2 || fail "the download from $mirror failed"
ln -s usr/lib "$work/root/lib"
for package in "$work"/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$work/root"
done
# An absolute link would lead to this system's own files.
find "$work/root" -type l -lname '/*' -printf '%l %p\n' | while read -r target link; do
    ln -sfnr "$work/root$target" "$link"
done
echo "$content" >"$work/root/content"
rm -rf "$directory"
mv -T "$work/root" "$directory"
