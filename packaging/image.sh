#!/usr/bin/env bash
# image.sh BUILD_DIR NAME [ARCHIVE]: builds the container image from the built programs, without a registry. If ARCHIVE is
# given, it also saves the image there. It uses the program in CONTAINER_ENGINE, or else Podman or Docker.
set -euo pipefail
source=$(realpath "$(dirname "$0")/..")
engine=${CONTAINER_ENGINE:-$(type -P podman || type -P docker)} || { echo "image.sh: install Podman or Docker" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

"$source/docker/root.sh" "$1" "$work/image"
sed -n '/^FROM scratch/,$ { s/ --from=build//; p }' "$source/docker/Dockerfile" >"$work/Dockerfile"
options=()
[[ -z ${SOURCE_DATE_EPOCH:-} || $engine != *podman ]] || options=(--timestamp "$SOURCE_DATE_EPOCH")
# Podman's default format has no health check.
BUILDAH_FORMAT=docker "$engine" build --quiet "${options[@]}" --tag "$2" "$work" >/dev/null
[ $# -lt 3 ] || "$engine" save "$2" >"$3" # Podman 4.3 could not load it if it were compressed.
