#!/usr/bin/env bash
# A node that gets a fatal signal logs it with a stack trace, and still dies of that signal.
set -euo pipefail
export PATH=$1:$PATH
base=$("$(dirname "$0")/ports.py")
directory=$(mktemp -d)
cd "$directory"
ulimit -c 0
flotillad --data-dir data --client-port "$base" --peer-port $((base + 1)) --http-port 0 --kafka-port 0 --amqp-port 0 >log 2>&1 &
node=$!
trap 'kill -9 $(jobs -p) 2>/dev/null || true; rm -rf "$directory"' EXIT
fail() { echo "FAILED: $*" >&2; cat log >&2; exit 1; }

until grep -q 'msg="started"' log; do
    kill -0 $node || fail "the node did not start"
    sleep 0.05
done
kill -ABRT $node
status=0
wait $node 2>/dev/null || status=$?
[ $status = 134 ] || fail "the node exited with $status"
grep -A 64 'has crashed with SIGABRT' log | grep -q 'flotillad(+0x' || fail "the log has no stack trace"
echo ok
