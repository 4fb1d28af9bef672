#!/usr/bin/env bash
# test_release.sh BUILD_DIR: makes a release as `./run release` does, and uses each of its files.
set -euo pipefail
before_isolation() {
    git -C "$source" rev-parse HEAD >/dev/null 2>&1 || skip "a release needs a Git checkout"
    HELM=$(conda_tool helm kubernetes-helm)
    export HELM
    command -v npm >/dev/null || skip "npm is not installed"
    quietly "$source/packaging/worker_libraries.sh"
    [ -x "$source/build/cyclonedx/bin/pip" ] || quietly python3 -m venv "$source/build/cyclonedx"
    quietly "$source/build/cyclonedx/bin/pip" install --no-compile 'cyclonedx-python-lib[json-validation]==11.14.0'
}
. "$(dirname "$0")/podman.sh"
version=$(flotilla --version | cut -d' ' -f2)
name=flotilla-$version image=registry.example.org/flotilla:$version

build_id() { readelf --notes "$1" | grep 'Build ID'; }

# verify_after COMMAND: changes a copy of the release with a shell command, and runs the commands of SECURITY.md on it.
verify_after() {
    rm -rf download && cp -R release download && cp key.pub download/release-key.pub
    (cd download && eval "$1" && sed -n '/^## Verify a release/,/^#/s/^    //p' "$source/SECURITY.md" | bash)
}

for key in key other-key; do ssh-keygen -q -t ed25519 -N '' -f $key; done
echo >empty-key
fails_with 'needs --key' "$source/run" release
for key in missing-key empty-key; do fails_with "cannot sign with $(realpath $key)" "$source/run" release --key $key; done
fails_with 'inside the checkout' "$source/run" release --key "$source/key"

quietly cmake --build "$build" --target launcher
"$source/packaging/release.sh" "$build" release key "$image"
fails_with 'remove it' "$source/packaging/release.sh" "$build" release key
[ "$(cd release && sha256sum --check SHA256SUMS | cut -d: -f1)" = "$(LC_ALL=C ls release | grep -v ^SHA256SUMS)" ] || fail "the checksums are incomplete"
for file in "$name-npm.tgz" "${name/-rc./rc}"{.tar.gz,-py3-none-any.whl}; do # packaging/worker_libraries uses them.
    [ -s "release/$file" ] || fail "the release lacks $file"
done

quietly verify_after true
quietly verify_after 'rm ./*.deb'
tamper="echo >>$name.tgz" forge="sha256sum $name.tgz >SHA256SUMS"
fails_with "$name.tgz: FAILED" verify_after "$tamper"
fails_with 'Could not verify' verify_after "$tamper; $forge"
fails_with 'Could not verify' verify_after "$tamper; $forge; '$source/packaging/sign.sh' ../other-key <SHA256SUMS >SHA256SUMS.sig"
fails_with 'Could not verify' verify_after 'rm SHA256SUMS.sig'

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
for package in flotilla-node flotilla-tool "libflotilla${version%%.*}" libflotilla-dev; do
    [ "$(dpkg-deb --field release/"${package}_$version"_*.deb Version)" = "${version/-/\~}" ] || fail "$package has another version"
done
dpkg-deb --extract release/libflotilla-dev_*.deb deb
grep -rqxF --include=flotilla.pc "Version: ${version/-/\~}" deb || fail "pkg-config has another version"
grep -rqxF --include='*.cmake' "set(PACKAGE_VERSION \"${version%-*}\")" deb || fail "the CMake package has another version"

quietly podman cp tools:/var/lib/dpkg/status.d image-packages
mapfile -t packages < <(cut -d: -f1 "$name"-linux-*/licenses/SOURCES && ls image-packages)
for package in "${packages[@]}" libraft; do
    grep -qF "doc/$package/copyright" release/LICENSES.txt || fail "the license of $package is missing"
done
check_sbom() { "$source/build/cyclonedx/bin/python" "$source/tests/packaging/check_sbom.py" "$1" "$version" "${@:2}"; }
check_sbom release/*.cdx.json "${packages[@]}" libraft chart.js @kurkle/color marked
sed 's/"library"/"no such type"/' release/*.cdx.json >invalid.json
fails_with 'no such type' check_sbom invalid.json
