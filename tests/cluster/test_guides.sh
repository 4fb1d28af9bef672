#!/usr/bin/env bash
# test_guides.sh BUILD_DIR: runs the commands and programs of the guides for developers. The guides use different names, so they run
# concurrently on the one cluster that docs/queues/README.md starts.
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

# The programs to which the guides link.
cat >examples.md <<'EOF'
    example_guarantees "$FLOTILLA_BOOTSTRAP"                     # prints: sent 2, stored 1 delivery 1 delivery 2
    example_request_reply "$FLOTILLA_BOOTSTRAP"                  # prints: reply: 8 bytes
    flotilla topic create user.registered
    example_fan_out "$FLOTILLA_BOOTSTRAP"                        # prints: analytics received ada
    python3 client/examples/pika/fan_out.py                      # prints: rewards received grace
    example_routing "$FLOTILLA_BOOTSTRAP"                        # prints: pager received disk failed
    python3 client/examples/pika/routing.py                      # prints: metal.copper 9400
    example_work_queue "$FLOTILLA_BOOTSTRAP"                     # prints: 100 jobs done
    python3 client/examples/pika/work_queue.py                   # prints: printed invoice 3
    example_retry "$FLOTILLA_BOOTSTRAP"                          # prints: flotilla-dead-error: 503 Service Unavailable
    python3 client/examples/pika/retry.py                        # prints: dead letter: delivery_limit
    example_delay "$FLOTILLA_BOOTSTRAP"                          # prints: first second third
    python3 client/examples/pika/delay.py                        # prints: first second
    example_levelling "$FLOTILLA_BOOTSTRAP"                      # prints: sent 400 orders
EOF

declare -A pids
for guide in "$root"/docs/queues/*.md "$root"/docs/how-to/{groups,share-groups,schemas}.md examples.md; do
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
