#!/usr/bin/env bash
# The build steps of the image. The Dockerfile calls them, and tests/packaging/test_image.sh runs them without a container.
#
#   steps.sh run-packages            prints the Debian packages that the programs need at run time
#   steps.sh install SOURCE ROOT     builds SOURCE and installs it, with the scripts of the image, into ROOT
set -euo pipefail

run_packages="libuv1 libprotobuf-c1 libisal2 zlib1g liblz4-1 libzstd1 libsnappy1v5 libssl3 libmicrohttpd12 libjansson4
    libyaml-0-2 libsodium23 libgnutls30 libcjose0 libcurl4 libpcre2-8-0 libjq1 libprotobuf32 ca-certificates curl"

install_into() {
    local source root=$2 build
    source=$(realpath "$1")
    build=${FLOTILLA_BUILD_DIR:-$(mktemp -d)}
    [ -f "$build/build.ninja" ] || cmake -S "$source" -B "$build" -G Ninja -DFLOTILLA_PRODUCTION=ON >/dev/null
    ninja -C "$build" --quiet flotilla flotillad flotilla_shared flotilla_static
    DESTDIR=$(realpath -m "$root") cmake --install "$build" --prefix /usr/local >/dev/null
    install -D -m 755 "$source/docker/entrypoint.sh" "$root/usr/local/bin/flotilla-entrypoint"
    install -D -m 755 "$source/docker/healthcheck.sh" "$root/usr/local/bin/flotilla-healthcheck"
    install -D -m 755 "$source/docker/pod.sh" "$root/usr/local/bin/flotilla-pod"
}

case "${1:-}" in
run-packages) echo $run_packages ;;
install) install_into "$2" "$3" ;;
*)
    echo "usage: steps.sh run-packages | install SOURCE ROOT" >&2
    exit 2
    ;;
esac
