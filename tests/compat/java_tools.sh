#!/usr/bin/env bash
# Runs Kafka's Java command-line tools against the cluster. Prints "pass FEATURE" or "fail FEATURE REASON".
# With arguments, it instead runs one of the commands that secure.py defines.
set -uo pipefail
b=(--bootstrap-server "$KAFKA_BOOTSTRAP")
t=${COMPAT_PREFIX:-compat}
failed=0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

java=(java -Xmx256m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$COMPAT_JARS/*")
tool() { timeout 120 "${java[@]}" "$1" "${@:2}" 2>&1 | grep -v 'SLF4J\|StatusLogger\|WARN'; }
fail() { echo "$*"; return 1; }
has() { grep -q -- "$1" <<<"$2" || fail "no \"$1\" in: ${2:0:300}"; }
topic() { tool org.apache.kafka.tools.TopicCommand "${b[@]}" --create --topic "$1" --partitions "${2:-3}" --replication-factor 3 >/dev/null; }
perf() { # TOPIC RECORDS SETTING=VALUE...
    local properties=() p
    for p in "${@:3}"; do properties+=(--command-property "$p"); done
    has "^$2 records sent" "$(tool org.apache.kafka.tools.ProducerPerformance --topic "$1" --num-records "$2" --record-size 100 --throughput -1 \
        --bootstrap-server "$KAFKA_BOOTSTRAP" "${properties[@]}")"
}
total() { tool org.apache.kafka.tools.GetOffsetShell "${b[@]}" --topic "$1" "${@:2}" | awk -F: '{n += $3} END {print n}'; }
same() { [ "$1" = "$2" ] || fail "got $1, not $2"; }

create() {
    topic "$t-create" 3 && has 'PartitionCount: 3.*ReplicationFactor: 3' "$(tool org.apache.kafka.tools.TopicCommand "${b[@]}" --describe --topic "$t-create")"
}
produce() { topic "$t-p" && perf "$t-p" 20000 enable.idempotence=false && same "$(total "$t-p")" 20000; }
idempotence() { topic "$t-i" && perf "$t-i" 20000 && same "$(total "$t-i")" 20000; } # Idempotence is on by default.
codec() {
    topic "$t-$1" && perf "$t-$1" 5000 "compression.type=$1" &&
        has ', 5000, ' "$(tool org.apache.kafka.tools.ConsumerPerformance "${b[@]}" --topic "$t-$1" --num-records 5000 --timeout 120000 --group "$t-$1")"
}
time_() { same "$(total "$t-p" --time 1600000000000)" 0 && same "$(total "$t-p" --time -1)" 20000; }
group() {
    has ', 20000, ' "$(tool org.apache.kafka.tools.ConsumerPerformance "${b[@]}" --topic "$t-p" --num-records 20000 --timeout 120000 --group "$t-g")" &&
        has "$t-g" "$(tool org.apache.kafka.tools.consumer.group.ConsumerGroupCommand "${b[@]}" --list)" &&
        has " $t-p " "$(tool org.apache.kafka.tools.consumer.group.ConsumerGroupCommand "${b[@]}" --describe --group "$t-g")"
}
offset() { # Resets and deletes a group's offsets, then deletes the group.
    local command=(org.apache.kafka.tools.consumer.group.ConsumerGroupCommand "${b[@]}" --group "$t-g")
    has "$t-p *0 *7$" "$(tool "${command[@]}" --reset-offsets --topic "$t-p:0" --to-offset 7 --execute | sed 's/ *$//')" &&
        has 'Successful' "$(tool "${command[@]}" --delete-offsets --topic "$t-p")" &&
        has 'successful' "$(tool "${command[@]}" --delete)"
}
out_of_range() {
    local name=$t-range
    first_offset() { # COUNT: reads and commits COUNT records, and prints the first offset
        tool org.apache.kafka.tools.consumer.ConsoleConsumer "${b[@]}" --topic "$name" --group "$name" --from-beginning \
            --max-messages "$1" --formatter-property print.offset=true | awk -F'[:\t]' '/^Offset:/ && !n++ {print $2}'
    }
    topic "$name" 1 && perf "$name" 100 && same "$(first_offset 100)" 0 &&
        perf "$name" 100 && "$COMPAT_DELETE_RECORDS" "$name" 150 && same "$(first_offset 50)" 150 &&
        perf "$name" 10 && same "$(first_offset 10)" 200
}
configs() {
    has Completed "$(tool kafka.admin.ConfigCommand "${b[@]}" --alter --topic "$t-p" --add-config retention.ms=1000000)" &&
        has 'retention.ms=1000000' "$(tool kafka.admin.ConfigCommand "${b[@]}" --describe --topic "$t-p")"
}
delete_records() {
    echo "{\"partitions\":[{\"topic\":\"$t-p\",\"partition\":0,\"offset\":5}],\"version\":1}" >"$work/records.json"
    has 'low_watermark: 5' "$(tool org.apache.kafka.tools.DeleteRecordsCommand "${b[@]}" --offset-json-file "$work/records.json")"
}
log_dirs() { has "$t-p-0" "$(tool org.apache.kafka.tools.LogDirsCommand "${b[@]}" --describe --topic-list "$t-p")"; }
features() {
    local output
    output=$(tool org.apache.kafka.tools.FeatureCommand "${b[@]}" describe)
    has 'transaction.version.*FinalizedVersionLevel: 2' "$output" && has 'group.version.*FinalizedVersionLevel: 1' "$output" &&
        has 'metadata.version.*FinalizedVersionLevel: [0-9]' "$output"
}
eventually() { # PATTERN COMMAND...: repeats the command until its output has the pattern
    local output deadline=$((SECONDS + 90))
    until output=$("${@:2}"); grep -q -- "$1" <<<"$output" || ((SECONDS > deadline)); do sleep 1; done
    has "$1" "$output"
}
in_background() { # CLASS ARGUMENT...: runs a tool until the calling check ends
    java -Xmx256m -cp "$COMPAT_JARS/*" "$@" >/dev/null 2>&1 &
    # shellcheck disable=SC2064
    trap "kill -9 $! 2>/dev/null" EXIT
}
transaction_tool() { tool org.apache.kafka.tools.TransactionsCommand "${b[@]}" "$@"; }
transaction_tools() { # Inspects an open transaction, and then terminates it.
    local name=$t-open
    topic "$name" 1 || return
    in_background org.apache.kafka.tools.ProducerPerformance "${b[@]}" --topic "$name" --num-records 100000 --record-size 10 --throughput 5 \
        --transactional-id "$name" --transaction-duration-ms 600000 --command-property transaction.timeout.ms=600000
    # The last column is the first offset of the open transaction.
    eventually '^[0-9].*[[:space:]]0[[:space:]]*$' transaction_tool describe-producers --topic "$name" --partition 0 &&
        has "$name.*Ongoing" "$(transaction_tool list)" &&
        has "Ongoing.*$name-0" "$(transaction_tool describe --transactional-id "$name")" &&
        same "$(transaction_tool find-hanging --topic "$name" --max-transaction-timeout 0 | awk '{print $1}')" Topic &&
        same "$(transaction_tool forceTerminateTransaction --transactionalId "$name")" "" &&
        eventually '^[0-9].*None' transaction_tool describe-producers --topic "$name" --partition 0
}
offsets_topic() { # Reads the commits and the members of the group that "group" has run.
    local read=(tool org.apache.kafka.tools.consumer.ConsoleConsumer "${b[@]}" --topic __consumer_offsets --from-beginning --timeout-ms 8000)
    has "\"group\":\"$t-g\",\"topic\":\"$t-p\".*\"offset\":[0-9]" "$("${read[@]}" --formatter org.apache.kafka.tools.consumer.OffsetsMessageFormatter)" &&
        has "\"group\":\"$t-g\".*\"protocolType\":\"consumer\".*\"clientHost\"" \
            "$("${read[@]}" --formatter org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter)"
}
group_tools() { # Inspects a group of the KIP-848 protocol.
    local name=$t-848 command=(tool org.apache.kafka.tools.consumer.group.ConsumerGroupCommand "${b[@]}")
    topic "$name" 1 && perf "$name" 100 || return
    in_background org.apache.kafka.tools.consumer.ConsoleConsumer "${b[@]}" --topic "$name" --group "$name" --from-beginning \
        --command-property group.protocol=consumer
    eventually "$name  *0  *100  *100  *0 " "${command[@]}" --describe --group "$name" &&
        has "$name  *Consumer" "$("${command[@]}" --list --type consumer)" &&
        has 'uniform  *Stable  *1' "$("${command[@]}" --describe --group "$name" --state)" &&
        has "$name:0 .*$name:0" "$("${command[@]}" --describe --group "$name" --members --verbose)"
}
reassign() { # Moves a partition from node 1 to nodes 2 and 3.
    local name=$t-move command=(tool org.apache.kafka.tools.reassign.ReassignPartitionsCommand "${b[@]}")
    local topics=(tool org.apache.kafka.tools.TopicCommand "${b[@]}" --topic "$name") plan=(--reassignment-json-file "$work/plan.json")
    echo "{\"topics\":[{\"topic\":\"$name\"}],\"version\":1}" >"$work/topics.json"
    has Created "$("${topics[@]}" --create --replica-assignment 1)" &&
        has 'Proposed' "$("${command[@]}" --generate --topics-to-move-json-file "$work/topics.json" --broker-list 2,3)" || return
    echo "{\"partitions\":[{\"topic\":\"$name\",\"partition\":0,\"replicas\":[2,3]}],\"version\":1}" >"$work/plan.json"
    has 'Successfully started' "$("${command[@]}" "${plan[@]}" --execute --additional --throttle 1000000)" &&
        eventually 'Clearing topic-level throttles' "${command[@]}" "${plan[@]}" --verify &&
        eventually 'Replicas: 2,3.*Isr: 2,3' "${topics[@]}" --describe
}
kill_() {
    topic "$t-kill" 1
    tool org.apache.kafka.tools.ProducerPerformance --topic "$t-kill" --num-records 8000 --record-size 100 --throughput 1000 \
        --bootstrap-server "$KAFKA_BOOTSTRAP" >"$work/kill" &
    sleep 4
    "$COMPAT_KILL" "$t-kill" >/dev/null
    wait $!
    has '^8000 records sent' "$(cat "$work/kill")" && same "$(total "$t-kill")" 8000
}

# ---- commands ----

step() { tool "$@" && echo "finished $*" >&2; }
acls() { step org.apache.kafka.tools.AclCommand "${b[@]}" "$@"; }
alter() { has Completed "$(step kafka.admin.ConfigCommand "${b[@]}" --alter "$@")"; }
describe() { step kafka.admin.ConfigCommand "${b[@]}" --describe "$@"; }
roles() { # --add|--remove NAME
    acls "$1" --force --allow-principal "User:$2" --producer --consumer --topic "$2" --group "$2" --resource-pattern-type prefixed
}
# The default quotas are too high to slow the other clients down.
add() {
    has 'Adding ACLs' "$(roles --add "$1")" &&
        alter --user "$1" --add-config "SCRAM-SHA-256=[iterations=4096,password=$COMPAT_NEW_PASSWORD]" &&
        alter --user "$1" --add-config producer_byte_rate=20000 &&
        alter --client "$1" --add-config consumer_byte_rate=30000 &&
        alter --user-defaults --client-defaults --add-config consumer_byte_rate=900000000
}
remove() {
    local rules user
    rules=$(acls --list --topic "$1-1" --resource-pattern-type match) && user=$(describe --entity-type users) &&
        has "name=$1, patternType=PREFIXED" "$rules" && has "principal=User:$1, host=., operation=READ" "$rules" && echo "acl User:$1" &&
        has "'$1' are SCRAM-SHA-256=iterations=4096" "$user" && echo "user 4096" &&
        has "'$1' are producer_byte_rate=20000" "$user" && echo "quota 20000" &&
        has "client-id '$1' are consumer_byte_rate=30000" "$(describe --entity-type clients)" &&
        has "default user-principal, the default client-id are consumer_byte_rate=9" "$(describe --user-defaults --client-defaults)" &&
        same "$(roles --remove "$1" | grep -c Exception)" 0 &&
        alter --user "$1" --delete-config SCRAM-SHA-256 &&
        alter --user "$1" --delete-config producer_byte_rate
}
lag() { # TOPIC GROUP
    tool org.apache.kafka.tools.consumer.group.ConsumerGroupCommand "${b[@]}" --describe --group "$2" | awk -v topic="$1" '$2 == topic {print $6}'
}

if [ $# -gt 0 ]; then
    [ -z "${COMPAT_SECURITY:-}" ] || b+=(--command-config "$COMPAT_SECURITY/java.properties")
    case $1 in
    produce) seq -f 'v-%g' 0 9 | "${java[@]}" org.apache.kafka.tools.ConsoleProducer "${b[@]}" --topic "$2" --sync ;;
    consume)
        "${java[@]}" org.apache.kafka.tools.consumer.ConsoleConsumer "${b[@]}" --topic "$2" --group "$3" --from-beginning \
            --max-messages 10 | sed -u 's/^/received /'
        ;;
    *) "$@" ;;
    esac
    exit
fi

run() { # FEATURE COMMAND...
    local reason feature=$1
    [ -z "${COMPAT_FEATURES:-}" ] || grep -qw -- "${PART_OF:-$feature}" <<<"$COMPAT_FEATURES" || return 0
    if reason=$("${@:2}" 2>&1); then echo "pass $feature"; else
        echo "fail $feature ${reason//$'\n'/ }"
        failed=1
    fi
}
run create create
run produce produce
for c in gzip snappy lz4 zstd; do run $c codec $c; done
run idempotence idempotence
run time time_
run group group
PART_OF=group run offsets-topic offsets_topic
run offset offset
run out-of-range out_of_range
# These checks have no column in the client table. The first three reuse the topic of "produce".
PART_OF=produce run configs configs
PART_OF=produce run delete-records delete_records
PART_OF=produce run log-dirs log_dirs
PART_OF=produce run features features
PART_OF=create run reassign reassign
PART_OF=idempotence run transaction-tools transaction_tools
PART_OF=group run group-tools group_tools
run kill kill_
exit $failed
