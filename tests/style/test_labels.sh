#!/usr/bin/env bash
# Checks that no program knows the name of a label, so that none can have an effect (decision 41).
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

found=$(grep -RnE "[\"']label\.[a-z]|LABEL_PREFIX +(\"[a-z]|[A-Z])" --include='*.[ch]' --include='*.js' node proto client |
    grep -v '^proto/label.h:' || true)
[ -z "$found" ] || { printf 'use a setting, a rule or an attribute instead of a label:\n%s\n' "$found" >&2; exit 1; }
