#!/usr/bin/env bash
# The README's first cluster and first failover, and the first steps of docs/reference/kafka.md, as they stand there.
set -euo pipefail
export PATH=$1:$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
directory=$(mktemp -d)
trap 'for d in fleet .flotilla; do flotilla local destroy --dir "$directory/$d" >/dev/null 2>&1 || true; done
      rm -rf "$directory"' EXIT

# The indented lines of both sections, but for the build, in a directory of this run's own.
awk '/^## /{ on = /^## First (cluster|failover)$/ } on && /^    / && !/\.\/run/' "$root/README.md" |
    sed "s|/tmp/fleet|$directory/fleet|g" >"$directory/commands"
[ "$(wc -l <"$directory/commands")" -ge 10 ] || { echo "FAILED: the README has lost its commands" >&2; exit 1; }
bash -euo pipefail "$directory/commands" >"$directory/out" 2>&1 || { cat "$directory/out" >&2; exit 1; }
# What the reader is to see: as many lines read back, and a cluster that is gone.
grep -qx 1000 "$directory/out" || { cat "$directory/out" >&2; exit 1; }
[ ! -e "$directory/fleet" ]

if command -v kcat >/dev/null; then
    cd "$directory"
    awk '/^## /{ exit } /^    /' "$root/docs/reference/kafka.md" >commands
    bash -euo pipefail commands >out 2>&1 && grep -q '3 brokers' out || { cat out >&2; exit 1; }
fi
echo "the README holds"
