#!/usr/bin/env bash
# test_guides.sh BUILD_DIR: runs the commands and programs of the queue guides. The guides use different names, so they run
# concurrently on the one cluster that their introduction starts.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
run_markdown=$root/tests/cluster/support/run_markdown.sh
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/queues" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"
export FLOTILLA_ELECTION_TIMEOUT=3s # A busy machine must cause no election.

"$run_markdown" <"$root/docs/queues/README.md" >/dev/null
eval "$(flotilla local env --dir queues)"

declare -A pids
for guide in "$root"/docs/queues/*.md "$root"/docs/how-to/{groups,schemas}.md; do
    name=$(basename "$guide")
    [ "$name" != README.md ] || continue
    timeout 600 "$run_markdown" <"$guide" >"$name.out" 2>&1 &
    pids[$name]=$!
done
status=0
for name in "${!pids[@]}"; do
    wait "${pids[$name]}" || { cat "$name.out"; echo "FAILED: $name"; status=1; }
done
grep -h '^skipped' ./*.out || true
[ $status = 0 ] && echo "the guides work"
