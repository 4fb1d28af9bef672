#!/usr/bin/env bash
# test_readme.sh BUILD_DIR: runs the commands of the README's example, of docs/tutorials/cluster.md, and
# of the introduction of docs/reference/kafka.md.
set -euo pipefail
export PATH=$1:$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
directory=$(mktemp -d)
dev=
trap '[ -z "$dev" ] || { kill $dev; wait $dev; } || true
      for d in tutorial .flotilla; do flotilla local destroy --dir "$directory/$d" >/dev/null 2>&1 || true; done
      rm -rf "$directory"' EXIT
cd "$directory"
touch out

fail() { cat out >&2; echo "FAILED: $1" >&2; exit 1; }

# Runs the commands of the Markdown on standard input, and writes their output to the file `out`.
run_commands() { "$root/tests/cluster/support/run_markdown.sh" >out 2>&1 || fail "a command of $1 failed"; }

# The README's first terminal. Other tests run beside this one, so the node cannot have the default ports.
awk '/^## How it compares$/{ exit } 1' "$root/README.md" >readme
grep -q '^    flotilla dev  *#' readme || fail "the README does not start with flotilla dev"
mkfifo addresses
flotilla dev --any-ports --json >addresses &
dev=$!
bootstrap=$(timeout 120 jq -rn 'input.native' <addresses)
grep -v '^    flotilla dev ' readme | FLOTILLA_BOOTSTRAP=$bootstrap run_commands "the README"
grep -q 'moved 1 dead letter' out || fail "the README's commands did not run"
kill $dev
wait $dev || fail "flotilla dev did not stop cleanly"
dev=

if command -v kcat >/dev/null; then
    run_commands "the tutorial" <"$root/docs/tutorials/cluster.md"
else
    grep -v '^    kcat' "$root/docs/tutorials/cluster.md" | run_commands "the tutorial"
fi
[ "$(grep -cxE 'book|lamp|chair|pen|desk' out)" -eq 5 ] || fail "the tutorial's group did not read each record once"
grep -qx 6 out || fail "the tutorial did not read six records after the failover"
[ ! -e tutorial ] || fail "the tutorial did not destroy its cluster"

if command -v kcat >/dev/null; then
    awk '/^## /{ exit } 1' "$root/docs/reference/kafka.md" | run_commands "the Kafka page"
    grep -q '3 brokers' out || fail "kcat did not list three brokers"
fi
echo "the documented commands work"
