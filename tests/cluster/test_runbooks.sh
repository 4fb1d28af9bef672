#!/usr/bin/env bash
# test_runbooks.sh BUILD_DIR: runs the commands of docs/operations.md.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/rehearsal" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"

sed "s/flotilla local start/& ${PORT_BASE:+--port-base $PORT_BASE}/" "$root/docs/operations.md" |
    "$root/tests/cluster/support/run_markdown.sh"
echo "the runbooks work"
