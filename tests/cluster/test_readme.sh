#!/usr/bin/env bash
# test_readme.sh BUILD_DIR: runs the commands of the README's quick starts, of docs/tutorial.md, and
# of the introduction of docs/reference/kafka.md.
set -euo pipefail
export PATH=$1:$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
directory=$(mktemp -d)
trap 'for d in demo tutorial .flotilla; do flotilla local destroy --dir "$directory/$d" >/dev/null 2>&1 || true; done
      rm -rf "$directory"' EXIT
cd "$directory"

fail() { cat out >&2; echo "FAILED: $1" >&2; exit 1; }

# Runs the commands of the Markdown on standard input, and writes their output to the file `out`.
run_commands() { "$root/tests/cluster/support/run_markdown.sh" >out 2>&1 || fail "a command of $1 failed"; }

awk '/^## /{ on = /^## First / } on' "$root/README.md" >readme
# Before the cluster is destroyed, print the partition of every record that has a key.
sed "/flotilla local destroy/i\\    flotilla consume order.created --exit-at-end --format 'partition %p %k\\\\n'" readme |
    run_commands "the README"
[ "$(awk '/^partition . customer/ { print $2 }' out | sort -u | wc -l)" -eq 6 ] ||
    fail "the README's records are not spread over all six partitions"
[ ! -e demo ] || fail "the README did not destroy its cluster"

if command -v kcat >/dev/null; then
    run_commands "the tutorial" <"$root/docs/tutorial.md"
else
    grep -v '^    kcat' "$root/docs/tutorial.md" | run_commands "the tutorial"
fi
[ "$(grep -cxE 'book|lamp|chair|pen|desk' out)" -eq 5 ] || fail "the tutorial's group did not read each record once"
grep -qx 6 out || fail "the tutorial did not read six records after the failover"
[ ! -e tutorial ] || fail "the tutorial did not destroy its cluster"

if command -v kcat >/dev/null; then
    awk '/^## /{ exit } 1' "$root/docs/reference/kafka.md" | run_commands "the Kafka page"
    grep -q '3 brokers' out || fail "kcat did not list three brokers"
fi
echo "the documented commands work"
