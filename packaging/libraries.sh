# Functions that find the libraries of programs, and their Debian packages, for the archive and the image.

export LC_ALL=C # The order of files and lines must not depend on the locale.

die() { echo "${0##*/}: $*" >&2; exit 1; }

command -v dpkg-query >/dev/null || die "licenses are found through dpkg, so this needs Debian or a derived system"

# libraries_of PROGRAM...: prints the paths of the loader and of all shared libraries. It prefers the distribution's.
libraries_of() {
    local found
    found=$(LD_LIBRARY_PATH=/lib/$(uname -m)-linux-gnu ldd "$@")
    [[ $found != *"not found"* ]] || die "a library is missing: $(grep 'not found' <<<"$found")"
    sed -n 's|^\t\(.* => \)\?\(/.*\) (0x.*|\2|p' <<<"$found" | sort -u
}

# packaged_file PATH: resolves links. Another compiler may have redirected the link of the C++ runtime. The programs then contain
# their own runtime, and only Debian's libraries need the shared one.
packaged_file() {
    if [[ $1 = */libstdc++.so.6 ]]; then dpkg-query --listfiles libstdc++6 | grep -E '/libstdc\+\+\.so\.6\.[0-9.]+$'; else realpath "$1"; fi
}

# packages_of FILE...: prints the packages that installed the files. dpkg may know a file with or without the /usr prefix.
packages_of() {
    local path paths owners
    mapfile -t paths < <(for path in "$@"; do packaged_file "$path"; done)
    owners=$(dpkg-query --search "${paths[@]}" "${paths[@]#/usr}" 2>/dev/null | grep -v '^diversion' || true)
    for path in "${paths[@]}"; do
        grep -qF -e ": $path" -e ": ${path#/usr}" <<<"$owners" || die "$path belongs to no package, so its license is unknown"
    done
    sed 's/: .*//' <<<"$owners" | sort -u
}

# Prints the packages whose code is compiled into the programs, other than libraft.
embedded_packages() { grep -E '^(libjs-.*|uthash-dev)$' "$(dirname "${BASH_SOURCE[0]}")/build-packages.txt"; }

# pack DIRECTORY ARCHIVE: writes an archive that does not depend on the user or the umask, nor on the time if SOURCE_DATE_EPOCH is set.
pack() {
    tar -C "$(dirname "$1")" --owner=0 --group=0 --mode=u+w,go=rX,a-s --sort=name ${SOURCE_DATE_EPOCH:+"--mtime=@$SOURCE_DATE_EPOCH"} \
        -czf "$2" "$(basename "$1")"
}

# cached BUILD_DIR NAME: prints a variable of the build's configuration.
cached() { sed -n "s/^$2:[A-Z]*=//p" "$1/CMakeCache.txt"; }

# libraft_license BUILD_DIR: prints the path of the license.
libraft_license() { echo "$(cached "$1" FLOTILLA_LIBRAFT_SOURCE)/LICENSE"; }
