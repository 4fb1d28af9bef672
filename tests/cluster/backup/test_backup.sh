#!/usr/bin/env bash
# Tests the procedures of docs/how-to/copy-data.md: copying a topic's records to another topic, copying data
# directories, and copying schemas.
set -euo pipefail
export PATH=$1:$PATH
directory=$(mktemp -d)
cluster=$directory/c
trap 'flotilla local destroy --dir "$cluster" >/dev/null 2>&1 || true; rm -rf "$directory"' EXIT

fail() { echo "FAILED: $*" >&2; exit 1; }
records() { flotilla consume "$1" --from beginning --exit-at-end --format '%k\t%s\n'; }
same() { cmp -s <(sort "$1") <(sort "$2") || fail "$3: $(diff <(sort "$1") <(sort "$2") | head -5)"; }
orders() { for ((i = $1; i < $2; i++)); do printf 'key-%d\torder %d of café\n' $((i % 97)) "$i"; done; }
tab=$(printf '\t')

flotilla local start --nodes 3 --dir "$cluster" >/dev/null
eval "$(flotilla local env --dir "$cluster")"
flotilla topic create orders --partitions 3 >/dev/null
flotilla topic create orders-restored --partitions 3 >/dev/null
orders 0 5000 >"$directory/sent"
flotilla produce orders --key-separator "$tab" <"$directory/sent" >/dev/null

# Copy topics while the cluster runs. The records include newlines, tabs, binary data, null keys and null
# values.
flotilla topic create odd --partitions 3 >/dev/null
flotilla topic create odd-restored --partitions 3 >/dev/null
for ((i = 0; i < 300; i++)); do
    printf '{"partition":%d,"timestamp":%d,"key":null,"value":"%d\\n\\t\\u0000","headers":[{"name":"n","value":null}]}\n' $((i % 2)) $((1700000000000 + i)) $i
    printf '{"partition":2,"timestamp":%d,"key_base64":"/w==","value":null,"headers":[]}\n' $((1700000000000 + i))
done >"$directory/odd"
flotilla topic alter odd --config retention.ms=-1 >/dev/null
flotilla topic alter odd-restored --config retention.ms=-1 >/dev/null
flotilla produce odd --from-json <"$directory/odd"
in_order() { flotilla consume "$1" --partition "$2" --from beginning --exit-at-end --json | sed 's/"topic":"[^"]*",//; s/"offset":[0-9]*,//'; }
for topic in orders odd; do
    flotilla consume $topic --from beginning --exit-at-end --json | gzip >"$directory/$topic.gz"
    gzip -dc "$directory/$topic.gz" | flotilla produce $topic-restored --from-json
    for partition in 0 1 2; do
        in_order $topic $partition >"$directory/was"
        [ -s "$directory/was" ] || fail "$topic/$partition is empty"
        in_order $topic-restored $partition | cmp -s - "$directory/was" || fail "$topic-restored/$partition differs from $topic/$partition"
    done
done

# Copy the schemas with the guide's commands, here into the same registry after it was emptied.
guide=$(sed -n '/^```sh/,/^```$/{/^```/!p}' "$(dirname "$0")/../../../docs/how-to/copy-data.md")
registry() { curl -sS --fail-with-body "$FLOTILLA_HTTP$1" "${@:2}"; }
has_schemas() { registry '/schemas?deleted=true' | cmp -s - "$directory/schemas.json" || fail "the schemas differ $1"; }
(
    cd "$directory"
    FROM=$FLOTILLA_HTTP TO=$FLOTILLA_HTTP
    registry /subjects/z%2Fp/versions -d '{"schemaType": "PROTOBUF", "schema": "message P {}"}'
    registry /subjects/a/versions -d '{"schemaType": "PROTOBUF", "schema": "import \"p\";", "references": [{"name": "p", "subject": "z/p", "version": 1}]}'
    registry /subjects/a -X DELETE
    registry /subjects/a/versions -d '{"schema": "\"int\""}'
    eval "$(head -1 <<<"$guide")"
    for path in {a,z%2Fp}\?permanent={false,true}; do registry "/subjects/$path" -X DELETE; done
    eval "$(tail -n +2 <<<"$guide")"
) >/dev/null
has_schemas "after the copy"

# Kill all nodes, which is harder to recover from than a clean stop. Then verify and archive their data
# directories.
flotilla local stop --now --dir "$cluster" >/dev/null
for n in 1 2 3; do
    flotilla log verify "$cluster/node-$n/data" >/dev/null || fail "node $n: corruption before the backup"
    tar --sparse -cf "$directory/node-$n.tar" -C "$cluster/node-$n" data
done
flotilla local start --dir "$cluster" >/dev/null
orders 5000 6000 | flotilla produce orders --key-separator "$tab" >/dev/null
[ "$(records orders | wc -l)" -eq 6000 ] || fail "records are missing after the start"

# Delete all data directories and restore two of them. The third node starts empty. That is enough only
# because every partition has a replica on each of the three nodes.
flotilla local stop --now --dir "$cluster" >/dev/null
rm -rf "$cluster"/node-?/data
for n in 1 3; do tar -xf "$directory/node-$n.tar" -C "$cluster/node-$n"; done
flotilla local start --dir "$cluster" >/dev/null
records orders >"$directory/back"
same "$directory/sent" "$directory/back" "the restored records differ"
has_schemas "after the restore"
for ((i = 0; i < 300; i++)); do
    [ "$(flotilla cluster status --json | grep -o '"under_replicated":[0-9]*')" = '"under_replicated":0' ] && break
    sleep 0.05
done
flotilla local stop --now --dir "$cluster" >/dev/null
for n in 1 2 3; do flotilla log verify "$cluster/node-$n/data" >/dev/null || fail "node $n: corruption after the restore"; done
echo "backed up and restored"
