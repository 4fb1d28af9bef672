#!/usr/bin/env bash
# Tests the commands of docs/how-to/restore.md and docs/how-to/standby.md.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
cd "$directory"
trap 'for c in a b c; do flotilla local destroy --dir "$directory/$c" >/dev/null 2>&1 || true; done; rm -rf "$directory"' EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }
start() { flotilla local start --dir "$@" --node-option --archive-interval=200ms >/dev/null; }
on() { (eval "$(flotilla local env --dir "$1")" && flotilla "${@:2}"); }
has() { grep -q -- "$2" <<<"$1" || fail "expected \"$2\" in: $1"; }
await() {
    for _ in $(seq 150); do
        [[ $("${@:2}" || true) != *"$1"* ]] || return 0
        sleep 0.2
    done
    has "$("${@:2}")" "$1"
}
has_orders() { cmp -s <(on "$1" consume orders --from beginning --exit-at-end | sort -n) <(seq "$2") || fail "$1 lacks the orders up to $2"; }

start a --nodes 1 --archive archive
on a topic create orders --partitions 2 >/dev/null
seq 100 | on a produce orders >/dev/null
restore_point=$(on a standby demote | grep -o '20[0-9-]*T[0-9:.]*Z')
on a standby demote --cancel >/dev/null
seq 101 200 | on a produce orders >/dev/null
has "$(on a restore archive 2>&1 || true)" "not empty"

# Restore an earlier point into a cluster of another size, which has TLS and users.
start c --nodes 3 --secure --archive-key-file archive.key --start-as restore
has "$(on c topic create stray 2>&1 || true)" "unassigned"
output=$(on c restore archive --at "$restore_point")
has "$output" "restored the point $restore_point"
has "$output" "restore finish"
has_orders c 100
has "$(on c restore status --json)" '"paused": *true'
on c restore finish >/dev/null
has "$(on c restore status)" "primary, by a restore"
flotilla local destroy --dir c >/dev/null

# Switch over to a standby.
start b --nodes 1 --archive archive --start-as standby
await '"confirmed"' on b standby status --json
has "$(on b standby status)" "Behind"

# The primary restarts without its archive.
flotilla local stop --dir a >/dev/null
mv archive unmounted
flotilla local start --dir a >/dev/null
await "a standby may have been promoted" on a cluster status
on a backup accept-writes >/dev/null
on a topic create accepted >/dev/null
rm -rf archive && mv unmounted archive

on a standby demote >/dev/null
output=$(on b standby promote --planned)
has "$output" "nothing is lost"
[[ $output != *"group reset"* ]] || fail "a planned promotion asks for a reset: $output"
seq 201 300 | on b produce orders >/dev/null

# Fail back.
flotilla local destroy --dir a >/dev/null
start a --nodes 1 --archive archive
has "$(on a topic create stray 2>&1 || true)" "unassigned"
on a standby start >/dev/null
on b standby demote >/dev/null
has "$(on a standby promote --planned)" "nothing is lost"
has_orders a 300

# Fail over.
flotilla local destroy --dir b >/dev/null
start b --nodes 1 --archive archive --start-as standby
await '"confirmed"' on b standby status --json
has "$(on b standby promote --yes)" "flotilla group reset GROUP .* --to 20"
