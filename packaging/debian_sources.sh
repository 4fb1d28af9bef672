#!/usr/bin/env bash
# debian_sources.sh BILL ARCHIVE: downloads the Debian source packages that a bill of materials (sbom.py) names, into a .tar.gz.
#
# The GPL and LGPL require the source of the exact versions that a release bundles, and Debian's mirrors drop a version when it is
# replaced. This uses the system's Debian mirrors, and changes none of apt's state.
set -euo pipefail
# shellcheck source=libraries.sh
. "$(dirname "$0")/libraries.sh"
bill=$1 archive=$(realpath -m "$2") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
directory=$work/$(basename "$archive" .tar.gz)

private_apt() {
    apt-get -qq -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=- -o Dir::State::Lists="$work/lists" \
        -o Dir::Cache="$work/cache" -o APT::Sandbox::User="$(id -un)" "$@"
}

packages=$(jq --raw-output '[.components[].properties[]? | select(.name == "flotilla:source").value] | unique[]' "$bill")
mkdir -p "$directory" "$work"/{lists,cache}
# shellcheck disable=SC2016
apt-get indextargets --format 'deb-src $(REPO_URI) $(RELEASE) main' 'Origin: Debian' | sort -u >"$work/sources.list"
[ -s "$work/sources.list" ] || die "apt knows no Debian mirror; run \`apt-get update\`, on Debian"
echo "downloading $(wc -l <<<"$packages") source packages" >&2
private_apt update --error-on=any
# shellcheck disable=SC2086
(cd "$directory" && private_apt source --download-only --only-source $packages >/dev/null) ||
    die "cannot download the sources; if the mirror no longer has an installed version, run \`apt-get upgrade\` and build again"
pack "$directory" "$archive"
