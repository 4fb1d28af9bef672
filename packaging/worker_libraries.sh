#!/usr/bin/env bash
# worker_libraries.sh [OUTPUT_DIR]: builds the packages of client/python and client/typescript: a wheel, an sdist and an npm archive.
# It first downloads the build tools into FLOTILLA_LIBRARY_TOOLS (default: build/library-tools), unless they are there already.
# Without OUTPUT_DIR, it does only that.
set -euo pipefail
source=$(realpath "$(dirname "$0")/..")
tools=${FLOTILLA_LIBRARY_TOOLS:-$source/build/library-tools}
flit=flit_core==4.2.0

manifest() { node --print "const manifest = require(process.argv[1]); $1" "$source/client/typescript/package.json"; }

# This runs on the host that has the release key, so each tool has an exact version and runs no installation script.
install_tools() {
    local packages
    packages=$(manifest 'Object.entries(manifest.devDependencies).map((entry) => entry.join("@")).join(" ")')
    [ "$(cat "$tools/installed" 2>/dev/null)" != "$flit $packages" ] || return 0
    python3 -m venv "$tools/venv"
    "$tools/venv/bin/pip" install --quiet --disable-pip-version-check --only-binary :all: $flit
    # shellcheck disable=SC2086
    npm install --loglevel error --no-audit --no-fund --ignore-scripts --prefix "$tools" $packages >&2
    echo "$flit $packages" >"$tools/installed"
}

# enter_copy LANGUAGE: changes to a copy of a library, without the files of earlier builds.
enter_copy() {
    mkdir "$work/$1"
    (cd "$source/client/$1" && git ls-files -z --cached --others --exclude-standard |
        tar --null --files-from - --ignore-failed-read --mode=a=rX,u+w -c) | tar -C "$work/$1" -x
    install --mode 644 "$source/LICENSE" "$source/NOTICE" "$work/$1"
    cd "$work/$1"
}

mkdir -p "$tools"
{ flock 9 && install_tools; } 9>"$tools/lock"
[ $# -gt 0 ] || exit 0
output=$(realpath -m "$1") work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
umask 022
mkdir -p "$output"

enter_copy python
"$tools/venv/bin/python" -c 'import sys; from flit_core import buildapi as b; b.build_wheel(sys.argv[1]); b.build_sdist(sys.argv[1])' "$output"

enter_copy typescript
ln -s "$tools/node_modules" .
npm pack --loglevel error --offline >"$work/log" || { cat "$work/log" >&2; exit 1; }
mv flotilla-*.tgz "$output/flotilla-$(manifest manifest.version)-npm.tgz" # npm's own name is that of the Helm chart.
