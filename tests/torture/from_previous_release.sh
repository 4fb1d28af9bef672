#!/usr/bin/env bash
# from_previous_release.sh ROLLING_UPGRADE: builds the release that tests/previous-release.txt names, and tests the upgrade from it.
set -euo pipefail
tests=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")
read -r version commit < <(grep -v '^#' "$tests/previous-release.txt")
programs=$("$tests/runner/build_commit.sh" "$commit")
exec "$tests/torture/with_java.sh" "$1" --from "$programs" "$version"
