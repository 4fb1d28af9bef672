#!/usr/bin/env bash
# Runs the commands of the README and the first commands of docs/reference/kafka.md exactly as written.
set -euo pipefail
export PATH=$1:$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
directory=$(mktemp -d)
trap 'for d in fleet .flotilla; do flotilla local destroy --dir "$directory/$d" >/dev/null 2>&1 || true; done
      rm -rf "$directory"' EXIT

# Extract the indented commands of the README, except the build, and redirect them to a temporary directory.
awk '/^## /{ on = /^## First (cluster|failover)$/ } on && /^    / && !/\.\/run/' "$root/README.md" |
    sed "s|/tmp/fleet|$directory/fleet|g" >"$directory/commands"
[ "$(wc -l <"$directory/commands")" -ge 10 ] || { echo "FAILED: the README's commands were not found" >&2; exit 1; }
bash -euo pipefail "$directory/commands" >"$directory/out" 2>&1 || { cat "$directory/out" >&2; exit 1; }
# The commands must read back all 1000 lines and remove the cluster.
grep -qx 1000 "$directory/out" || { cat "$directory/out" >&2; exit 1; }
[ ! -e "$directory/fleet" ]

if command -v kcat >/dev/null; then
    cd "$directory"
    awk '/^## /{ exit } /^    /' "$root/docs/reference/kafka.md" >commands
    bash -euo pipefail commands >out 2>&1 && grep -q '3 brokers' out || { cat out >&2; exit 1; }
fi
echo "the README's commands work"
