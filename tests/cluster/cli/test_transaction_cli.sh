#!/usr/bin/env bash
# Tests `flotilla transaction`, and transactions and tombstones in `produce` and `consume`, against three nodes.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"
export FLOTILLA_ELECTION_TIMEOUT=3s # A busy machine must cause no election.

exits() { # STATUS PATTERN ARGUMENT...: runs flotilla, and matches its output as one line with single spaces.
    local status=0 text
    flotilla "${@:3}" >out 2>&1 || status=$?
    [ $status = "$1" ] || fail "flotilla ${*:3} exited with $status: $(cat out)"
    text=$(tr -s ' \n' ' ' <out)
    grep -qE -- "$2" <<<"$text" || fail "flotilla ${*:3} did not print \"$2\": $(cat out)"
}
prints() { exits 0 "$@"; }
eventually() { # COMMAND...
    for _ in $(seq 400); do ("$@") 2>last && return; sleep 0.05; done
    fail "timed out: $* $(cat last)"
}
holds() { prints "^$1\$" consume "${topic:-t}" --exit-at-end "${@:2}"; } # RECORDS OPTION...
# open ID RECORD OPTION...: starts a producer that keeps its transaction open until `finish`.
open() {
    rm -f input && mkfifo input
    flotilla produce "${topic:-t}" --transactional-id "$1" "${@:3}" <input 2>producer.log & producer=$!
    exec 3>input
    echo "$2" >&3
    eventually holds ".*$2 " --isolation read-uncommitted
}
finish() { # STATUS PATTERN: ends the producer's input, and checks its exit status and its errors.
    local status=0
    exec 3>&-
    wait $producer || status=$?
    if [ $status != "$1" ] || ! [[ $(cat producer.log) =~ $2 ]]; then fail "the producer exited with $status: $(cat producer.log)"; fi
}

flotilla local start --dir c >/dev/null
eval "$(flotilla local env --dir c)"
flotilla topic create t --partitions 1 >/dev/null

prints '"items":\[\],"total":0' transaction list --json
exits 2 'takes Empty, Ongoing' transaction list --state open
exits 2 'either a transactional id' transaction describe
exits 2 'either a transactional id' transaction abort a --topic t
exits 2 'needs a --transactional-id' produce t --transaction-timeout 1s
exits 1 'acks=all' produce t --transactional-id a --acks 1 </dev/null
exits 2 'read-uncommitted' consume t --isolation dirty
exits 1 'unknown transactional id' transaction describe absent

# An open transaction holds back the records after it.
open a one
echo two | flotilla produce t
holds ''
prints 'SIZE LAST STABLE 0 .* 0 2 [0-9.]+ [A-Za-z]+ 0 SETTING' topic describe t --all
prints '"end_offset":2,.*"last_stable_offset":0' topic describe t --json
prints 'TIME LEFT a Ongoing [0-9]+ [0-9]+ 1 [0-9.]+ s [0-9]+ s' transaction list --state ongoing
prints '"items":\[\],"total":0' transaction list --older-than 1h --json
prints 'transaction a: Ongoing.* left TOPIC PARTITION t 0' transaction describe a
prints '"partitions":\[\{"topic":"t","partition":0\}\]' transaction describe a --json
prints '"first_offset":0,.*"transactional_id":"a"' transaction describe --topic t --json
finish 0 ''
eventually holds 'one two '
eventually prints '"state":"CompleteCommit".*"start_time_ms":[0-9]+\}' transaction list --json
prints 'no open transactions' transaction describe --topic t --partition 0
prints '"end_offset":3,.*"last_stable_offset":3' topic describe t --json
exits 1 'transaction a: ' transaction abort a

# An operator, a timeout, a second producer and bad input each abort a transaction.
open a aborted
prints 'aborted the transaction of a' transaction abort a
finish 1 'has not committed'
open a expired --transaction-timeout 4s # The record must be written within this time.
eventually prints 'CompleteAbort' transaction describe a
finish 1 'has not committed'
open a fenced
prints '' produce t --transactional-id a <<<three
finish 1 'another producer has taken'
exits 1 'line 2 is not a record.*has not committed' produce t --transactional-id a --from-json <<<$'{"value":"partial"}\nbad'
eventually holds 'one two three '
holds 'one two aborted expired fenced three partial ' --isolation read-uncommitted

# A forced abort is rejected while a coordinator has the transaction.
open b forced
id=$(flotilla transaction describe b --json | sed 's/.*"producer_id":\([0-9]*\).*/\1/')
exits 2 'bypasses the coordinator.*--force' transaction abort --topic t --partition 0 --producer "$id"
exits 1 'has no open transaction' transaction abort --topic t --partition 0 --producer $((id + 1)) --force
exits 1 'Run .flotilla transaction abort b. instead' transaction abort --topic t --partition 0 --producer "$id" --force
prints ' b $' transaction describe --topic t
flotilla transaction abort b >/dev/null
echo late >&3
finish 1 'timed out, was aborted.*has not committed.*longer --transaction-timeout'

# A group's offset passes the markers and the aborted records at the end of the partition.
eventually prints 'no open transactions' transaction describe --topic t --partition 0
holds 'one two three ' --group g
prints 'lag 0 records' group describe g

flotilla topic create keys --partitions 1 >/dev/null
printf 'a:\nb:-\n' | flotilla produce keys --key-separator : --null -
prints '^a= b=NULL $' consume keys --exit-at-end --format '%k=%s\n' --null NULL

# A permanent cause is reported as such.
flotilla topic create table --partitions 1 --config cleanup.policy=compact >/dev/null
exits 1 'key.*has not committed.*same input would fail again' produce table --transactional-id a <<<keyless

# Without a coordinator, a forced abort releases the partition. Only node 1 remains, with the only replica.
flotilla topic create single --partitions 3 --replicas 1 >/dev/null
partition=$(flotilla topic describe single | awk '$2 == 1 { print $1; exit }')
topic=single open c forced --partition "$partition"
id=$(flotilla transaction describe c --json | sed 's/.*"producer_id":\([0-9]*\).*/\1/')
for node in 2 3; do flotilla local kill $node --dir c >/dev/null; done
prints "cannot look up.*aborted the transaction of producer $id in single/$partition" \
    transaction abort --topic single --partition "$partition" --producer "$id" --force --timeout 5s
for node in 2 3; do flotilla local restart $node --dir c >/dev/null; done
echo late >&3
finish 1 'has not committed'
echo "all transaction commands passed"
