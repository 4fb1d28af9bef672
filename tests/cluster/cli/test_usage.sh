#!/usr/bin/env bash
# Tests the conventions of docs/reference/command-line.md against a local cluster of one node.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/my c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT
cd "$directory"
exec </dev/null

fail() { echo "FAILED: $*" >&2; exit 1; }
# expect STATUS PATTERN COMMAND...: checks the exit status, and that standard output or error matches PATTERN.
expect() {
    local status=$1 pattern=$2 rc=0
    shift 2
    out=$("$@" 2>&1) || rc=$?
    [ "$rc" = "$status" ] || fail "$*: exit $rc instead of $status: $out"
    grep -qE -- "$pattern" <<<"$out" || fail "$*: no \"$pattern\" in: $out"
}
# Checks that the output of the last `expect` does not match the pattern.
and_not() { ! grep -qE -- "$1" <<<"$out" || fail "unexpected \"$1\" in: $out"; }
# typing RESPONSE COMMAND: runs the command on a terminal.
typing() { script -qec "$2" /dev/null <<<"$1"; }

flotilla local start --nodes 1 --dir "my c" >/dev/null
eval "$(flotilla local env --dir "my c")"

# ---- units ----
expect 0 'created t' flotilla topic create t -p 1 -c retention.ms=1h -c retention.bytes=10GiB -c cleanup.policy=delete
expect 0 '"retention.bytes":"10737418240",.*"retention.ms":"3600000"' flotilla topic describe t --json
expect 0 altered flotilla topic alter t -c retention.ms=-1 -c segment.bytes=1.5MB
expect 0 '"retention.ms":"-1",.*"segment.bytes":"1500000"' flotilla topic describe t --json
expect 2 'retention.ms takes .* duration .*"1GiB"' flotilla topic alter t -c retention.ms=1GiB
expect 2 'retention.bytes takes .* size' flotilla topic create u -c segment.ms=1d -c retention.bytes=1h
expect 0 changed flotilla cluster config set log.retention.ms=2d message.max.bytes=2MiB
expect 0 '"172800000".*"2097152"' flotilla cluster config get log.retention.ms message.max.bytes --json
expect 2 'log.roll.ms takes' flotilla cluster config set log.roll.ms=soon

# ---- changed settings ----
flotilla queue create units -r 1 --ttl 90000ms --max-bytes 1048576 --label a.ms=1000 >/dev/null
flotilla policy set units '^units$' --lease 120000ms >/dev/null
while IFS=: read -r command changed unchanged default; do
    expect 0 "^$changed" flotilla $command
    and_not "$unchanged"
    expect 0 "^$unchanged +$default +default" flotilla $command --all
    expect 0 "\"$unchanged\"" flotilla $command --json
done <<'CASES'
topic describe t:retention.bytes +10GiB +set:segment.ms:7d
topic describe t:max.message.bytes +2MiB +cluster:max.compaction.lag.ms:unlimited
cluster config get:log.retention.ms +2d +set:log.roll.ms:7d
queue describe units:ttl +90s +set:backoff-max:5min
queue describe units:max-bytes +1MiB +set:max-length:none
queue describe units:label.a.ms +1000 +set:max-attempts:10
queue describe units:lease +2min +policy units:max-attempts:10
CASES
expect 0 'lease=2min' flotilla policy describe units
expect 0 'deleted units' flotilla policy delete units

# ---- --if-not-exists and --if-exists ----
expect 1 'already exists' flotilla topic create t
expect 0 '^\{\}$' flotilla topic create t -p 4 --if-not-exists --json
expect 1 'invalid topic name' flotilla topic create 'a b' --if-not-exists
expect 0 'created q' flotilla queue create q --max-attempts 3 -r 1 --if-not-exists
expect 1 'max-attempts' flotilla queue create q --max-attempts 4 -r 1
expect 0 'q already exists' flotilla queue create q --max-attempts 4 -r 1 --if-not-exists
expect 0 'created x' flotilla exchange create x --if-not-exists
expect 0 'x already exists' flotilla exchange create x --type topic --if-not-exists
expect 0 'created v' flotilla vhost create v --if-not-exists
for kind in topic group queue exchange policy vhost; do
    expect 1 nosuch flotilla $kind delete nosuch
    expect 0 '^nosuch does not exist' flotilla $kind delete nosuch --if-exists
done
expect 0 '^\{\}' flotilla topic delete nosuch --if-exists --json
expect 0 '^\{\}' flotilla vhost delete v --if-exists --json

# ---- spellings ----
expect 0 'created u' flotilla topics add u --replication-factor 1 --num-partitions=1 --brokers "$FLOTILLA_BOOTSTRAP"
expect 3 '127.0.0.1:1' flotilla topic ls --bootstrap-server 127.0.0.1:1 --timeout 100ms
expect 1 replicas flotilla topic create w --replication-factor 3
flotilla topic produce t <<<first
expect 0 '^first$' timeout 60 flotilla topic consume t --from-beginning --max-messages 1
expect 2 'from-beginning takes no value' flotilla consume t --from-beginning=no
expect 0 'Usage: flotilla cluster status' flotilla cluster info --help
expect 0 'Usage: flotilla group remove-member' flotilla help groups remove-member
expect 0 'Usage: flotilla group delete' flotilla help group rm
expect 2 'unknown command' flotilla cluster rm 1
expect 2 'give the topic as an argument' flotilla consume --topic t
expect 2 'give the topic as an argument' flotilla topic create --topic t
expect 0 'deleted u' flotilla topic rm u

expect 0 '^first$' timeout 60 flotilla consume t -G kcat -c 1
expect 0 '^first$' timeout 60 flotilla consume t -g short -n 1
expect 0 'level=' flotilla local logs 1 --count 1000
expect 2 'unknown option -n' flotilla group reset short --to beginning -n

# ---- --filter ----
flotilla topic create f -p 1 >/dev/null
for n in $(seq 40); do echo "k$n:{\"n\":$n}"; done | flotilla produce f --key-separator : -H region=eu
keys() { timeout 60 flotilla consume f --format '%k ' "$@"; }
expect 0 '^k7 k39 k40 $' keys -e --filter "region = 'eu' AND (key = 'k7' OR body.n > 38)"
expect 0 '^k2 k3 $' keys --last 2 --filter 'body.n < 4'
expect 0 '^k11 k12 $' keys -g filtering -n 2 --filter 'body.n > 10'
expect 0 '^k13 $' keys -g filtering -e --filter 'body.n < 14'
expect 0 '^$' keys -g filtering -e
expect 2 'filter: at position' keys --filter 'key ='

# ---- an ignored --from ----
expect 0 '^first$' flotilla consume t --group g --from beginning --exit-at-end
and_not ignored
expect 0 'from beginning is ignored for 1 partition.*group reset g --to beginning' flotilla consume t --group g --from beginning --exit-at-end
flotilla topic create other -p 1 >/dev/null
flotilla produce other <<<second
expect 0 '^second$' flotilla consume other --group g --from beginning --exit-at-end
and_not ignored

# ---- confirmation ----
for command in 'topic delete t' 'group delete g' 'queue delete q' 'queue purge q' 'queue dead purge q --all' \
    'exchange delete x' 'policy delete p' 'user delete ada' 'local destroy'; do
    expect 1 'nothing was deleted' typing n "flotilla $command"
done
expect 1 "deletes topic t and all its records in the cluster at $FLOTILLA_BOOTSTRAP" typing '' 'flotilla topic delete t'
flotilla queue create invoicing --topic t >/dev/null
flotilla vhost create shop >/dev/null
flotilla queue create shipping --topic t --vhost shop >/dev/null
expect 1 'queue invoicing reads' typing n 'flotilla topic delete t'
expect 1 'queue shipping in the virtual host shop reads' typing n 'flotilla topic delete t'
and_not 'queue q '
flotilla queue create g@t --topic t >/dev/null
expect 1 'queue g@t belongs to this group' typing n 'flotilla group delete g'
and_not invoicing
flotilla produce t record >/dev/null
expect 1 'queue invoicing reads this topic, and loses' typing n 'flotilla topic trim t --before end'
expect 1 'holds messages.*--discard-messages' flotilla topic delete t --yes
expect 0 'deleted t' typing y 'flotilla topic delete t --discard-messages'
expect 0 'deleted q' typing n 'flotilla queue delete q --yes'
and_not Continue

# ---- changes that remove messages ----
flotilla queue create backlog -r 1 --dead-letter drop >/dev/null
flotilla queue send backlog a b c >/dev/null
expect 0 'altered backlog' typing n 'flotilla queue alter backlog --max-length 3'
and_not Continue
expect 1 'deletes 2 messages in queue backlog' typing n 'flotilla queue alter backlog --max-length 1'
expect 1 'deletes 3 messages in queue backlog' typing n 'flotilla policy set cap ^backlog --max-length 0'
echo 'policies: {cap: {pattern: ^backlog, max-length: 1}}' >"$directory/cap.yaml"
expect 1 'deletes 2 messages' typing n "flotilla apply -f $directory/cap.yaml"
expect 0 'deletes 2 messages' typing n "flotilla apply -f $directory/cap.yaml --dry-run"
expect 0 'deletes 3 messages' typing n 'flotilla queue alter backlog --ttl 1ms --yes'

# ---- wrong addresses ----
expect 3 'is a port for Kafka clients' timeout 60 flotilla topic list --bootstrap "127.0.0.1:1,$KAFKA_BOOTSTRAP" --timeout 1h
expect 0 '^other' flotilla topic list --bootstrap "$KAFKA_BOOTSTRAP,$FLOTILLA_BOOTSTRAP"

# ---- local commands, from another directory ----
cd /
expect 0 '^paused node 1$' flotilla local pause 1
expect 0 '^resumed node 1$' flotilla local resume 1
expect 0 '^killed node 1$' flotilla local kill 1
# A command reports the refused connection, and still succeeds when the node returns.
flotilla topic list --timeout 2min >"$directory/list" 2>"$directory/notice" & waiting=$!
until grep -qs 'connection refused.*flotilla local start' "$directory/notice"; do
    kill -0 $waiting || fail "no notice of the refused connection"
    sleep 0.05
done
expect 0 '^restarted node 1$' flotilla local restart 1
wait $waiting || fail "the command did not wait for the node: $(cat "$directory/notice")"
! grep FLOTILLA_LOCAL_DIR "$directory/my c"/node-1/log || fail "the node warns about the tool's variable"
expect 1 nosuch flotilla local status --dir "$directory/nosuch"
expect 0 '^stopped the cluster in .*/my c$' flotilla local stop
expect 0 '^destroyed the cluster' flotilla local destroy
[ ! -e "$directory/my c" ] || fail "local destroy left files"
echo "the tool follows its conventions"
