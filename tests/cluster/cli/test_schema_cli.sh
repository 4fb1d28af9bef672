#!/usr/bin/env bash
# Tests `flotilla schema` against three nodes: formats, evolution, references, settings, deletion and ACLs.
# Also tests how `flotilla produce` handles records that violate a contract.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
trap 'flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"
export XDG_CONFIG_HOME=$directory/config

exits() { # STATUS PATTERN ARGUMENT...: runs flotilla, and matches its output as one line with single spaces.
    local status=0 text
    timeout 120 flotilla "${@:3}" >out 2>&1 || status=$?
    [ -z "${VERBOSE:-}" ] || printf '$ %s\n%.600s\n' "${*:3}" "$(cat out)"
    [ $status = "$1" ] || fail "flotilla ${*:3} exited with $status: $(cat out)"
    text=$(tr -s ' \n' ' ' <out)
    grep -qE -- "$2" <<<"$text" || fail "flotilla ${*:3} did not print \"$2\": $(cat out)"
}
prints() { exits 0 "$@"; }
as_alice() { FLOTILLA_USER=alice FLOTILLA_PASSWORD_FILE=$directory/alice.password "$@"; }
start() {
    flotilla local start --dir c "$@" >/dev/null
    eval "$(flotilla local env --dir "$directory/c")"
}

order() { echo '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}'"${1:-}]}"; }
order >v1.avsc
order ', {"name": "note", "type": "string", "default": ""}' >v2.json
order ', {"name": "price", "type": "int"}, {"name": "tax", "type": "int"}' >bad.avsc
echo 'syntax = "proto3"; message Money { int64 cents = 1; }' >money.proto
echo 'syntax = "proto3"; import "money.proto"; message Invoice { Money total = 1; }' >invoice.proto
echo '{"type": "object", "properties": {"n": {"type": "integer"}}}' >count.json

# ---- mistakes that need no cluster ----

exits 2 'give the schema with --file' schema register s
exits 2 'avro, protobuf or json' schema register s -f v1.avsc --format xml
for reference in money =money a= a=money:0 a=money:99999999999; do
    exits 2 'NAME=SUBJECT' schema register s -f v1.avsc --reference $reference
done
exits 1 'cannot read missing.avsc' schema check s -f missing.avsc
exits 1 'limited to 1 MiB' schema check s -f /dev/zero
exits 1 ':1:.*invalid JSON' schema check s -f - <<<'{"type": }'
exits 1 'could be Avro or JSON Schema' schema check s -f - <<<'{"type": "string"}'
exits 2 'either a subject' schema show s --id 1

# ---- a list of several pages ----

start --nodes 1
python3 - <<'PYTHON'
import concurrent.futures, os, urllib.request
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
def register(n):
    url = f"{os.environ['SCHEMA_REGISTRY_URL']}/subjects/s{n}/versions"
    opener.open(urllib.request.Request(url, rb'{"schema": "\"int\""}', {"Content-Type": "application/json"}), timeout=60).close()
list(concurrent.futures.ThreadPoolExecutor(8).map(register, range(1000, 2100)))
PYTHON
flotilla schema list | awk 'NR > 1 { print $1 }' | diff - <(seq -f s%g 1000 2099) || fail "the list of subjects is wrong"
flotilla local destroy --dir c >/dev/null

# ---- evolution ----

start --nodes 3 --secure
prints '^\{"items":\[\],"total":0\} $' schema list --json
prints 'no version to compare' schema check orders-value -f v1.avsc
for _ in 1 2; do prints 'version 1 of orders-value \(AVRO, id 1\)' schema register orders-value -f v1.avsc; done
prints 'is compatible' schema check orders-value -f v2.json
prints '"version":2,"id":2,"format":"AVRO"' schema register orders-value -f v2.json --json
problems='MISSING_DEFAULT_VALUE at [^ ]*price.*MISSING_DEFAULT_VALUE at [^ ]*tax'
exits 1 "$problems.*version 2" schema check orders-value -f bad.avsc
exits 1 "\"compatible\":false.*$problems.*version 1" schema check orders-value -f bad.avsc --version 1 --json
exits 1 "not registered.*$problems" schema register orders-value -f bad.avsc
exits 1 'invalid AVRO schema' schema check orders-value -f count.json --format avro
prints 'version 2 of orders-value.*note' schema show orders-value
prints '"subject":"orders-value","version":1' schema show --id 1 --json
flotilla schema show orders-value --version 1 >shown 2>/dev/null
prints 'version 1 of' schema register orders-value -f shown
exits 1 'version 9 .* not found' schema show orders-value --version 9

# ---- formats and references ----

prints 'JSON, id 3' schema register counts-value -f count.json
prints 'PROTOBUF, id 4' schema register money -f - <money.proto
exits 1 'money.proto' schema register invoices-value -f invoice.proto
exits 1 'register it first' schema register invoices-value -f invoice.proto --reference money.proto=money:2
prints 'id 5' schema register invoices-value -f invoice.proto --reference money.proto=money
prints 'reference money.proto=money:1 .*message Invoice' schema show invoices-value
prints '"references":\[\{"name":"money.proto","subject":"money","version":1\}\]' schema show --id 5 --json
exits 1 'refer' schema delete money
prints 'FORMAT counts-value 1 3 JSON invoices-value 1 5 PROTOBUF money 1 4 PROTOBUF orders-value 2 2 AVRO $' schema list
prints 'FORMAT money 1 4 PROTOBUF $' schema list --prefix m

# ---- violations ----

# A batch has more offenders than one response names, and many batches are in flight.
seq 20000 | awk '{ printf "{\"n\":%s,\"pad\":\"%0100d\"}\n", $1 % 9 == 0 || ($1 > 5000 && $1 < 5500) ? "\"x\"" : $1, 0 }' >mixed
for codec in none zstd; do
    flotilla topic create $codec --partitions 1 --config value.schema.validation=payload \
        --config value.schema.subject=counts-value >/dev/null
    exits 1 "$(grep -c x mixed) of 20000 records were not" produce $codec --file mixed --compression $codec
    sed -n 's/.*: line \([0-9]*\) was rejected: .*\$\.n.*/\1/p' out | cmp - <(grep -n x mixed | cut -d: -f1) ||
        fail "the wrong lines were reported"
    flotilla consume $codec --exit-at-end | cmp - <(grep -v x mixed) || fail "the valid records are not stored in order"
done
exits 1 'record 2 was rejected: .*\$\.n.*has not committed.*would fail again' \
    produce none '{"n":1}' '{"n":"x"}' --transactional-id t
flotilla consume none --exit-at-end | cmp - <(grep -v x mixed) || fail "a record of the failed transaction is visible"

# ---- settings ----

prints 'compatibility BACKWARD global mode READWRITE global' schema config orders-value
prints 'compatibility FORWARD subject' schema config orders-value --compatibility forward
prints 'version 3 of' schema register orders-value -f bad.avsc
for _ in 1 2; do prints 'BACKWARD global' schema config orders-value --compatibility default; done
exits 1 'use NONE, BACKWARD' schema config --compatibility sideways
exits 1 'subject.* 1 to' schema config '' --compatibility none
prints '"mode":\{"value":"READONLY"' schema config --mode readonly --json
exits 1 'READONLY|read-only' schema register other -f v1.avsc
prints 'READWRITE' schema config --mode default
exits 1 'force' schema config money --mode import
prints 'IMPORT subject' schema config money --mode import --force

# ---- ACLs ----

flotilla user create alice --generate --new-password-file alice.password >/dev/null
as_alice prints '^\{"items":\[\],"total":0\} $' schema list --json
as_alice exits 1 'lacks the right to read.*acl explain' schema show orders-value
flotilla acl grant alice --operation read --schema orders-value >/dev/null
as_alice prints 'FORMAT orders-value 3 6 AVRO $' schema list
as_alice prints 'is compatible' schema check orders-value -f v1.avsc
as_alice prints 'Order' schema show --id 1
as_alice exits 1 'lacks the right to read' schema show --id 4
as_alice exits 1 'lacks the right to write' schema register orders-value -f v1.avsc
as_alice exits 1 'lacks the right to delete' schema delete orders-value --if-exists
as_alice exits 1 'lacks the right to alter-configs' schema config orders-value --compatibility none
flotilla acl grant alice --operation write --schema own >/dev/null
as_alice exits 1 "right to read on the schema subject 'money'" schema register own -f invoice.proto --reference money.proto=money
as_alice prints 'version 1 of own' schema register own -f v2.json
as_alice exits 1 "$problems" schema register own -f bad.avsc

# ---- deletion, with a node down ----

flotilla local kill 1 --dir c >/dev/null
exits 1 'soft' schema delete orders-value --version 1 --permanent --timeout 60s
prints 'soft-deleted version 1 of orders-value' schema delete orders-value --version 1
exits 1 'already soft-deleted' schema delete orders-value --version 1
prints '^\{\} $' schema delete orders-value --version 1 --if-exists --json
prints 'FORMAT orders-value 2 2 AVRO orders-value 3 6 AVRO $' schema list orders-value
prints 'STATE orders-value 1 1 AVRO deleted orders-value 2 2 AVRO active' schema list orders-value --deleted
prints 'Order' schema show --id 1
prints 'soft-deleted subject orders-value' schema delete orders-value --yes
prints 'version 3 .*soft-deleted' schema show orders-value --deleted
prints 'permanently deleted' schema delete orders-value --permanent
exits 1 'not found' schema list orders-value --deleted
prints 'does not exist' schema delete orders-value --if-exists
