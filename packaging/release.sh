#!/usr/bin/env bash
# release.sh BUILD_DIR OUTPUT_DIR KEY [IMAGE]: makes all files of a release from one set of built programs, and publishes nothing.
# KEY signs the checksums (sign.sh). IMAGE is the name of the image, which the chart then refers to. With DEBIAN_SOURCES=1, it
# also downloads the source of the bundled packages (debian_sources.sh).
set -euo pipefail
build=$(realpath "$1") output=$(realpath -m "$2") key=$3 source=$(realpath "$(dirname "$0")/..")
. "$source/packaging/libraries.sh"
version=$(cached "$build" FLOTILLA_VERSION)
name=flotilla-$version
image=${4:-localhost/flotilla:$version} # No engine looks for this name in a public registry.

# The programs were built from the working tree, so this takes its files instead of a commit's.
add_source() {
    mkdir "$work/$name"
    (cd "$source" && comm -z -23 <(git ls-files -z --cached --others --exclude-standard | sort -z) <(git ls-files -z --deleted | sort -z) |
        xargs -0 cp -P --parents --preserve=mode -t "$work/$name")
    pack "$work/$name" "$files/$name-source.tar.gz"
}

add_debian_packages() {
    local package
    cpack -G DEB --config "$build/CPackConfig.cmake" -B "$work/deb" >"$work/log" 2>&1 || die "cpack failed: $(tail -n 5 "$work/log")"
    # Download sites replace a ~ in a file's name, which would then differ from the name in SHA256SUMS.
    for package in "$work"/deb/*.deb; do mv "$package" "$files/$(basename "$package" | tr '~' -)"; done
}

add_chart() {
    cp -R "$source/docker/chart" "$work/flotilla"
    sed -i "s|^image: .*|image: $image|" "$work/flotilla/values.yaml"
    pack "$work/flotilla" "$files/$name.tgz"
}

# The image contains every dependency of the other files, and some tools.
add_bill_of_materials() {
    local root=$work/image/root linked tool status package use
    "$source/docker/root.sh" "$build" "$work/image"
    # shellcheck disable=SC2046
    linked=$(packages_of $(libraries_of "$build"/flotilla{,d}) | cut -d: -f1)
    {
        # shellcheck disable=SC2046
        printf '%s\tbuild\n' libc6-dev linux-libc-dev $(cat "$source/packaging/build-packages.txt")
        for tool in CMAKE_C_COMPILER CMAKE_CXX_COMPILER CMAKE_LINKER CMAKE_COMMAND; do # These need not be Debian's.
            printf '%s\ttool\n' "$("$(cached "$build" $tool)" --version | sed -n 1p)"
        done
        for status in "$root"/var/lib/dpkg/status.d/*; do
            package=${status##*/} use="image only"
            ! grep -qxF "$package" <<<"$linked" || use="linked dynamically"
            ! grep -qxF "$package" <(embedded_packages) || use="compiled in"
            [ "$package" != libc6 ] || use="linked dynamically, and statically in the archive's launchers"
            printf '%s\t%s\n' "$package" "$use"
        done
    } | "$source/packaging/sbom.py" "$version" >"$files/$name-$(uname -m).cdx.json"
    (cd "$root/usr/share" && tail -n +1 doc/flotilla/* doc/*/copyright $(find common-licenses -type f | sort)) >"$files/LICENSES.txt"
}

[ ! -e "$output" ] || die "$output exists; remove it, so that it cannot mix two builds"
[[ $image =~ ^[A-Za-z0-9._/:-]+$ ]] || die "\"$image\" is not the name of an image"
git -C "$source" ls-files --error-unmatch run >/dev/null 2>&1 || die "a release is made from a Git checkout"
[ "$(cached "$build" FLOTILLA_JAVASCRIPT_DIR)" = /usr/share/javascript ] ||
    die "the bill of materials can describe only Debian's JavaScript libraries; build without FLOTILLA_JAVASCRIPT_DIR"
"$source/tests/style/test_version.sh" "$version"
[ -z "$(git -C "$source" status --porcelain)" ] || echo "release.sh: the release includes changes that are not committed" >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files
umask 022
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$source" log -1 --no-show-signature --format=%ct)}
export SOURCE_DATE_EPOCH
mkdir -p "$files" "$(dirname "$output")"

"$source/packaging/image.sh" "$build" "$image" "$files/$name-image-$(uname -m).tar"
"$source/packaging/dist.sh" "$build" "$files" >/dev/null
add_source
add_debian_packages
add_chart
"$source/packaging/worker_libraries.sh" "$files"
add_bill_of_materials
[ -z "${DEBIAN_SOURCES:-}" ] || "$source/packaging/debian_sources.sh" "$files"/*.cdx.json "$files/$name-debian-sources.tar.gz"
(cd "$files" && sha256sum -- * >"$work/SHA256SUMS" && mv "$work/SHA256SUMS" .)
"$source/packaging/sign.sh" "$key" <"$files/SHA256SUMS" >"$files/SHA256SUMS.sig"
mv "$files" "$output"
ls -d "$output"/*
