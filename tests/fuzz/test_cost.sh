#!/bin/bash
# Checks that each limit of support/cost.c fails a fuzz target, and that a larger input may cost more.
# Usage: test_cost.sh PROGRAM
set -u
program=$1
corpus=$(mktemp -d)
trap 'rm -rf "$corpus"' EXIT
ulimit -c 0

# expect STATUS TEXT runs the input on standard input.
expect() {
    local output status
    cat >"$corpus/input"
    output=$("$program" "$corpus" 0 2>&1)
    status=$?
    rm -f "$(sed -n 's/.* input=//p' <<<"$output")"
    [ $((status != 0)) = "$1" ] && grep -q "$2" <<<"$output" && return
    echo "expected \"$2\", but the status is $status: $output"
    exit 1
}

expect 1 "took .* bytes of heap" <<<h
expect 1 "took .* allocations" <<<a
expect 1 "took .* CPU time" <<<c
expect 1 "took .* CPU time" <<<e # an endless loop
expect 0 "at most" < <(printf 'h%20000s' '')
