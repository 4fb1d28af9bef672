#!/usr/bin/env bash
# Checks that the console cannot interpret data as HTML or as a template, loads nothing from another host,
# and keeps its rules for colors and tables.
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
forbid '\.(topic|exchange|queue|group|legend|string|literal|edge)\b[^{}\n]*\{[^}]*--(good|warn|amber|bad)\b|COLORS = [^\n]*(good|warn|amber|bad)' \
    "use a color of health for a kind of object or a series of a chart"
forbid '<td class="number">\$\{(fmt\.)?(count|bytes|duration|ago|rate|byteRate|percent)\(' "format a number that a table then sorts as text; use numberCell"
exit $((failures > 0))
