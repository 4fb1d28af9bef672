#!/usr/bin/env bash
# dist.sh BUILD_DIR OUTPUT_DIR: packs the built programs into an archive that needs only a Linux kernel, and prints the
# archive's path. It runs on Debian and derived systems, because it finds the libraries' licenses through dpkg.
#
#   bin/        launchers (launcher.c)        lib/        the loader and all shared libraries
#   libexec/    flotilla and flotillad        licenses/   the license and source package of each library
#   share/      man pages, alert rules and the Grafana dashboard
set -euo pipefail
build=$(realpath "$1") output=$(realpath -m "$2") source=$(realpath "$(dirname "$0")/..")
programs=(flotilla flotillad)
. "$source/packaging/libraries.sh"
"$source/packaging/no_sabotage.sh" "$build"/flotilla{,d}

add_license() {
    local package=$1
    cp "/usr/share/doc/${package%:*}/copyright" "$tree/licenses/${package%:*}"
    dpkg-query --show --showformat '${Package}: source package ${source:Package} ${source:Version}\n' "$package"
}

add_programs() {
    local program loader
    for program in "${programs[@]}"; do
        install "$build/launcher" "$tree/bin/$program"
        install "$build/$program" "$tree/libexec/$program"
        loader=$(readelf --program-headers "$build/$program" | sed -n 's/.*interpreter: \(.*\)]/\1/p')
        ln -s "../$(basename "$loader")" "$tree/lib/loader/$program"
    done
}

add_libraries() {
    local libraries library packages package license
    libraries=$(libraries_of "$tree"/libexec/*)
    for library in $libraries; do install "$(packaged_file "$library")" "$tree/lib/${library##*/}"; done
    packages=$(packages_of $libraries)
    for package in $packages $(embedded_packages); do add_license "$package"; done
    license=$(libraft_license "$build")
    cp "$license" "$tree/licenses/libraft"
}

name=flotilla-$(cached "$build" FLOTILLA_VERSION)-linux-$(uname -m)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
tree=$work/$name
umask 022
mkdir -p "$tree"/{bin,libexec,lib/loader,licenses} "$output"

add_programs
add_libraries | sort -u >"$tree/licenses/SOURCES"
cp -RL /usr/share/common-licenses "$tree/licenses/" # the libraries' license files refer to these texts
cp "$source"/{LICENSE,NOTICE} "$tree"
install -D -m 644 -t "$tree/share/man/man1" "$source/docs/man/flotilla.1"
install -D -m 644 -t "$tree/share/man/man8" "$source/docs/man/flotillad.8"
install -D -m 644 -t "$tree/share/flotilla" "$source"/docs/{alerts.yml,dashboard.json}
pack "$tree" "$output/$name.tar.gz"
echo "$output/$name.tar.gz"
