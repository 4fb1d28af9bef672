#!/usr/bin/env bash
# test_runbooks.sh BUILD_DIR: runs the commands of docs/how-to/rehearse.md.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/rehearsal" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"

"$root/tests/cluster/support/run_markdown.sh" <"$root/docs/how-to/rehearse.md"
echo "the runbooks work"
