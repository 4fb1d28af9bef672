#!/usr/bin/env bash
# test_release.sh BUILD_DIR: makes a release as `./run release` does, and uses each of its files.
set -euo pipefail
before_isolation() {
    git -C "$source" rev-parse HEAD >/dev/null 2>&1 || skip "a release needs a Git checkout"
    HELM=$("$source/tests/packaging/helm.sh")
    export HELM
}
. "$(dirname "$0")/podman.sh"
version=$(flotilla --version | cut -d' ' -f2)
name=flotilla-$version image=registry.example.org/flotilla:$version

build_id() { readelf --notes "$1" | grep 'Build ID'; }

quietly cmake --build "$build" --target launcher
"$source/packaging/release.sh" "$build" release "$image"
fails_with 'remove it' "$source/packaging/release.sh" "$build" release
[ "$(cd release && sha256sum --check SHA256SUMS | cut -d: -f1)" = "$(ls release | grep -vx SHA256SUMS)" ] || fail "the checksums are incomplete"

tar -xzf release/"$name"-source.tar.gz
[ -x "$name/run" ] && [ ! -e "$name/build" ] && diff -r "$name/node" "$source/node" || fail "the source archive is not the source"
[[ $("$HELM" template flotilla "release/$name.tgz") =~ image:\ \"?$image ]] || fail "the chart does not name the image"

quietly podman rmi --all
quietly podman load --input release/"$name"-image-*.tar
echo "the image has $(podman image inspect --format '{{.Size}}' "$image") bytes"
quietly podman run --name tools "$image" bash -ec 'flotilla init --peer-secret --peers 1@node:9292; cp flotilla-cluster/node/* /etc/flotilla
    tar -czf /tmp/keys.tgz flotilla-cluster; getent hosts localhost; curl --version; test -s /usr/lib/ssl/cert.pem'
quietly podman cp tools:/usr/local/sbin/flotillad from-image
tar -xzf release/"$name"-linux-*.tar.gz
dpkg-deb --extract release/flotilla-node_*.deb deb
for program in from-image "$name"-linux-*/libexec/flotillad deb/usr/sbin/flotillad; do
    [ "$(build_id "$program")" = "$(build_id "$build/flotillad")" ] || fail "$program is from another build"
done
for package in flotilla-tool libflotilla1 libflotilla-dev; do quietly dpkg-deb --info release/"${package}_${version/-/\~}"_*.deb; done

for package in $(cut -d: -f1 "$name"-linux-*/licenses/SOURCES) libraft bash; do
    grep -qP "^\Q$package\E(\t[^\t]+){4}$" release/DEPENDENCIES.tsv || fail "the list of dependencies has no complete row for $package"
    grep -qF "doc/$package/copyright" release/LICENSES.txt || fail "the license of $package is missing"
done
! grep -qx VERSION_CODENAME=bookworm /etc/os-release || ! grep 'see LICENSES.txt' release/DEPENDENCIES.tsv || fail "add these to packaging/licenses.tsv"
grep -qP '^libraft\t.*\tlinked statically\t.*LGPL-3' release/DEPENDENCIES.tsv || fail "libraft's license is not named"
