#!/usr/bin/env bash
# Runs the queue benchmark with PerfTest, which Maven fetches once. Exits with 77 if it cannot be installed.
#
#     with_perftest.sh BUILD_DIRECTORY [OPTION...]
set -euo pipefail
build=$(realpath "$1")
pom=$(dirname "$(realpath "${BASH_SOURCE[0]}")")/pom.xml
jars=$build/perftest

skip() {
    echo "cannot install PerfTest: $1" >&2
    exit 77
}

command -v java >/dev/null || skip "java is missing (package default-jdk-headless)"
if ! cmp -s "$pom" "$jars/pom.xml"; then
    command -v mvn >/dev/null || skip "mvn is missing (package maven)"
    rm -rf "$jars"
    mvn -q -B -f "$pom" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$jars" >&2 || skip "Maven failed"
    cp "$pom" "$jars"
fi
CLASSPATH="$jars/*" exec "$build/bench_queues" "${@:2}"
