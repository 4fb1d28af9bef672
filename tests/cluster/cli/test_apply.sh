#!/usr/bin/env bash
# test_apply.sh BUILD_DIR: tests `flotilla export` and `flotilla apply`, and runs docs/how-to/export-and-apply.md.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../.." && pwd)
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
clean_up() {
    for cluster in shop secure open; do flotilla local destroy --dir "$directory/$cluster" >/dev/null 2>&1 || true; done
    rm -rf "$directory"
}
trap clean_up EXIT
cd "$directory"

exits() { # STATUS PATTERN ARGUMENT...: runs flotilla, and matches its output as one line with single spaces.
    local status=0
    flotilla "${@:3}" >out 2>&1 || status=$?
    [ $status = "$1" ] || fail "flotilla ${*:3} exited with $status: $(cat out)"
    tr -s ' \n' ' ' <out | grep -qE -- "$2" || fail "flotilla ${*:3} did not print \"$2\": $(cat out)"
}
prints() { exits 0 "$@"; }
applies() { printf '%b\n' "$2" >f.yaml; prints "$1" apply -f f.yaml "${@:3}"; } # PATTERN YAML OPTION...
rejects() { printf '%b\n' "$2" >f.yaml; exits 1 "f.yaml:$1.*nothing was changed" apply -f f.yaml; } # PATTERN YAML
exports() { flotilla export >exported.yaml; diff -u "$1" exported.yaml || fail "the export differs from $1"; }
start() { # DIRECTORY OPTION...
    flotilla local start --dir "$@" >/dev/null
    eval "$(flotilla local env --dir "$1")"
}

# ---- mistakes that need no cluster ----

exits 2 'name one file' apply
exits 2 'name one file' apply -f a -f b
exits 1 'cannot open absent.yaml' apply -f absent.yaml
exits 1 'cannot read the file' apply -f .
rejects '1: the file is empty' ''
rejects '2: invalid YAML' 'topics:\n\tt:'
rejects '1: .*UTF-8' 'topics: \xff'
rejects '3: a second YAML document' 'topics:\n---\nqueues:'
rejects '1: unknown key "topic"; did you mean topics' 'topic:'
rejects '2: topics is already on line 1' 'topics:\ntopics:'
rejects '2: topics must be a mapping' 'topics:\n- t'
rejects '3: topic "t" is already on line 2' 'topics:\n  t:\n  t:'
rejects '2: "a b" is not a topic name' 'topics:\n  a b:'
rejects '2: .*reserved' 'topics:\n  __queue.1:'
rejects '3: partitions=0 is invalid.*f.yaml:4: .*did you mean retention.ms.* 2 mistakes' 'topics:\n  t:\n    partitions: 0\n    retension.ms: 1'
rejects '3: segment.bytes=1: out of range' 'topics:\n  t:\n    segment.bytes: 1'
rejects '3: replicas has no value' 'topics:\n  t:\n    replicas:'
rejects '3: retention.ms takes milliseconds or' 'topics:\n  t:\n    retention.ms: 1GiB'
rejects '4: rate is already on line 3' 'queues:\n  q:\n    rate: 1\n    rate: 2'
rejects '4: rate=fast is invalid' 'queues:\n  q:\n    ttl: 1s\n    rate: fast'
rejects '4: .*did you mean max-attempts' 'queues:\n  q:\n    ttl: 1s\n    max-atempts: 1'
rejects '4: invalid filter' 'queues:\n  q:\n    topic: t\n    filter: a = = 1'
rejects '3: paused is a state' 'queues:\n  q:\n    paused: true'
rejects '2: .*zero byte' 'queues:\n  "a\\0b":'
rejects '2: names that begin with amq. are reserved' 'queues:\n  amq.q:'
rejects '3: type=fan is invalid' 'exchanges:\n  e:\n    type: fan'
rejects '3: amq.topic is predefined' 'exchanges:\n  amq.topic:\n    type: topic'
rejects '4: a binding needs one destination' 'exchanges:\n  e:\n    bindings:\n    - routing-key: k'
rejects '4: x-match is invalid' 'exchanges:\n  amq.match:\n    bindings:\n    - {queue: q, match: {x-match: some}}'
rejects '2: move the queues' 'vhosts:\n  /:'
rejects '2: an ACL needs user' 'acls:\n- {user: u, topic: t, group: g, allow: [read]}'
rejects '2: an ACL needs operations' 'acls:\n- {user: u, topic: t}'
rejects '2: allow must be a list' 'acls:\n- {user: u, topic: t, allow: read}'
rejects '2: unknown operation "reed"; did you mean read' 'acls:\n- {user: u, topic: t, allow: [reed]}'
rejects '2: the host must be' 'acls:\n- {user: u, topic: t, host: example.com, allow: [read]}'
rejects '1: .*more than 20 mistakes' "{$(printf 'key%d: 1, ' {1..30})}"
rejects '1: the definitions need more than' \
    "vhosts: {v: &v {exchanges: {e: &e {bindings: [&b {queue: q}$(printf ', *b%.0s' {1..999})]}$(printf ', e%d: *e' {1..999})}}$(printf ', v%d: *v' {1..999})}"

# ---- the guide ----

"$root/tests/cluster/support/run_markdown.sh" <"$root/docs/how-to/export-and-apply.md" >guide.out 2>&1 ||
    fail "the guide: $(cat guide.out)"

# ---- an empty cluster reproduces an export ----

cat >all.yaml <<'EOF'
topics:
  "null":
    partitions: 1
    replicas: 1
  orders:
    partitions: 2
    replicas: 1
    cleanup.policy: compact,delete
    retention.ms: 3600000
exchanges:
  amq.headers:
    bindings:
    - queue: jobs
      match:
        empty: ""
        format: pdf
        present: null
        text: "null"
        x-match: any
  events:
    type: topic
    alternate: rest
    bindings:
    - exchange: rest
      routing-key: '#'
    - queue: jobs
      routing-key: '*.created'
  rest:
    auto-delete: true
    internal: true
queues:
  jobs:
    partitions: 2
    replicas: 1
    dead-letter-exchange: ""
    lease: 1m
  large:
    topic: orders
    filter: body.total > 100
  'é: #1': {}
vhosts:
  empty: {}
  shop:
    exchanges:
      events:
        type: fanout
        bindings:
        - queue: jobs
    queues:
      jobs: {}
acls:
- user: '*'
  cluster: true
  host: ::1
  allow: [describe]
- user: ann
  topic: ord
  prefix: true
  allow: [read, write]
  deny: [delete]
- user: ann
  queue: '@shop/jobs'
  allow: [read]
- user: ann
  schema: orders-value
  allow: [write]
EOF
echo '{}' >none.yaml
FLOTILLA_WEBHOOK_HOSTS=localhost:1 start secure --secure --nodes 1
exports none.yaml
prints '21 to create' apply -f all.yaml --dry-run
exports none.yaml
prints '21 created' apply -f all.yaml
exports all.yaml
prints '0 created, 0 changed, 21 unchanged' apply -f - <exported.yaml
flotilla export --json | prints '0 created, 0 changed, 21 unchanged' apply -f -
! flotilla export >/dev/full 2>out || fail "the export to a full disk succeeded"
flotilla user create guest --generate --new-password-file guest.password >/dev/null
prints 'warning: the ACLs are omitted' export --user guest --password-file guest.password

# Other spellings of the same values, defaults, state and internal topics are no difference.
applies '0 created, 0 changed, 3 unchanged' 'topics: {orders: {cleanup.policy: "delete, compact", retention.ms: 1h}}
queues: {jobs: {partitions: 2, lease: 60s, jitter: 20, dead-letter-exchange: ""}}
acls: [{user: "User:*", cluster: true, host: "0:0::1", allow: [describe]}]'
flotilla queue alter jobs --jitter 20 --paused true >/dev/null
echo record | flotilla produce null >/dev/null
flotilla consume null --group g --from beginning --count 1 >/dev/null
prints '__' topic list --all
prints '0 changed' apply -f all.yaml
exports all.yaml

# ---- impossible changes reject the entire file ----

rejects '4: topic "orders": partitions cannot shrink from 2 to 1' 'topics:\n  new:\n  orders:\n    partitions: 1'
rejects '3: exchange "rest": type cannot change from "direct" to "topic"' 'exchanges:\n  rest:\n    type: topic'
rejects '4: exchange "events" in vhost "shop": type cannot' 'vhosts:\n  shop:\n    exchanges:\n      events:'
rejects '2: queue "jobs": partitions cannot change from "2" to "1"' 'queues:\n  jobs:'
rejects '3: topic "absent" is neither in the file nor' 'queues:\n  new:\n    topic: absent'
rejects '4: queue "absent" is neither' 'exchanges:\n  new:\n    bindings:\n    - queue: absent'
rejects '3: topic "new": 3 replicas need as many nodes' 'topics:\n  new:\n    replicas: 3'
exports all.yaml

# ---- changes; whatever the file omits stays ----

changes='topics: {orders: {partitions: 3, retention.ms: 60000}}\nqueues: {jobs: {partitions: 2, lease: 1m, rate: 5}}'
applies 'partitions: 2 -> 3 retention.ms: 3600000 -> 60000 cleanup.policy: compact,delete -> \(default\)' "$changes" --dry-run
applies '"create":0,"change":2.*"done":2.*"name":"jobs".*\{"setting":"rate","new":"5"\}' "$changes" --json
sed -e '/^  orders:/,/retention/{s/partitions: 2/partitions: 3/; /cleanup/d; s/3600000/60000/}' \
    -e '/dead-letter-exchange/d; s/^    lease: 1m/&\n    rate: 5/' all.yaml >changed.yaml
exports changed.yaml
prints '"paused":"true"' queue describe jobs --json

# ---- a run that fails halfway can be repeated ----

echo 'a long password' >password
flotilla user create bob --new-password-file password >/dev/null
flotilla acl grant bob --topic 'bob.' --prefix --operation all >/dev/null
echo 'topics: {bob.a: , carl.a: }' >f.yaml
as_bob=(--user bob --password-file password)
exits 1 'stopped at topic "carl.a" \(line 1\) after 1 of 2 changes' apply -f f.yaml "${as_bob[@]}"
flotilla acl grant bob --topic 'carl.' --prefix --operation all >/dev/null
prints '1 created, 0 changed, 1 unchanged' apply -f f.yaml "${as_bob[@]}"

# A document that is sent compressed.
applies '1 unchanged' "topics: {bob.a: }\n#$(printf '%070000d' 0)" "${as_bob[@]}"

# ---- secrets ----

secrets='users: {carl: {password: "${CARL}"}}\nqueues: {hook: {webhook-url: "http://localhost:1/${TOKEN}", webhook-secret: "${HOOK}"}}'
hides() { ! grep -qF -e "$CARL" -e "$TOKEN" -e "${HOOK#whsec_}" out || fail "a secret was printed: $(cat out)"; }
new_secret() { head -c 24 /dev/urandom | base64; }
export CARL=$(new_secret) TOKEN=t$RANDOM$RANDOM
rejects '2: webhook-secret needs the environment variable HOOK, which is not set' "$secrets"
rejects '1: a password does not belong in the file' 'users: {carl: {password: plain}}'
rejects '1: user "carl" is new' 'users: {carl: }'
export HOOK=whsec_$(new_secret)
TOKEN=$TOKEN$(printf '%03000d' 0) rejects '2: webhook-url' "$secrets" && hides
applies '"create":2' "$secrets" --dry-run --json && hides
applies '2 created' "$secrets" && hides
applies '^0 created, 0 changed, 2 unchanged' "$secrets"
export CARL=$(new_secret) HOOK=whsec_$(new_secret)
applies 'webhook-secret: \(hidden\) -> \(hidden\).* password: \(hidden\) -> \(hidden\).* 2 changed' "$secrets" && hides
applies '^0 created, 0 changed, 2 unchanged' "$secrets"
echo "$CARL" >carl.password
prints 'carl yes' user whoami --user carl --password-file carl.password
prints 'users: .*carl: \{\}' export --users

# ---- schemas ----

record() { echo "{\"type\": \"record\", \"name\": \"$1\", \"fields\": [$2]}"; }
mkdir avro
record Money '{"name": "cents", "type": "long"}' >avro/money.avsc
record Bill '{"name": "sum", "type": "Money"}' >avro/bill.avsc
echo 'schemas: {bill: {file: bill.avsc, references: {Money: money}, compatibility: full}, money: {file: money.avsc}}' >avro/f.yaml
prints 'schema money .* schema bill .* 2 created' apply -f avro/f.yaml
prints '^0 created, 0 changed, 2 unchanged' apply -f avro/f.yaml
flotilla export | prints '^0 created, 0 changed' apply -f -
cp avro/money.avsc first.avsc
record Money '{"name": "cents", "type": "string"}' >avro/money.avsc
exits 1 'schema "money": it is incompatible.*nothing was changed' apply -f avro/f.yaml
record Money '{"name": "cents", "type": "long"}, {"name": "tax", "type": "long", "default": 0}' >avro/money.avsc
prints 'version 1 -> money.avsc .* version 1 -> bill.avsc .* 2 changed' apply -f avro/f.yaml
prints '^0 created, 0 changed, 2 unchanged' apply -f avro/f.yaml
rejects '1: schema "money": the file has version 1' 'schemas: {money: {file: first.avsc}}'
rejects '1: schema "new": ' 'schemas: {new: {schema: "{"}}'
rejects '1: the references of .* form a cycle' 'schemas: {a: {schema: x, references: {b: b}}, b: {schema: x, references: {a: a}}}'

# ---- pruning ----

exits 2 'only with --prune' apply -f f.yaml --delete-data
flotilla queue send jobs waiting >/dev/null
flotilla queue create large.dead >/dev/null
kept='topics: {}\nexchanges: {}\nvhosts: {}\nschemas: {}\nqueues: {large: {topic: orders, filter: body.total > 100}}'
flotilla export >before.yaml
applies '"action":"delete","kind":"topic","name":"null"[^}]*"contents":"holds 1 record"' "$kept" --prune --dry-run --json
exits 1 'queue "jobs" holds 1 message.*nothing was changed' apply -f f.yaml --prune --yes
exports before.yaml
applies 'keep queue large.dead queue "large" uses it.*keep topic orders queue "large" uses it.* 2 kept' "$kept" --prune --delete-data
applies '0 created, 0 changed, 1 unchanged, 0 deleted, 2 kept' "$kept" --prune
prints '^topics: orders: [^:]*(: [^:]*){3}queues: large: [^:]*(: [^:]*){2}large.dead: \{\} acls:' export
prints '__consumer_offsets' topic list --all

# An administrator who is no super user keeps its access, also when it changes its own password.
flotilla acl grant carl --cluster --operation all >/dev/null
applies 'keep user admin .*delete user bob|delete user bob .*keep user admin' 'users: {}\nacls: []' --prune --dry-run
CARL=$(new_secret) applies 'delete user bob.*keep acl allow carl to all cluster it is your own access' \
    'users: {carl: {password: "${CARL}"}}\nacls: []' --prune --user carl --password-file carl.password
prints '^USER[^a-z]*admin [^c]*carl [^a-z]*(no|iterations|[^a-z])*$' user list

# Another run has created the user, but not set its tags, while this one waits to print its long plan.
dan() { printf 'users: {dan: {password-hash: "md5:AAAAAAAAAAAAAAAAAAAAAAAAAAA="%s}}\n' "$1"; }
dan '' >half.yaml
{ dan ', tags: [monitoring]'; echo 'acls:'; printf -- '- {user: dan, group: g%0240d, allow: [read]}\n' $(seq 400); } >whole.yaml
flotilla apply -f whole.yaml | { read -r _; prints '1 created' apply -f half.yaml; cat >/dev/null; } ||
    fail "a run stopped because one of its steps was half done"
prints '0 created, 0 changed' apply -f whole.yaml

{ dan ', tags: [monitoring]' | sed s/dan/eve/; echo 'topics: {raced: {partitions: 1}}'; } >raced.yaml
runs=()
for i in $(seq 9); do
    flotilla apply -f raced.yaml >"raced-$i.out" 2>&1 &
    runs+=($!)
done
for run in "${runs[@]}"; do wait "$run" || fail "a concurrent run failed: $(cat raced-*.out)"; done
flotilla local destroy --dir secure >/dev/null
unset "${!FLOTILLA_@}"

# ---- replicas, and a cluster without access control ----

start open
applies 'users and ACLs are skipped.* 0 created' 'acls: [{user: u, topic: t, allow: [read]}]' --optional-access
applies '2 created' 'topics: {t: {partitions: 1, replicas: 1}}\nqueues: {q: {replicas: 1}}'
applies 'topic t replicas: 1 -> 3 change queue q replicas: 1 -> 3' 'topics: {t: {replicas: 3}}\nqueues: {q: {replicas: 3}}'
printf 'topics:\n  t:\n    partitions: 1\n    replicas: 3\nqueues:\n  q:\n    replicas: 3\n' >moved.yaml
# The export may come from a node that has not applied the last change yet.
for _ in $(seq 100); do flotilla export | cmp -s - moved.yaml && break; sleep 0.1; done
exports moved.yaml

# Debian installs pika for its own Python.
if /usr/bin/python3 -c 'import pika' 2>/dev/null; then
    /usr/bin/python3 - <<'EOF' >exported.yaml
import os, pika, subprocess
channel = pika.BlockingConnection(pika.URLParameters(os.environ["AMQP_URL"].split(",")[0])).channel()
for queue in channel.queue_declare("mine", exclusive=True), channel.queue_declare("", durable=True):
    channel.queue_bind(queue.method.queue, "amq.fanout")
subprocess.run(["flotilla", "export"], check=True)
EOF
    diff -u moved.yaml exported.yaml || fail "the export has an exclusive or generated queue"
else
    echo "skipped without pika: exclusive queues"
fi

# Another run does some of the steps, while this one waits to print a plan that exceeds the pipe's buffer.
bindings() { # COUNT
    printf 'exchanges:\n  shared:\n    bindings:\n'
    for i in $(seq "$1"); do printf '    - {queue: q, routing-key: k%0240d}\n' "$i"; done
}
bindings 400 >all.yaml
bindings 1 >some.yaml
flotilla apply -f all.yaml | { read -r _; prints '2 created' apply -f some.yaml; cat >/dev/null; } ||
    fail "a run stopped because some of its steps were done"
prints '0 created, 0 changed, 401 unchanged' apply -f all.yaml
echo "export and apply work"
