#!/usr/bin/env bash
# Tests every command of the flotilla tool against a local cluster, including the errors for invalid input.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }
# expect STATUS PATTERN COMMAND...: checks that the exit status matches the glob STATUS and that standard output
# or standard error matches PATTERN.
expect() {
    local status=$1 pattern=$2 out rc=0
    shift 2
    out=$("$@" 2>&1) || rc=$?
    # shellcheck disable=SC2053
    [[ $rc = $status ]] || fail "$*: exit $rc instead of $status: $out"
    grep -qE -- "$pattern" <<<"$out" || fail "$*: no \"$pattern\" in: $out"
}
# eventually STATUS PATTERN COMMAND...: retries `expect` for up to 30 seconds.
eventually() {
    local deadline=$((SECONDS + 30))
    while [ $SECONDS -lt $deadline ]; do
        (expect "$@") 2>/dev/null && return
        sleep 0.05
    done
    expect "$@"
}

FLOTILLA_RACK=zone-a expect 0 'running' flotilla local start --nodes 3 --dir "$directory/c"
eval "$(flotilla local env --dir "$directory/c")"
expect 0 'FLOTILLA_HTTP=http' flotilla local env --dir "$directory/c"
expect 0 'AMQP_URL=amqp://guest:guest@127.0.0.1:[0-9]*,amqp://' flotilla local env --dir "$directory/c"
expect 0 'SQS_ENDPOINT=http://127.0.0.1:[0-9]*,http://' flotilla local env --dir "$directory/c"
expect 0 'STOMP_URL=stomp://127.0.0.1:[0-9]*,stomp://' flotilla local env --dir "$directory/c"
expect 0 'PULSAR_URL=pulsar://127.0.0.1:[0-9]*,127' flotilla local env --dir "$directory/c"
expect 0 'NATS_URL=nats://127.0.0.1:[0-9]*,nats://' flotilla local env --dir "$directory/c"
expect 0 '^ *1 +running' flotilla local status --dir "$directory/c"

expect 0 'created orders' flotilla topic create orders --partitions 6 --replicas 3 --config retention.ms=3600000
expect 1 'exists' flotilla topic create orders
expect 1 'invalid topic name' flotilla topic create 'or ders'
expect 1 'retention.ms' flotilla topic create other --config retention.mss=1
expect 1 'replicas' flotilla topic create other --replicas 5
expect 0 'orders' flotilla topic list
expect 0 'HIGH WATERMARK' flotilla topic describe orders
expect 1 'nosuch' flotilla topic describe nosuch
expect 0 '"leader":[123]' flotilla topic describe orders --json
expect 0 'altered' flotilla topic alter orders --partitions 8 --config max.message.bytes=100000
expect 1 'partitions' flotilla topic alter orders --partitions 2
eventually 0 'controller' flotilla cluster status
eventually 0 '"healthy":true' flotilla cluster status --json
expect 0 'note: topic trio has three replicas' flotilla topic create trio --partitions 1 --replicas 2
expect 0 'deleted' flotilla topic delete trio
expect 0 'warning: topic pair has two replicas' flotilla topic create pair --assignment 1,2
eventually 0 'warning: topic pair has two replicas' flotilla topic describe pair
grep -qr 'two replicas tolerates no failure.*topic=pair\|topic=pair.*two replicas' "$directory"/c/node-*/log || fail "no warning in the log"
expect 0 'deleted' flotilla topic delete pair

seq 1 5000 >"$directory/in"
flotilla produce orders --file "$directory/in"
flotilla consume orders --from beginning --exit-at-end | sort -n | cmp - "$directory/in" || fail "the consumed records differ from the produced ones"
expect 0 '"acknowledged":1,' flotilla produce orders --json --header a=b --key-separator : <<<'k:v'
expect 0 '^[0-9]/[0-9]+ k=v a=b$' sh -c "flotilla consume orders --from beginning --exit-at-end --format '%p/%o %k=%s %h\n' | grep a=b"
expect 1 'nosuch' flotilla produce nosuch <<<x
expect 0 '"acknowledged":1,' flotilla produce automatic --create --json <<<x
expect 0 'deleted' flotilla topic delete automatic
expect 1 'a/b: invalid topic name' timeout 20 flotilla produce a/b --create <<<x
expect 1 '__consumer_offsets.*internal' timeout 20 flotilla produce __consumer_offsets --create <<<x
expect 0 '^3$' sh -c "flotilla consume orders --from beginning --count 3 | wc -l"

expect 1 'orders/0: offset 99999 is out of range: the partition has offsets 0 up to' flotilla consume orders --partition 0 --from 99999
expect 1 'orders/0: offset 99999 is out of range' flotilla consume orders --partition 0 --from 99999 --exit-at-end
expect 0 '^0$' sh -c "flotilla consume orders --from end --exit-at-end | wc -l"
expect 0 '^5001$' sh -c "flotilla consume orders --from -1h --exit-at-end | wc -l"
expect 0 '^0$' sh -c "flotilla consume orders --from 2100-01-01 --exit-at-end | wc -l"
expect 1 'has no partition 8' flotilla consume orders --partition 8
expect 1 'has no partition 8' flotilla produce orders --partition 8 <<<x
expect 1 'max.message.bytes=100000' sh -c "head -c 200000 /dev/zero | tr '\\0' x | flotilla produce orders"
expect 0 '"value_base64":"AP8="' sh -c "flotilla topic create binary --partitions 1 >&2; printf '\\000\\377\n' | flotilla produce binary; flotilla consume binary --exit-at-end --json"
# A closed pipe on standard output is not an error, but a full disk is.
expect 0 '^[0-9v]+$' bash -c "set -o pipefail; flotilla consume orders --from beginning | head -n 1"
expect 1 'standard output' bash -c "flotilla consume orders --from beginning --exit-at-end >/dev/full"
expect 1 'cannot write to standard output' bash -c "flotilla topic list >/dev/full"
expect 0 '^PARTITION' bash -c "set -o pipefail; flotilla topic describe orders | head -n 1"
expect 2 'options must follow the command' flotilla --bootstrap 127.0.0.1 topic list
expect 0 '"name":"orders",[^}]*"leaderless":0,[^}]*"records":[1-9]' flotilla topic list --json
# On a terminal, the tool explains what it is waiting for.
script -qec 'flotilla consume binary --count 1' /dev/null >"$directory/a" & reader=$!
while kill -0 $reader 2>/dev/null; do flotilla produce binary <<<more; done
grep -q -- '--from beginning' "$directory/a" || fail "no hint that older records are skipped"
expect 0 'Ctrl-D to finish' sh -c "echo typed | script -qec 'flotilla produce binary' /dev/null"
# Ctrl-C stops reading the input, but in-flight records are still delivered.
expect 130 '1 records sent, 1 acknowledged' bash -c "
  mkfifo '$directory/fifo'; exec 3<>'$directory/fifo'; echo last >&3
  flotilla produce binary --file '$directory/fifo' & producer=\$!
  until flotilla consume binary --from beginning --exit-at-end | grep -q last; do sleep 0.05; done
  kill -INT \$producer; wait \$producer"
# An interrupted read with --count must fail, so a truncated backup is noticed. An endless read exits normally.
expect 130 'interrupted after [1-9]' bash -c "
  flotilla consume binary --from beginning --count 1000000 >'$directory/cut' & reader=\$!
  until [ -s '$directory/cut' ]; do sleep 0.05; done
  kill \$reader; wait \$reader"
expect 0 '^whole lines$' bash -c "
  mkfifo '$directory/slow'; exec 3<>'$directory/slow'
  flotilla consume orders --from beginning --format '%s %s %s %s %s %s %s %s|\n' >&3 & reader=\$!
  for ((i = 0; i < 1000; i++)); do grep -q pipe /proc/\$reader/wchan && break; sleep 0.02; done
  kill \$reader # the reader is blocked on the full pipe
  sed /end/q <&3 >'$directory/cut' & drain=\$!
  wait \$reader && echo end >&3 && wait \$drain && ! grep -vx -e '.*|' -e end '$directory/cut' && echo whole lines"

# A group resumes at its committed offsets.
flotilla consume orders --group email --count 2000 >"$directory/a"
flotilla consume orders --group email --exit-at-end >"$directory/b"
sort -n "$directory/a" "$directory/b" | grep -v v | cmp - "$directory/in" || fail "the group did not resume at its committed offsets"

expect 2 '.flotilla group reset email. to move the offsets' flotilla consume orders --group email --from 17

# Two members share the partitions. The group can be inspected, but its offsets can be reset only when it is
# empty.
seq 5001 6000 | flotilla produce orders
flotilla consume orders --group pair >"$directory/a" & one=$!
flotilla consume 'ord*' --group pair --from beginning -X group.instance.id=till-7 >"$directory/b" & two=$!
read_all() { for ((i = 0; i < 1200; i++)); do [ "$(cat "$directory/a" "$directory/b" | wc -l)" -ge 6001 ] && return; sleep 0.05; done; return 1; }
read_all || fail "two members have not read everything"
eventually 0 'pair +stable +2 +native +sticky' flotilla group list
expect 0 'group pair: stable, 2 members, protocol native, assignor sticky' flotilla group describe pair
eventually 0 'orders +7 .* flotilla( \(till-7\))? +127.0.0.1$' flotilla group describe pair
[ "$(flotilla group describe pair | wc -L)" -le 100 ] || fail "group describe is too wide"
eventually 0 'flotilla \(till-7\) +127.0.0.1 .* orders [0-7]' flotilla group members pair
expect 0 '"instance":"till-7"' flotilla group members pair --json
expect 1 'group pair has members' flotilla group reset pair --to earliest
expect 1 'group pair: the group has members' flotilla group delete pair
kill "$one"; wait "$one" || [ $? -eq 130 ] || fail "a member did not exit cleanly"
eventually 0 'group pair: stable, 1 member,' flotilla group describe pair
kill "$two"; wait "$two" || true # A static member keeps its assignment until its session expires.
expect 0 'group pair: stable, 1 member,' flotilla group describe pair
expect 1 'group pair has no member with the instance id till-8' flotilla group remove-member pair till-8
expect 0 'removed till-7 from pair' flotilla group remove-member pair till-7
expect 0 'group pair has no members' flotilla group members pair
[ "$(sort "$directory/a" "$directory/b" | wc -l)" -eq 6001 ] || fail "two members have read records twice"
flotilla consume orders --group solo --count 100 >/dev/null
expect 0 '"lag":[0-9]+,"lag_ms":[0-9]+' flotilla group describe solo --json
expect 0 'nothing was changed' flotilla group reset solo --to earliest --dry-run
expect 1 'topic orders has no partition 99: it has 8' flotilla group reset solo --topic orders --partition 99 --to 0
expect 2 'use --group NAME instead of --property' flotilla consume orders -X group=solo
expect 0 'group solo was reset' flotilla group reset solo --to latest
expect 0 'lag 0 records' flotilla group describe solo
script -qec 'flotilla consume orders --group solo --exit-at-end' /dev/null >"$directory/a"
grep -q 'group solo reads orders 0-7' "$directory/a" || fail "a member does not report its assignment"
! grep -q 'reads nothing' "$directory/a" || fail "a leaving member reports an empty assignment"
expect 0 'orders +0 +[0-9]+ +[0-9]+ +-1' flotilla group reset solo --shift-by -1
expect 0 '"before":[0-9]+,"after":0' flotilla group reset solo --to 0 --partition 3 --json
expect 0 'after":[1-9]' flotilla group reset solo --to 2100-01-01 --json
expect 2 'either --to WHERE or --shift-by' flotilla group reset solo
expect 0 'group solo has no members' flotilla group members solo
expect 0 '"members":\[\]' flotilla group members solo --json
expect 0 'deleted solo' flotilla group delete solo
expect 1 'no group solo.*group list' flotilla group describe solo

expect 0 'already at feature level 2' flotilla cluster upgrade
expect 0 '"previous_feature_level":2,"feature_level":2' flotilla cluster upgrade --dry-run --json
expect 0 '"max_feature_level":2.*"feature_level":2' flotilla cluster status --json
expect 0 'changed 2 cluster-wide defaults' flotilla cluster config set log.roll.ms=86400000 num.partitions=4
expect 0 '"settings":\{"log.roll.ms":"86400000"\},"overridden":\[[^]]*"log.roll.ms"' flotilla cluster config get log.roll.ms --json
expect 0 'segment.ms +1d +cluster' flotilla topic describe orders
expect 0 'segment.bytes +256MiB +default' flotilla topic describe orders --all
expect 0 "^ *1 +up .* zone-a +$(flotilla --version | cut -d' ' -f2)\$" flotilla cluster status
expect 0 '"rack":"zone-a"' flotilla cluster status --json
expect 1 'with 3 nodes, 1 to 3 are possible' flotilla cluster config set default.replication.factor=5
expect 1 'use log.retention.ms, in which an hour' flotilla cluster config set log.retention.hours=1
expect 1 'use log.roll.ms' flotilla cluster config set log.roll.hours=1
expect 1 'the list "compact,delete"' flotilla topic alter orders --config cleanup.policy=both
expect 1 'did you mean log.retention.ms' flotilla cluster config set retention.ms=1
expect 1 'num.partitions=0: out of range' flotilla cluster config set num.partitions=0
expect 2 'expected NAME=VALUE' flotilla cluster config set num.partitions
expect 0 'changed 2' flotilla cluster config unset log.roll.ms num.partitions
expect 0 'log.roll.ms +7d +default' flotilla cluster config get --all
expect 0 'draining and leads 0' flotilla cluster drain 1 --timeout 20s
expect 0 'may lead again' flotilla cluster drain 1 --undo
expect 1 'no node 9' flotilla cluster drain 9
expect 1 'no such node' flotilla cluster check-stop 9
expect 0 'node 2 logs at debug' flotilla cluster log-level 2 debug
expect 0 'log_level=debug' flotilla local logs 2 --count 1000 --dir "$directory/c"
expect 1 'trace, debug, info, warn or error' flotilla cluster log-level 2 chatty
expect 1 'no node 9' timeout 30 flotilla cluster log-level 9 info --timeout 5m
flotilla cluster log-level 2 info >/dev/null
expect 0 '"node":3,"min_bytes_per_s":33554432,"max_bytes_per_s":1073741824' flotilla cluster throttle --json
expect 0 'node 2: min 8.* MiB/s, max 8.* MiB/s' flotilla cluster throttle 2 --max 8MiB
expect 0 '"max_bytes_per_s":1073741824' flotilla cluster throttle 1 --json
expect 1 'node 2: .*minimum exceeds the maximum' flotilla cluster throttle --min 64MiB
expect 2 'at least 1(\.0+)? ?MiB' flotilla cluster throttle 2 --max 0
expect 1 'no node 9' flotilla cluster throttle 9
expect 1 'between 1MiB and 64GiB' flotilla cluster throttle 2 --max 65GiB
expect 0 '"min_bytes_per_s":33554432,"max_bytes_per_s":1073741824,"bytes_per_s":1073741824' flotilla cluster throttle 2 --max 1GiB --json
expect 0 '"node":2,"min_bytes_per_s":33554432,"max_bytes_per_s":1073741824' flotilla cluster throttle --min 32MiB --max 1GiB --json

# An unhealthy cluster must still report its status promptly.
expect 0 'contains a cluster of 3 nodes' flotilla local start --nodes 5 --dir "$directory/c"
flotilla local kill 3 --dir "$directory/c"
expect 1 'node 3 is not running' flotilla local kill 3 --dir "$directory/c"
reports_down() { for ((i = 0; i < 100; i++)); do grep -qE '^ *3 +down' <(timeout 2 flotilla cluster status) && return; sleep 0.05; done; return 1; }
reports_down || fail "the status does not report the killed node"
expect 5 'node 3: down or unreachable' flotilla cluster status
expect 5 '"healthy":false,"problems":.*"node":3,"code":"node_down"' flotilla cluster status --json
# Start two commands that are interrupted after the majority is lost.
mkfifo "$directory/late"
exec 4<>"$directory/late"
flotilla produce orders --file "$directory/late" --partition 0 2>"$directory/produce.err" &
producer=$!
flotilla consume orders --group late >"$directory/late.out" 2>"$directory/consume.err" &
consumer=$!
echo before >&4
eventually 0 before grep -x before "$directory/late.out"
flotilla local kill 2 --dir "$directory/c"
lost_majority() { for ((i = 0; i < 100; i++)); do grep -q 'no majority' <(timeout 2 flotilla cluster status) && return; sleep 0.05; done; return 1; }
lost_majority || fail "the status does not report the lost majority"
# After the first signal a command reports what it is waiting for; the second signal ends it. An incomplete line
# is not sent.
printf 'after\nincompl' >&4
while read -rt 0 -u 4; do sleep 0.05; done
# The outcome is unknown (3) if the surviving node was the controller and accepted the request, and a failure
# (1) otherwise.
expect '[13]' 'majority' flotilla topic create late --timeout 1s
kill -TERM $producer $consumer
eventually 0 'waiting for acknowledgements' cat "$directory/produce.err"
eventually 0 'waiting for .* the coordinator' cat "$directory/consume.err"
kill -INT $producer $consumer
wait $producer && rc=0 || rc=$?
[ $rc -eq 130 ] || fail "produce exited with $rc after two signals"
expect 0 '2 records sent, 1 acknowledged' cat "$directory/produce.err"
wait $consumer || true
exec 4>&-
flotilla local restart 2 --dir "$directory/c"
flotilla local restart 3 --dir "$directory/c"
flotilla local start --dir "$directory/c" >/dev/null
expect 0 'deleted' flotilla topic delete orders
# The nodes apply the deletion asynchronously.
eventually 1 'no topic orders' flotilla topic describe orders

# Test argument parsing and the help texts.
expect 2 'did you mean --partitions' flotilla topic create x --partitoins 3
expect 2 'out of range' flotilla topic create x --partitions 0
expect 2 'missing argument' flotilla topic create
expect 2 'takes no value' flotilla topic list --json=yes
expect 2 'unknown option --now' flotilla local status --now
expect 0 'Usage: flotilla topic create' flotilla help topic create
expect 0 'topic delete' flotilla help topic
expect 2 '' flotilla topic
expect 2 'unknown token' flotilla consume x --format '%q'
expect 2 'or a time ago .-5m.' flotilla consume x --from -5
expect 2 'not host:port' flotilla topic list --bootstrap http://127.0.0.1:9192
expect 1 'cannot read the input: Is a directory' flotilla produce binary --file /
expect 3 'cannot reach any node of 127.0.0.1:1' flotilla cluster status --bootstrap 127.0.0.1:1 --timeout 2s
expect 3 'cannot reach any node of 127.0.0.1:1' flotilla produce x --bootstrap 127.0.0.1:1 --timeout 1s <<<x
expect 1 "binary has no partition 99" flotilla produce binary --partition 99 <<<x
eventually 3 'a node.s client port is 9192' flotilla topic list --bootstrap "${KAFKA_BOOTSTRAP%%,*}" --timeout 1s
expect 3 'no response from 127.0.0.1:[0-9]+ yet' script -qec "flotilla topic list --bootstrap ${FLOTILLA_HTTP#*//} --timeout 1500ms" /dev/null
expect 2 'out of range: 1ms to 1d' flotilla topic list --timeout 0

# A node that cannot start must report the reason.
data=$directory/c/node-1/data
id=$(grep -o '"cluster_id": *"[^"]*"' "$directory/c/cluster.json" | cut -d'"' -f4)
node() { timeout 20 flotillad --listen-host=127.0.0.1 --client-port="${P1:-0}" --peer-port=0 --http-port=0 --kafka-port=0 --amqp-port=0 "$@"; }
expect 1 'in use by another process' node --node-id=1 --data-dir="$data" --cluster-id="$id"
flotilla local stop --dir "$directory/c"
expect 1 'node 1' node --node-id=2 --data-dir="$data" --cluster-id="$id"
expect 1 'cluster' node --node-id=1 --data-dir="$data" --cluster-id=another
expect 2 'did you mean' node --node-id=1 --data-dirr="$data"
expect 2 'node-id' node --node-id=zero --data-dir="$directory/x"
printf 'node-id: 1\ndata-dri: %s\n' "$directory/x" >"$directory/bad.yaml"
expect 2 'data-dir' node --config="$directory/bad.yaml"

# Colors are used only on a terminal, and never with NO_COLOR.
if command -v script >/dev/null; then
    on_terminal() { TERM=xterm script -qec "$*" /dev/null; }
    expect 0 $'\033' on_terminal "flotilla local status --dir $directory/c"
    ! grep -q $'\033' <(NO_COLOR=1 on_terminal "flotilla local status --dir $directory/c") || fail "NO_COLOR is ignored"
    ! grep -q $'\033' <(TERM=dumb script -qec "flotilla local status --dir $directory/c" /dev/null) || fail "a dumb terminal gets colours"
fi

# Test the commands that read the files of a stopped node.
expect 0 '0 corrupt regions' flotilla log verify "$data"
expect 0 'barrier' flotilla log dump "$data"
expect 0 '"kind":"summary"' flotilla log dump --json --records "$data"
# Lesson: a diagnostic tool must not print the credentials in the files that it inspects.
key=$(printf '%032d' 7 | base64)
echo "seeded-name SCRAM-SHA-256\$4096:c2FsdA==\$$key:$key" >"$directory/users"
flotillad --listen-host=127.0.0.1 --client-port=0 --peer-port=0 --http-port=0 --kafka-port=0 --amqp-port=0 --node-id=1 \
    --data-dir="$directory/seeded" --super-users=seeded-name --initial-users-file="$directory/users" 2>"$directory/seeded.log" &
eventually 0 'change=seed_users' cat "$directory/seeded.log"
kill $! && wait $!
for format in '' --json; do
    expect 0 'credentials are not shown' flotilla log dump --records $format "$directory/seeded"
    ! grep -q seeded-name <(flotilla log dump --records $format "$directory/seeded") || fail "log dump prints a user record"
done
# The repair commands must exit without a signal; a timeout would give exit status 124.
cp -a "$data" "$directory/copy"
repair() { node --node-id=1 --data-dir="$directory/copy" --cluster-id="$id" "$@"; }
expect 0 'is stopped by a contradiction' repair --discard-stopped-replicas
expect 0 'may now lead' repair --force-recover
expect '[12]' 'already belongs to a cluster' repair --force-bootstrap
flotilla local start --dir "$directory/c" >/dev/null
expect 1 'in use' env P1="$(echo "$FLOTILLA_BOOTSTRAP" | sed 's/,.*//; s/.*://')" bash -c "
  timeout 20 flotillad --listen-host=127.0.0.1 --client-port=\$P1 --peer-port=0 --http-port=0 --kafka-port=0 --amqp-port=0 --node-id=1 --data-dir='$directory/y'"
http=${FLOTILLA_HTTP#http://}
get() { exec 3<>"/dev/tcp/${http%:*}/${http#*:}"; printf 'GET %s HTTP/1.0\r\n\r\n' "$1" >&3; cat <&3; exec 3>&-; }
expect 0 '200' get /livez
expect 0 'flotilla_' get /metrics
expect 0 '404' get /nothing
# until_shows PATTERN COMMAND...: waits up to 30 seconds until the command succeeds and its output matches
# PATTERN.
until_shows() {
    local pattern=$1 end=$((SECONDS + 30)) out
    shift
    until out=$("$@" 2>&1) && grep -qE -- "$pattern" <<<"$out"; do
        [ $SECONDS -lt $end ] || fail "$*: not within 30 s: \"$pattern\"; last: $out"
        sleep 0.05
    done
}
until_shows ' 200 ' get /readyz
flotilla local kill 2 --dir "$directory/c"
flotilla local kill 3 --dir "$directory/c"
until_shows ' 503 ' get /readyz # Without a majority the node is live but not ready.
expect 0 ' 200 ' get /livez
# Commands must not return incomplete results silently, and must name the unavailable node or partition. On a busy
# machine, the short timeout may expire before the node has responded.
eventually 1 'a coordinator is missing' flotilla group list --timeout 1s
eventually 1 'group pair: its coordinator is missing' flotilla group describe pair --timeout 1s
eventually 3 'node 3 .* does not respond: connection refused' flotilla cluster log-level 3 info --timeout 1s
eventually 3 'binary/[0-9]+ .*was not read to its end' timeout 20 flotilla consume binary --exit-at-end --timeout 1s
eventually 3 'could not join group pair' timeout 20 flotilla consume binary --group pair --exit-at-end --timeout 1s
flotilla local restart 2 --dir "$directory/c"
until_shows ' 200 ' get /readyz
flotilla local destroy --dir "$directory/c"

# A producer learns why its topic cannot be created.
flotilla local start --nodes 1 --dir "$directory/c" --node-option --default-partitions=1000 --node-option --max-replicas=100 >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
expect 1 'topic wide: .*max-replicas' timeout 20 flotilla produce wide --create <<<x
flotilla local destroy --dir "$directory/c"
flotilla local start --nodes 1 --dir "$directory/c" --node-option --auto-create-topics=false \
    --node-option --quota-fetch-bytes-per-second=150KiB >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
expect 1 'topic absent: .*auto-create-topics is off' timeout 20 flotilla produce absent --create <<<x
# The quota delays the second record by almost 5 s, which is longer than --timeout.
flotilla topic create slow --partitions 1 >/dev/null
for _ in 1 2; do head -c 900000 /dev/zero | tr '\0' x | flotilla produce slow; done
expect 0 '^offset 1$' flotilla consume slow --group slow --exit-at-end --timeout 3s --format 'offset %o\n'
flotilla local destroy --dir "$directory/c"

# Start a node that advertises an unreachable address.
flotilla local start --nodes 1 --dir "$directory/c" --node-option --advertise-host=127.9.9.9 >/dev/null
eval "$(flotilla local env --dir "$directory/c")"
flotilla topic create astray --partitions 1 >/dev/null
eventually 1 'cannot be reached.* 127.9.9.9:[0-9]+: connection refused' flotilla produce astray --delivery-timeout 1s <<<x
eventually 124 'cannot be reached.* 127.9.9.9:[0-9]+: connection refused' timeout 5 flotilla consume astray
expect 3 'cannot resolve the host name' flotilla topic list --bootstrap no..name --timeout 1s
flotilla local destroy --dir "$directory/c"
[ ! -e "$directory/c" ] || fail "destroy left something behind"
# `local destroy` must keep unrelated files in the cluster's directory.
mkdir -p "$directory/home/node-1"
expect 1 'node-1: File exists' flotilla local start --dir "$directory/home"
mv "$directory/home/node-1" "$directory/home/mine"
flotilla local start --nodes 1 --dir "$directory/home" >/dev/null
expect 0 'contains other files' flotilla local destroy --dir "$directory/home"
[ "$(ls "$directory/home")" = mine ] || fail "destroy removed or left the wrong files: $(ls "$directory/home")"
echo "passed"
