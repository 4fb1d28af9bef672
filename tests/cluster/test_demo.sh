#!/usr/bin/env bash
# Tests `flotilla demo`. The first run sends this system's package file lists through a cluster in which a node
# is killed. The demo compares the records line by line and reports the result in its exit status. Its second
# part uses a queue.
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
out=$(flotilla demo --file "$input" --rate 15000 --json | tail -n 1)
echo "$out"
grep -q "\"acked\":$lines," <<<"$out"
for key in lost duplicated out_of_order altered; do grep -q "\"$key\":0[,}]" <<<"$out"; done
grep -q "\"email\":$lines" <<<"$out"
grep -qE '"failover_ms":[0-9.]+,' <<<"$out"
grep -q '"queue":{"confirmed":1000,"delivered":1000,"delivered_twice":0,"failed_attempts":4,"dead_letters":1,' <<<"$out"
grep -q '"dead_reason":"delivery_limit","dead_error":"421 mail server is down","redriven":1,"left":0,"correct":true}' <<<"$out"

# Without a terminal, the output must contain no escape sequences.
out=$(flotilla demo --count 20000 --rate 8000)
! grep -q $'\033' <<<"$out" || fail "escape sequences without a terminal"
for line in 'kill -9 of node' 'ms after the kill' 'restarted' 'Nothing acknowledged was lost' \
    'attempt 3 fails; retry in 1200 ms' 'reason delivery_limit, error "421' 'redriven' 'Every mail was delivered once'; do
    grep -q "$line" <<<"$out" || fail "no \"$line\" in $out"
done

# On an 80-column terminal, every line must fit and the cursor must be restored.
if command -v script >/dev/null; then
    LC_ALL=C TERM=xterm script -qec 'stty cols 80 rows 24; flotilla demo --count 20000 --rate 8000' /dev/null | tr -d '\r' >"$input"
    grep -q 'Nothing acknowledged was lost' "$input" && grep -q 'Every mail was delivered once' "$input" ||
        fail "on a terminal: $(cat "$input")"
    wide=$(sed 's/\x1b\[[0-9;?]*[a-zA-Z]//g' "$input" | LC_ALL=C awk 'length > 80')
    [ -z "$wide" ] || fail "wider than the terminal: $wide"
    [ "$(grep -o $'\033\\[?25[hl]' "$input" | tail -n 1)" = $'\033[?25h' ] || fail "the cursor is left hidden"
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
