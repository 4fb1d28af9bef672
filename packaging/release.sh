#!/usr/bin/env bash
# release.sh BUILD_DIR OUTPUT_DIR [IMAGE]: makes all files of a release from one set of built programs, and publishes nothing.
# IMAGE is the name of the image, which the chart then refers to.
set -euo pipefail
build=$(realpath "$1") output=$(realpath -m "$2") source=$(realpath "$(dirname "$0")/..")
. "$source/packaging/libraries.sh"
version=$(cached "$build" FLOTILLA_VERSION)
name=flotilla-$version
image=${3:-localhost/flotilla:$version} # No engine looks for this name in a public registry.

# pack DIRECTORY ARCHIVE
pack() { tar -C "$(dirname "$1")" --owner=0 --group=0 --sort=name -czf "$2" "$(basename "$1")"; }

# The programs were built from the working tree, so this takes its files instead of a commit's.
add_source() {
    mkdir "$work/$name"
    (cd "$source" && comm -z -23 <(git ls-files -z --cached --others --exclude-standard | sort -z) <(git ls-files -z --deleted | sort -z) |
        xargs -0 cp -P --parents --preserve=mode,timestamps -t "$work/$name")
    pack "$work/$name" "$files/$name-source.tar.gz"
}

add_debian_packages() {
    cpack -G DEB --config "$build/CPackConfig.cmake" -B "$work/deb" >"$work/log" 2>&1 || die "cpack failed: $(tail -n 5 "$work/log")"
    mv "$work"/deb/*.deb "$files"
}

add_chart() {
    cp -R "$source/docker/chart" "$work/flotilla"
    sed -i "s|^image: .*|image: $image|" "$work/flotilla/values.yaml"
    pack "$work/flotilla" "$files/$name.tgz"
}

# The image contains every dependency of the other files, and some tools.
add_dependencies() {
    local root=$work/image/root linked status package use
    "$source/docker/root.sh" "$build" "$work/image"
    # shellcheck disable=SC2046
    linked=$(packages_of $(libraries_of "$build"/flotilla{,d}) | cut -d: -f1)
    {
        printf 'libraft\t0.15.0\traft\tlinked statically\n'
        for status in "$root"/var/lib/dpkg/status.d/*; do
            package=${status##*/} use="image only"
            ! grep -qxF "$package" <<<"$linked" || use="linked dynamically"
            ! grep -qxF "$package" <(embedded_packages) || use="compiled in"
            [ "$package" != libc6 ] || use="linked dynamically, and statically in the archive's launchers"
            dpkg-query --show --showformat '${Package}\t${Version}\t${source:Package}\t'"$use"'\n' "$package"
        done
    } | sort -u | awk -F'\t' -v OFS='\t' 'BEGIN { print "package", "version", "source package", "use", "license" }
        NR == FNR { license[$1] = $2; next }
        { print $0, ($3 in license ? license[$3] : "see LICENSES.txt") }' "$source/packaging/licenses.tsv" - >"$files/DEPENDENCIES.tsv"
    (cd "$root/usr/share" && tail -n +1 doc/flotilla/* doc/*/copyright $(find common-licenses -type f | sort)) >"$files/LICENSES.txt"
}

[ ! -e "$output" ] || die "$output exists; remove it, so that it cannot mix two builds"
[[ $image =~ ^[A-Za-z0-9._/:-]+$ ]] || die "\"$image\" is not the name of an image"
git -C "$source" ls-files --error-unmatch run >/dev/null 2>&1 || die "a release is made from a Git checkout"
[ "$(grep -cE "^(version|appVersion): $version$" "$source/docker/chart/Chart.yaml")" = 2 ] ||
    die "docker/chart/Chart.yaml must have the version $version of CMakeLists.txt"
[ -z "$(git -C "$source" status --porcelain)" ] || echo "release.sh: the release includes changes that are not committed" >&2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
files=$work/files
umask 022
mkdir -p "$files" "$(dirname "$output")"

"$source/packaging/image.sh" "$build" "$image" "$files/$name-image-$(uname -m).tar"
"$source/packaging/dist.sh" "$build" "$files" >/dev/null
add_source
add_debian_packages
add_chart
add_dependencies
(cd "$files" && sha256sum -- * >"$work/SHA256SUMS" && mv "$work/SHA256SUMS" .)
mv "$files" "$output"
ls -d "$output"/*
