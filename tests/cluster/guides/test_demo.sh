#!/usr/bin/env bash
# Tests `flotilla demo`. The first run sends this system's package file lists through a cluster in which a node
# is killed. The demo compares the records line by line and reports the result in its exit status.
set -euo pipefail
export PATH=$1:$PATH
input=$(mktemp)
TMPDIR=$(mktemp -d) # Any files that the demo leaves behind appear here.
export TMPDIR
trap 'rm -rf "$input" "$TMPDIR"' EXIT
fail() { echo "FAILED: $*" >&2; exit 1; }
cat /var/lib/dpkg/info/*.list 2>/dev/null | head -n 120000 >"$input" || true
[ -s "$input" ] || head -n 120000 <(find / -xdev 2>/dev/null) >"$input"
lines=$(wc -l <"$input")
out=$(flotilla demo --file "$input" --rate 15000 --json)
jq -e --argjson lines "$lines" '.verdict == "passed" and .killed_node > 0 and
    ([.acknowledged, .group.received, .queue.received] | unique) == [$lines] and
    .lost + .duplicated + .reordered + .altered + .unverified == 0 and
    (.trace.messages[0].queues[0] | .state == "acknowledged" and .deliveries >= 2)' <<<"$out" || fail "$out"

# Without a terminal, the demo asks nothing, and its output has no escape sequences.
out=$(flotilla demo --count 20000 --rate 8000)
! grep -qE $'\033|Y/n' <<<"$out" || fail "escape sequences or a prompt without a terminal"
for line in 'scales to 3 members' 'kill -9' 'takes over' 'restarts' 'flotilla trace order-8000' 'failed: mail server is busy' \
    'group inventory: passed' '20,000 acknowledged, 0 lost' 'Nothing acknowledged was lost' '^Next: flotilla'; do
    grep -q "$line" <<<"$out" || fail "no \"$line\" in $out"
done
# The prompt needs one more line.
[ "$(wc -l <<<"$out")" -le 23 ] && [ "$(wc -L <<<"$out")" -le 80 ] || fail "larger than one screen: $out"

# On a terminal, it redraws its progress, and keeps the cluster until the second Enter.
if command -v script >/dev/null; then
    printf 'y\n\n' | LC_ALL=C TERM=xterm script -qec 'stty cols 80 rows 24; flotilla demo --count 20000 --rate 8000' /dev/null >"$input"
    for text in $'\033\\[[0-9]*A' 'is dead' 'Nothing acknowledged was lost' 'Y/n' 'Console:  http'; do
        grep -q "$text" "$input" || fail "no \"$text\" on a terminal: $(cat "$input")"
    done
fi

# Test Ctrl-C. Job control is enabled because background jobs otherwise ignore SIGINT.
set -m
flotilla demo >/dev/null &
demo=$!
until [ -n "$(ls "$TMPDIR"/*/node-3/pid 2>/dev/null)" ]; do sleep 0.05; done
kill -INT $demo
rc=0
wait $demo || rc=$?
[ $rc -eq 130 ] || fail "interrupted: exit $rc"
[ -z "$(ls "$TMPDIR")" ] || fail "left behind: $(ls "$TMPDIR")"
echo "passed"
