#!/usr/bin/env bash
# Checks tests/previous-release.txt, which otherwise only a long test reads. The history is checked only in a complete clone.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
file=tests/previous-release.txt

fail() {
    echo "$file: $1" >&2
    exit 1
}

[[ $(grep -v '^#' $file) =~ ^([0-9]+\.[0-9]+\.[0-9]+(-rc\.[0-9]+)?)\ ([0-9a-f]{40})$ ]] ||
    fail "it must have one line with a version and a full commit hash"
version=${BASH_REMATCH[1]} commit=${BASH_REMATCH[3]}
[ -f "tests/golden/data/$version.tar.xz" ] || fail "$version has no golden set: see tests/golden/README.md"

[ -e .git ] && [ "$(git rev-parse --is-shallow-repository)" = false ] || exit 0
git merge-base --is-ancestor "$commit" HEAD || fail "$commit is no ancestor of HEAD, so a fresh clone may lack it"
git grep -qF "set(FLOTILLA_VERSION $version " "$commit" -- CMakeLists.txt || fail "$commit does not have the version $version"
