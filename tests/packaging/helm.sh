#!/usr/bin/env bash
# Prints the path of Helm. If it is not installed, micromamba installs it into build/helm. Exits with 77 (skipped) if that fails.
set -euo pipefail
. "$(dirname "$0")/common.sh"
prefix=$source/build/helm

command -v helm && exit
if [ ! -x "$prefix/bin/helm" ]; then
    command -v micromamba >/dev/null || skip "neither helm nor micromamba is installed"
    timeout 120 micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge kubernetes-helm >&2 ||
        skip "micromamba cannot install helm"
fi
echo "$prefix/bin/helm"
