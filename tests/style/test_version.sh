#!/usr/bin/env bash
# test_version.sh VERSION: checks that the files that repeat the version of CMakeLists.txt agree with it. style/man compares the
# programs with their pages, and the packaging tests check the files that the build generates.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
version=$1 status=0

# check PREFIX FILE...: each file must have a version after the prefix, and each such version must be the current one.
check() {
    local file found
    for file in "${@:2}"; do
        found=$(grep -zoP "$1"'\K\d+\.\d+\.\d+(-rc\.\d+)?' "$file" | sort -zu | xargs -0) || true
        [ "$found" = "$version" ] || { echo "$file must have the version $version, but has: ${found:-none}" >&2; status=1; }
    done
}

check '\n(version|appVersion): ' docker/chart/Chart.yaml
check '\nversion = "' client/python/pyproject.toml
check '"version": "' client/typescript/package.json
check '"Flotilla ' docs/man/*
check 'Flotilla\sis\sat\sversion\s' README.md
check '(?s)\A# Changelog.*?\n## (?!Unreleased)' CHANGELOG.md
check 'flotilla[-:]' docker/README.md docs/how-to/kubernetes.md tests/packaging/{kubernetes_lab,test_kubernetes}.sh
exit $status
