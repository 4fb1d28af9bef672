#!/usr/bin/env bash
# no_sabotage.sh PROGRAM...: fails if a program contains the simulator's deliberate bugs (node/env/sabotage.h). Everything that
# installs or packs a program runs this first. The tests of the packages use a development build, and so set the variable below.
set -euo pipefail
die() { echo "$*" >&2; exit 1; }

[ -z "${PACKAGE_FOR_TESTS:-}" ] || exit 0
for program; do
    symbols=$(nm "$program")
    [ -n "$symbols" ] || die "$program cannot be checked for sabotage, because it has no symbols; link it without -s"
    ! grep -qw env_sabotaged <<<"$symbols" ||
        die "$program is not for shipping, because it contains the simulator's deliberate bugs; use a production build (docker/README.md)"
done
