#!/usr/bin/env bash
# Prints the Debian mirror that this system's apt uses. Fails if there is none, as on Ubuntu.
set -euo pipefail

command -v apt-get >/dev/null
# shellcheck disable=SC2016
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
# apt knows the origin of a source only after `apt-get update`. Before that, the name of the release identifies it.
if [ -z "$mirror" ] && . /etc/os-release && [ "$ID" = debian ]; then
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: ${VERSION_CODENAME:-sid}" \
        'Component: main' | sed -n 1p)
fi
[ -n "$mirror" ]
echo "${mirror%/}"
