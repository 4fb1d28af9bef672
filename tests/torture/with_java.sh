#!/usr/bin/env bash
# Runs torture_pauses and the torture test with the Java clients included. Maven fetches them first, because the tests'
# network namespace has no external route. Exits with 77 if the client cannot be installed.
#
#     with_java.sh BUILD_DIRECTORY [--open] [--cores N] MINUTES [SEED]
set -euo pipefail
build=$(realpath "$1")
drivers=$(dirname "$(realpath "${BASH_SOURCE[0]}")")/drivers
classes=$build/torture-java

skip() {
    echo "cannot install the Java client: $1. To run without it: $build/torture [--open] [--cores N] MINUTES [SEED]" >&2
    exit 77
}

command -v javac >/dev/null || skip "javac is missing (package default-jdk-headless)"
if ! cmp -s "$drivers/pom.xml" "$classes/pom.xml"; then
    command -v mvn >/dev/null || skip "mvn is missing (package maven)"
    rm -rf "$classes"
    mvn -q -B -f "$drivers/pom.xml" dependency:copy-dependencies -DoutputDirectory="$classes" >&2 || skip "Maven failed"
    cp "$drivers/pom.xml" "$classes"
fi
for class in Driver AmqpDriver; do
    if [ "$drivers/$class.java" -nt "$classes/$class.class" ]; then
        javac -cp "$classes/*" -d "$classes" "$drivers/$class.java"
    fi
done
[ "${2:-}" = --open ] && mode=(--open) || mode=()
"$build/torture_pauses" --java "$classes:$classes/*" "${mode[@]}"
exec "$build/torture" --java "$classes:$classes/*" "${@:2}"
