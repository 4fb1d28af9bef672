#!/usr/bin/env bash
# with_java.sh PROGRAM [ARGUMENT...]: runs a test of this directory with the Java clients included. Maven fetches them first, because
# the test's network namespace may have no external route. Exits with 77 if they cannot be installed.
set -euo pipefail
program=$(realpath "$1")
drivers=$(dirname "$(realpath "${BASH_SOURCE[0]}")")/drivers
classes=$(realpath "$(dirname "$program")/torture-java")

skip() {
    echo "cannot install the Java client: $1. To test without it, run $program directly" >&2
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
exec "$program" --java "$classes:$classes/*" "${@:2}"
