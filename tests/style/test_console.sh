#!/usr/bin/env bash
# Checks that the console cannot interpret data as HTML or as a template, and loads nothing from another host.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../client/console"

failures=0
forbid() {
    if grep -rlzP --include='*.js' --include='*.html' --include='*.css' "$1" .; then
        echo "these files $2" >&2
        failures=$((failures + 1))
    fi
}
forbid 'DOMParser|createContextualFragment|(inner|outer|insertAdjacent)HTML|document\.write|srcdoc|marked\.parse' "interpret text as HTML"
forbid '\beval\(|new Function' "run text as code"
forbid '(?<!function )\bhtml\(' "have a template that is not a constant"
forbid 'https?://(?!www\.w3\.org/2000/svg)' "refer to another host"
forbid '\}#[a-z]|manualLink\(`' "compose a link to the manual, which test_links.py then cannot check"
exit $((failures > 0))
