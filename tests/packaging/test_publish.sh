#!/usr/bin/env bash
# test_publish.sh [ARTIFACTS_DIR]: runs packaging/publish.sh with the real gh, skopeo and helm, against a real container registry and
# fake_github.py. It publishes small made-up releases, or only the output of `./run release` in ARTIFACTS_DIR.
#
# The test has its own network, in which the names of GitHub's hosts lead to these servers, so it cannot publish anything.
set -euo pipefail
. "$(dirname "$0")/common.sh"

# Installing Debian's package would start a registry on this host, so this only unpacks it.
unpack_registry() (
    mkdir -p "$source/build/registry" && cd "$source/build/registry"
    [ -x usr/bin/docker-registry ] || { apt-get -qq -o APT::Sandbox::User="$(id -un)" download docker-registry && dpkg-deb --extract docker-registry_*.deb .; }
)

if [ -z "${PUBLISH_TEST_DIR:-}" ]; then
    isolate=(unshare --map-root-user --mount --net --pid --fork --kill-child --mount-proc)
    "${isolate[@]}" true 2>/dev/null || skip "namespaces are not permitted"
    for tool in gh:gh skopeo:skopeo helm:kubernetes-helm; do
        program=$(conda_tool "${tool%:*}" "${tool#*:}")
        tools+=("$program")
    done
    unpack_registry || skip "apt-get cannot download docker-registry"
    work=$(mktemp -d)
    trap 'rm -rf "$work"' EXIT
    mkdir "$work/bin" && ln -s "${tools[@]}" "$source/build/registry/usr/bin/docker-registry" "$work/bin"
    env --ignore-environment PUBLISH_TEST_DIR="$work" HOME="$work" PATH="$work/bin:$PATH" "${isolate[@]}" "$(realpath "$0")" ${1:+"$(realpath "$1")"} </dev/null
    exit
fi

cd "$PUBLISH_TEST_DIR"
export GH_TOKEN=token-$SRANDOM
export GITHUB_ACTOR=owner GITHUB_REPOSITORY=Example/Flotilla GITHUB_SHA=1111 GH_REPO=Example/Flotilla SSL_CERT_FILE=$PWD/tls.crt
image=ghcr.io/example/flotilla

start_servers() {
    ip link set lo up
    printf '%s\n' '127.0.0.2 api.github.com uploads.github.com' '127.0.0.3 ghcr.io' >hosts
    mount --bind hosts /etc/hosts
    [ ! -d /var/lib/containers ] || mount -t tmpfs none /var/lib/containers # skopeo takes any user here for root, and reads it.
    quietly openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -keyout tls.key -out tls.crt -subj /CN=test \
        -addext 'subjectAltName=DNS:*.github.com,DNS:ghcr.io'
    "$source/tests/packaging/fake_github.py" 127.0.0.2 tls.crt tls.key 2>github.log &
    # shellcheck disable=SC2016
    perl -e 'print "$ENV{GITHUB_ACTOR}:", crypt($ENV{GH_TOKEN}, q($2b$04$) . "." x 22), "\n"' >htpasswd
    cat >registry.yml <<YAML
version: 0.1
storage: {filesystem: {rootdirectory: registry}}
auth: {htpasswd: {realm: test, path: htpasswd}}
http: {addr: "127.0.0.3:443", tls: {certificate: tls.crt, key: tls.key}}
YAML
    docker-registry serve registry.yml >registry.log 2>&1 &
    wait_until "the fake GitHub runs" gh api "repos/$GH_REPO/releases"
    # publish.sh must not find these credentials.
    wait_until "the registry runs" skopeo login --authfile reader.json --username $GITHUB_ACTOR --password "$GH_TOKEN" ghcr.io
}

# sign [KEY]
sign() {
    rm -f files/SHA256SUMS*
    (cd files && sha256sum -- *) >SHA256SUMS
    "$source/packaging/sign.sh" "${1:-key}" <SHA256SUMS >SHA256SUMS.sig
    mv SHA256SUMS* files
}

# pack_chart DIRECTORY IMAGE: adds DIRECTORY/flotilla to the files, as the chart of $version.
pack_chart() {
    sed -i "s|^image: .*|image: $2|" "$1/flotilla/values.yaml"
    tar -C "$1" -czf "files/flotilla-$version.tgz" flotilla
}

# build VERSION [CHANGES]: sets $version, and makes up a release in files/. No two builds have the same image or chart.
build() {
    version=$1
    local name=flotilla-$1 layer
    rm -rf files tree && mkdir -p files "tree/$name"
    printf '%s\n' '# Changelog' '## Unreleased' 'Later.' "## $1" '' "${2-A change.}" '' "## $1-rc.0" 'Earlier.' >"tree/$name/CHANGELOG.md"
    tar -C tree -czf "files/$name-source.tar.gz" "$name"
    cp -R "$source/docker/chart" tree/flotilla
    sed -i -E "s/^(version|appVersion): .*/\1: $1/" tree/flotilla/Chart.yaml
    for file in tree/{content,flotilla/build} "files/$name"-{debian-sources,linux-x86_64}.tar.gz; do echo "$SRANDOM" >"$file"; done
    pack_chart tree "$image:$1"
    tar -C tree -cf tree/layer.tar content
    layer=$(sha256sum <tree/layer.tar)
    echo '{"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": ["sha256:'"${layer%% *}"'"]}}' >tree/config.json
    echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' >tree/manifest.json
    tar -C tree -cf "files/$name-image-x86_64.tar" manifest.json config.json layer.tar
    sign
}

# adopt DIRECTORY: sets $version, and copies a real release to files/. It adds what only the workflow's build has.
adopt() {
    cp -R "$1" files
    (cd files && quietly sha256sum --check SHA256SUMS)
    version=$(basename files/flotilla-*-source.tar.gz -source.tar.gz) && version=${version#flotilla-}
    mkdir tree && tar -C tree -xzf "files/flotilla-$version.tgz"
    grep -qxF "image: $image:$version" tree/flotilla/values.yaml || pack_chart tree "$image:$version"
    [ -e "files/flotilla-$version-debian-sources.tar.gz" ] || echo placeholder >"files/flotilla-$version-debian-sources.tar.gz"
    sign
}

publish() { "$source/packaging/publish.sh" files key.pub; }
release() { gh api --paginate "repos/$GH_REPO/releases" --jq ".[] | select(.tag_name == \"v$version\") | .$1"; }
latest() { gh api "repos/$GH_REPO/releases/latest" --jq .tag_name; }
equal() { [ "$2" = "$3" ] || fail "$1 is \"$2\" instead of \"$3\""; }

# Checks that users get exactly what is in files/, and that the registry's chart leads to the release's image.
check_published() {
    local named
    equal "draft of $version" "$(release draft)" false
    rm -rf download
    quietly gh release download "v$version" --dir download
    quietly diff --recursive files download
    rm "download/flotilla-$version.tgz"
    quietly helm pull --registry-config reader.json "oci://$image/charts/flotilla" --version "$version" --destination download
    quietly cmp {files,download}/"flotilla-$version.tgz"
    named=$(helm template flotilla "download/flotilla-$version.tgz" | grep -oP ' image: "\K[^"]+' | sort -u)
    quietly skopeo --insecure-policy copy --authfile reader.json "docker://$named" dir:download/image
    equal "the image's configuration" "$(skopeo inspect --config --raw dir:download/image)" \
        "$(skopeo inspect --config --raw docker-archive:"$(echo files/*-image-*.tar)")"
}

state() { cat writes && find registry -type f -printf '%p %T@\n' | sort; }

# changes_nothing COMMAND...
changes_nothing() {
    state >state-before
    "$@"
    quietly diff state-before <(state)
}

rejects() { changes_nothing fails_with "$1" publish; }

# interrupt FILE CONTENT TEXT: publishes while a control file of fake_github.py exists, which must fail with TEXT and leave a draft.
interrupt() {
    echo "$2" >"$1"
    fails_with "$3" publish
    rm "$1"
    equal "draft after a failure" "$(release draft)" true
}

test_bad_files_are_rejected() {
    build 0.9.0
    echo >>files/flotilla-0.9.0-linux-x86_64.tar.gz
    rejects 'has changed since it was signed'
    sign other-key
    rejects 'is not signed by'
    sign
    touch files/extra
    rejects 'does not list extra'
    build 0.9.0
    pack_chart tree localhost/flotilla:0.9.0
    sign
    rejects "with --image $image:0.9.0"
    build 0.9.0
    rm files/*-debian-sources.*
    sign
    rejects 'with --sources'
    build 0.9.0 ''
    rejects 'has no section'
    build 0.9.0
    GITHUB_SHA=2222 rejects 'has moved'
    changes_nothing fails_with 'commit the public key' "$source/packaging/publish.sh" files missing.pub
}

test_candidate_is_a_prerelease_with_its_changes() {
    local tree=https://github.com/Example/Flotilla/blob/v1.0.0-rc.2
    build 1.0.0-rc.2 $'### Added\n\n- A [wrapped\n  link](SECURITY.md#scope), [another](#c)\n- [A site](https://example.org/)\n\n    one\n    two'
    quietly publish
    check_published
    equal prerelease "$(release prerelease)" true
    fails_with 'Not Found' latest
    equal "the notes" "$(release body | sed -n '/^###/,$p')" "### Added

- A [wrapped link]($tree/SECURITY.md#scope), [another]($tree/CHANGELOG.md#c)
- [A site](https://example.org/)

    one
    two"
    [[ $(release body) != *Later* ]] || fail "the notes include another section"
}

test_rerun_completes_a_failed_run() {
    build 1.0.0
    echo old >files/only-in-first-build
    sign
    interrupt fail 'POST .*name=.*linux' 'injected failure'
    build 1.0.0
    interrupt truncate flotilla-1.0.0.tgz 'does not have the files'
    charts=registry/docker/registry/v2/repositories/example/flotilla/charts
    mount --bind --read-only $charts $charts
    fails_with 'pushing the image' publish
    umount $charts
    equal "draft after a failure of the registry" "$(release draft)" true
    interrupt fail PATCH 'injected failure'
    build 1.0.0 # The registry now has the image and the chart of an earlier build.
    quietly publish
    check_published
    equal prerelease "$(release prerelease)" false
}

test_only_the_highest_version_is_latest() {
    for pair in 1.9.0:1.9.0 1.10.0:1.10.0 2.0.0-rc.1:1.10.0 1.0.1:1.10.0 1.9.1:1.10.0 1.10.1:1.10.1; do
        build "${pair%:*}"
        quietly publish
        equal "the latest release after $version" "$(latest)" "v${pair#*:}"
    done
}

test_published_version_is_never_changed() {
    changes_nothing quietly publish
    build 1.0.0
    rejects 'already published, with other files'
    echo 'GET .*/releases\?' >fail
    rejects 'injected failure'
    rm fail
    quietly gh release delete v1.0.0 --yes
    rejects "$image:1.0.0 is already published"
}

test_long_notes_are_shortened() {
    build 3.0.0 "$(seq --format '- Change %g, with a [link](README.md).' 3000)"
    quietly publish
    [[ $(release body) = *$'README.md).\n\nThe [changelog]('*'remaining changes.' ]] || fail "the notes do not end with a link to the rest"
}

for key in key other-key; do ssh-keygen -q -t ed25519 -N '' -f $key; done
mkdir registry
start_servers
if [ $# -gt 0 ]; then
    adopt "$1"
    interrupt fail PATCH 'injected failure'
    publish
    check_published
    changes_nothing quietly publish
    release body
    exit
fi
for test in test_bad_files_are_rejected test_candidate_is_a_prerelease_with_its_changes test_rerun_completes_a_failed_run \
    test_only_the_highest_version_is_latest test_published_version_is_never_changed test_long_notes_are_shortened; do
    echo "$test"
    $test
done
