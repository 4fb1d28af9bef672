#!/usr/bin/env bash
# Checks that the man pages in the tree match the programs' output and that groff formats them without warnings.
#
#     tests/style/test_man.sh BUILD_DIR [--write]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
build=$1
failures=0

check() {
    local page=$1 fresh
    shift
    fresh=$(mktemp)
    "$@" >"$fresh"
    [ "${write:-}" = yes ] && cp "$fresh" "$page"
    if ! cmp -s "$fresh" "$page"; then
        echo "$page differs from the output of \`$*\`; run tests/style/test_man.sh BUILD_DIR --write" >&2
        failures=$((failures + 1))
    fi
    if command -v groff >/dev/null; then
        local warnings
        warnings=$(groff -man -Tutf8 -ww "$fresh" 2>&1 >/dev/null)
        [ -z "$warnings" ] || { echo "$page: $warnings" >&2; failures=$((failures + 1)); }
    fi
    rm -f "$fresh"
}

[ "${2:-}" = --write ] && write=yes
check docs/man/flotilla.1 "$build/flotilla" man
check docs/man/flotillad.8 "$build/flotillad" --man
exit $((failures > 0))
