#!/usr/bin/env bash
# test_guides.sh BUILD_DIR: runs the commands and programs of the guides for developers. The guides use different names, so they run
# concurrently on the one cluster that docs/how-to/queues.md starts.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
run_markdown=$root/tests/cluster/support/run_markdown.sh
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/queues" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"
export FLOTILLA_ELECTION_TIMEOUT=3s # A busy machine must cause no election.

"$run_markdown" <"$root/docs/how-to/queues.md" >/dev/null
eval "$(flotilla local env --dir queues)"

# The C programs to which the guides link. test_pika_examples.py runs those in Python.
cat >examples.md <<'EOF'
    example_guarantees "$FLOTILLA_BOOTSTRAP"                     # prints: sent 2, stored 1 delivery 1 delivery 2
    example_request_reply "$FLOTILLA_BOOTSTRAP"                  # prints: reply: 8 bytes
    flotilla topic create user.registered
    example_fan_out "$FLOTILLA_BOOTSTRAP"                        # prints: crm received ada newsletter received ada analytics received ada
    flotilla consume user.registered --from beginning --exit-at-end   # prints: ada
    example_routing "$FLOTILLA_BOOTSTRAP"                        # prints: no queue for db.info pager received disk failed shop-team received cart emptied
    example_work_queue "$FLOTILLA_BOOTSTRAP"                     # prints: 100 jobs done
    example_retry "$FLOTILLA_BOOTSTRAP"                          # prints: attempt 3 failed flotilla-dead-reason: delivery_limit flotilla-dead-error: 503 Service Unavailable
    example_delay "$FLOTILLA_BOOTSTRAP"                          # prints: first second third
    example_levelling "$FLOTILLA_BOOTSTRAP"                      # prints: sent 400 orders
EOF

guides=(
    "$root"/docs/how-to/{work-queue,delays-and-rates,routing,duplicates-and-order,request-reply,webhooks,policies}.md
    "$root"/docs/how-to/{operate-queues,move-from-rabbitmq,move-from-pulsar,groups,share-groups,schemas}.md
)
declare -A pids
for guide in "${guides[@]}" examples.md; do
    name=$(basename "$guide")
    timeout 600 "$run_markdown" <"$guide" >"$name.out" 2>&1 &
    pids[$name]=$!
done
status=0
for name in "${!pids[@]}"; do
    wait "${pids[$name]}" || { cat "$name.out"; echo "FAILED: $name"; status=1; }
done
[ $status = 0 ] && echo "the guides work"
