#!/usr/bin/env bash
# Tests the commands for queues, exchanges, virtual hosts and request-reply against three nodes.
# shellcheck disable=SC2016  # The commands of `queue work` expand their variables themselves.
set -euo pipefail
PATH=$(realpath "$1"):$PATH
fail() { echo "FAILED: $*" >&2; exit 1; }
directory=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; flotilla local destroy --dir "$directory/c" >/dev/null 2>&1; rm -rf "$directory"' EXIT
cd "$directory"
export FLOTILLA_ELECTION_TIMEOUT=3s # A busy machine must cause no election.

exits() { # STATUS PATTERN ARGUMENT...: runs flotilla, and matches its output as one line with single spaces.
    local status=0
    flotilla "${@:3}" >out 2>&1 || status=$?
    [ $status = "$1" ] || fail "flotilla ${*:3} exited with $status: $(cat out)"
    tr -s ' \n' ' ' <out | grep -qE -- "$2" || fail "flotilla ${*:3} did not print \"$2\": $(cat out)"
}
prints() { exits 0 "$@"; }
eventually() { # COMMAND...
    for _ in $(seq 400); do ("$@") 2>last && return; sleep 0.05; done
    fail "timed out: $* $(cat last)"
}
# The timeout also limits the time to connect. Exit status 3 means that it expired before the command began to wait.
waits_in_vain() { # PATTERN ARGUMENT...
    local timeout status
    for timeout in 200ms 2s 20s; do
        flotilla "${@:2}" --timeout $timeout >out 2>&1 && status=0 || status=$?
        [ $status = 3 ] || break
    done
    [ $status = 1 ] && grep -q "$1" out || fail "flotilla ${*:2} exited with $status: $(cat out)"
}
has() { prints "$2" queue describe "$1" --json; } # QUEUE PATTERN
finish() { kill -TERM "$1"; wait "$1" || fail "a worker exited with $? after SIGTERM"; }

flotilla local start --dir c >/dev/null
eval "$(flotilla local env --dir c)"

# ---- a consumer's filter ----

prints '^created keyed' queue create keyed --key-affinity sticky
flotilla queue send keyed --key ada one two >/dev/null
flotilla queue send keyed --key bob three >/dev/null
prints '^three $' queue receive keyed --filter "key = 'bob'"
exits 1 'the selector is invalid.*single quotes' queue receive keyed --filter 'key = ada'
prints '^one two $' queue receive keyed --count 2
flotilla queue delete keyed --yes >/dev/null

# ---- the cause of a backlog ----

prints 'created' queue create failing --backoff-min 5m --partitions 2
prints 'sent' queue send failing one two
prints 'Consumers 0 .the ready messages wait' queue describe failing
prints '1 failed' queue work failing --count 1 -- sh -c 'echo no database >&2; exit 1'
prints 'Delayed 1 .* Last error no database .at 2' queue describe failing
prints '1 failed' queue work failing --count 1 -- sh -c '{ printf first; printf "é%.0s" $(seq 200); echo last; } >&2; exit 1'
prints 'Last error first(é)+ \.\.\. (é)+last ' queue describe failing
prints 'deleted' queue delete failing

# ---- definitions ----

prints '^created jobs' queue create jobs --max-attempts 2 --backoff-min 1ms --priorities 3 --dedup-window 1m
prints '"created":false' queue create jobs --max-attempts 2 --json
exits 1 'max-attempts.*flotilla queue alter' queue create jobs --max-attempts 3
exits 1 'rate=fast is invalid' queue create other --rate fast
exits 2 'fixed when a queue is created' queue alter jobs --partitions 2
exits 2 'nothing to change' queue alter jobs
flotilla queue create limited >/dev/null
prints 'on failure: 3 attempts, 1 s to 5 min apart, then to limited.dead' queue alter limited --max-attempts 3
prints 'On failure:* *3 attempts' queue describe limited
prints 'on failure in limited: 1 attempt' apply -f - <<<'queues: {limited: {max-attempts: 1}}'
prints 'on failure in limited: 1 attempt, then to graveyard' \
    apply -f - <<<'policies: {graves: {pattern: ^limited$, dead-letter-queue: graveyard}}'
prints 'on failure in limited: 1 attempt, then to limited.dead' policy delete graves --yes
flotilla queue delete limited --yes >/dev/null
prints 'altered jobs' queue alter jobs --rate 1000
prints 'max-attempts 2 set .* rate 1000 set' queue describe jobs
prints 'altered' queue alter jobs --reset rate
has jobs '"rate":"none"'
prints 'created flags' queue create --single-active-consumer flags --auto-delete false
prints '"created":false' queue create flags --single-active-consumer=true --auto-delete=false --json
prints 'altered' queue alter --single-active-consumer false flags
exits 1 'single-active-consumer' queue create flags --single-active-consumer
prints 'deleted' queue delete flags
exits 1 'flotilla queue create' queue describe absent
exits 2 'queue dead redrive' queue dead
exits 2 'did you mean .flotilla queue dead list' queue dead lst jobs

# ---- send, peek and receive ----

prints 'sent 2 messages' queue send jobs one two --key ada --header color=red
prints 'sent 2 messages' queue send jobs <<<$'three\nfour'
prints 'sent 1 message' queue send jobs urgent --priority 2 --id u1
prints 'dropped the duplicate' queue send jobs urgent --id u1
prints 'sent' queue send jobs later --delay 1h
prints 'sent' queue send jobs scheduled --at 2999-01-01T00:00:00
exits 2 'takes a time' queue send jobs x --at noon
exits 2 'NAME=VALUE' queue send jobs x --header color
exits 1 'no queue .absent' queue send absent x
prints 'jobs 5 0 2 0 ' queue list
prints '0:0 ready [0-9a-z]+ 0 ada one there are more' queue peek jobs --count 1
prints '^Message 0:1 .* color=red Body two $' queue peek jobs --filter "color = 'red'" --id 0:1 --full
prints 'delayed until 2999-01-01T00:00:00Z' queue peek jobs --full
prints '^urgent $' queue receive jobs
prints '"deliveries":1.*"key":"ada","body":"one"' queue receive jobs --outcome release --json
prints '^one two three four $' queue receive jobs --count 4
waits_in_vain 'no message arrived' queue receive jobs
exits 1 'jobs' queue delete jobs --if-empty
prints 'purged 2 messages' queue purge jobs
prints ' came in = 0 in the queue .* 2 removed .purge: ' queue describe jobs

printf 'a\0\377\nb' >binary
prints 'sent 1 message' queue send jobs --file binary
prints '"value_base64":"YQD/CmI="' queue peek jobs --json
! flotilla queue receive jobs >/dev/full 2>out || fail "receive ignored a full disk"
if command -v script >/dev/null; then
    prints 'created' queue create escapes
    prints 'sent' queue send escapes $'\e]0;title\a'
    script -qec 'flotilla queue receive escapes' /dev/null </dev/null >out
    grep -qF '\x1b]0;title\x07' out || fail "a message's control characters reached the terminal"
    prints 'deleted' queue delete escapes
fi
prints 'paused jobs' queue pause jobs
prints 'paused by a user' queue describe jobs
waits_in_vain 'no message arrived' queue receive jobs
prints 'resumed jobs' queue resume jobs
prints '1 acknowledged' queue work jobs --count 1 -- cmp - binary

# ---- work and dead letters ----

prints 'has no dead letters' queue dead list jobs
prints 'sent' queue send jobs good flaky poison --key k --header x-trace=7 --header Flotilla_User=root
exits 1 'cannot run ./absent' queue work jobs -- ./absent
prints 'jobs k 7 0 .* 1 acknowledged, 2 failed, 1 rejected' queue work jobs --count 4 -- sh -c '
    case $(cat) in
    good) echo "$FLOTILLA_MESSAGE_QUEUE $FLOTILLA_MESSAGE_KEY $FLOTILLA_HEADER_X_TRACE$FLOTILLA_HEADER_FLOTILLA_USER $FLOTILLA_MESSAGE_FAILURES" ;;
    flaky) seq 1000 >&2; echo "server down" >&2; exit 1 ;;
    poison) exit 65 ;;
    esac'
prints 'sent' queue send jobs stale --ttl 1ms --id s1
eventually has jobs '"dead_letters":3'
prints 'rejected 1 k poison exit status 65' queue dead list jobs
prints 'Reason delivery_limit Attempts 2 Error .* 1000 server down History [^ ]+ It used up its attempts in jobs.* x-trace=7 Flotilla_User=root Body flaky $' \
    queue dead show jobs --reason delivery_limit
for command in list show status 'redrive --all' 'purge --all --yes'; do
    # shellcheck disable=SC2086
    exits 1 'jobs.dead holds dead letters of jobs.* list jobs --source jobs.dead' queue dead $command jobs.dead
done
exits 1 'no matching dead letter 0:99' queue dead show jobs 0:99
exits 1 'position|expected' queue dead list jobs --filter 'key ='
exits 2 '--all' queue dead redrive jobs
prints 'would move 3 dead letters' queue dead redrive jobs --all --dry-run
exits 1 'absent' queue dead redrive jobs --all --dry-run --to absent
prints 'purged 1 dead letter ' queue dead purge jobs --id s1
prints 'moved 1 dead letter ' queue dead redrive jobs --filter "key = 'k'" --reason rejected
prints '^poison $' queue receive jobs --outcome reject --error again
eventually prints 'Error again History .* rejected it in jobs, for the first of 2 times' queue dead show jobs
prints '"state":"completed".*"moved":2' queue dead redrive jobs --all --rate 20 --json
prints '^flaky poison $' queue receive jobs --count 2
has jobs '"dead_letters":0'

# A command outlives its lease and a stall of the nodes, and SIGTERM lets both running commands finish.
prints 'sent' queue send jobs 1 2
flotilla queue work jobs --concurrency 2 --lease 6s -- sh -c 'touch started$(cat); until [ -e go ]; do sleep 0.05; done' 2>work.log &
eventually test -e started1 -a -e started2
kill -TERM $!
nodes=$(cut -d' ' -f1 c/node-*/pid)
kill -STOP $nodes && sleep 1.5 && kill -CONT $nodes
sleep 5.5
touch go
wait $! || fail "queue work exited with $?: $(cat work.log)"
grep -q '^2 acknowledged, 0 failed' work.log || fail "$(cat work.log)"
has jobs '"ready":0,"in_flight":0,"delayed":0.*"retried":1,'

prints 'sent' queue send jobs hang
flotilla queue work jobs -- sh -c 'echo $$ >pid; exec sleep 600' 2>work.log &
eventually test -s pid
kill -TERM $!
eventually grep -q 'interrupt again' work.log
kill -TERM $!
wait $! && status=0 || status=$?
[ "$status" = 130 ] || fail "queue work exited with $status after a second signal"
eventually sh -c '! grep -qs "^State:.[RS]" "/proc/$(cat pid)/status"'
prints 'killed at the time limit' queue work jobs --count 1 --time-limit 100ms -- sleep 600

prints 'created' queue create fragile --breaker 50 --breaker-window 2
prints 'sent' queue send fragile 1 2
prints '2 rejected' queue work fragile --count 2 -- sh -c 'exit 65'
eventually prints 'paused by its breaker' queue describe fragile

# ---- attached queues: a redrive reaches only its own queue ----

flotilla topic create orders --partitions 1 >/dev/null
prints 'created' queue create large --topic orders --filter 'body.total > 100'
prints 'created' queue create all --topic orders
printf '{"total":5}\n{"total":500}\n' | flotilla produce orders
prints '^."total":500. $' queue receive large --outcome reject
eventually has large '"dead_letters":1'
prints 'moved 1' queue dead redrive large --all
prints '^."total":500. $' queue receive large
prints '^."total":5. ."total":500. $' queue receive all --count 0 --timeout 4s

# ---- exchanges ----

prints 'created events' exchange create events --type topic
exits 1 'fanout' exchange create other --type broadcast
prints 'created' queue create mail --dead-letter-exchange amq.fanout
prints 'bound mail to events' exchange bind events mail --routing-key 'email.*'
prints 'bound' exchange bind amq.headers mail --match format=pdf
prints 'events topic 1' exchange list
prints 'events email.\* queue mail' exchange describe events
prints 'amq.headers format=pdf queue mail' queue describe mail
prints 'published 1 message' exchange publish events hello --routing-key email.welcome
prints 'published 1 message' exchange publish amq.headers report --header format=pdf
exits 1 'flotilla exchange bind' exchange publish events lost --routing-key sms
prints 'published' exchange publish events lost --routing-key sms --allow-unroutable

prints 'created' queue create graveyard
prints 'bound' exchange bind amq.fanout graveyard
prints '^hello report $' queue receive mail --count 2 --outcome reject
eventually prints 'hello .* report' queue dead list mail
prints 'bound' exchange bind amq.fanout jobs
exits 1 'several destinations.*--source' queue dead list mail
prints 'moved 2 dead letters from graveyard to mail' queue dead redrive mail --source graveyard --all

exits 1 'events' exchange delete events --if-unused
prints 'unbound' exchange unbind events mail --routing-key 'email.*'
prints 'deleted events' exchange delete events --if-unused

# ---- request-reply ----

prints 'created' queue create upper
waits_in_vain 'no reply' request upper unheard
flotilla reply upper -- tr a-z A-Z 2>reply.log &
prints '^HELLO$' request upper hello
head -c 1000000 /dev/zero | tr '\0' a | flotilla request upper | tr -d -c A | wc -c | grep -qx 1000000 || fail "a large reply"
prints 'sent' queue send upper plain
eventually prints 'not a request' queue dead list upper
finish $!

# ---- labels, positions and the defaults for messages ----

prints 'created' topic create events --partitions 1 --config label.team=core --config label.max.ms=high
prints 'events' topic alter events --config "label.long=$(printf %04096d 0)" --reset label.team
prints 'label.long 0{4096} .*label.max.ms high' topic describe events
! grep -q label.team out || fail "a removed label is still shown"
# shellcheck disable=SC2046  # Each label is an argument.
exits 1 'too many labels' topic alter events $(seq -f '--config=label.%g=x' 63)
seq 0 4 | flotilla produce events >/dev/null
prints 'created' queue create replay --topic events --from 2001-01-01 --label a=1 --label b=x=y
exits 1 "label.a.*its value is '1'" queue create replay --label a=2
prints 'altered' queue alter replay --label c= --reset label.a
has replay '"start-time":"978307200000".*"created_ms":[0-9]{13},"changed_ms":[0-9]{13}.*"","label.b":"x=y","label.c":""}'
prints 'created' queue create early --topic events --from earliest
prints 'already exists' queue create early --topic events --from beginning
exits 1 "'start'" queue create early --topic events --from end
exits 2 'start-offsets 0:3' queue create late --topic events --from 3
exits 2 'fixed when a queue is created' queue alter early --from end
prints 'offset 5 ' queue seek early --partition 0 --to end
prints 'offset 0 ' queue seek early --partition 0 --to -1h
prints 'offset 5 ' queue seek early --partition 0 --to 2999-01-01
prints 'offset 0 ' queue seek early --partition 0 --to beginning
exits 1 'different names' exchange bind amq.headers early --match a=1 --match a=2
printf 'queues:\n  tagged: {managed-by: sqs, attribute.sqs.tag.a: 1, label.plain: 2}\n' >tagged.yaml
prints 'tagged' apply -f tagged.yaml
printf 'queues:\n  tagged: {}\n' >tagged.yaml
prints 'label.plain' apply -f tagged.yaml
prints 'Managed by sqs Attribute sqs.tag.a=1' queue describe tagged
prints '^0 1 2 $' queue receive replay --count 3
eventually prints 'continues at offset 1 ' queue seek replay --partition 0 --to 1
prints 'Deliveries 3 .* DONE UP TO READ UP TO END 0 1 1 5 ' queue describe replay
prints '^1 $' queue receive replay
exits 1 'partitions 0 to 0' queue seek replay --partition 1 --to 0

prints 'created' queue create slow --delay 1h --max-message-bytes 5
prints 'created' queue create prompt
exits 1 'not attached' queue seek slow --partition 0 --to -5m
exits 1 'max-message-bytes=5' queue send slow 123456
prints 'sent' queue send slow later --header flotilla-cc=prompt
prints 'sent' queue send slow now --delay 0
has slow '"ready":1,"in_flight":0,"delayed":1'
prints '^now $' queue receive slow
prints '^later $' queue receive prompt

# ---- virtual hosts ----

prints 'created staging' vhost create staging
prints 'staging already exists' vhost create staging --default-queue-type quorum --tags a,b --description Trials
prints '^VHOST DEFAULT-QUEUE-TYPE TAGS DESCRIPTION / classic - - staging quorum a,b Trials $' vhost list
prints 'created jobs' queue create jobs --vhost staging
prints '^\{"items":\[\{"name":"jobs"[^]]*\],"total":1\} $' queue list --vhost staging --json
exits 1 'staging' vhost delete staging
prints 'deleted jobs' queue delete jobs --vhost staging
prints 'deleted staging' vhost delete staging
exits 1 'flotilla vhost' queue create jobs --vhost staging

# ---- without a majority ----

flotilla local kill 2 --dir c >/dev/null
flotilla local kill 3 --dir c >/dev/null
eventually prints 'Counts unknown.* delay 1h set' queue describe slow --timeout 3s
has slow '"name":"slow"'
! grep -q '"ready"' out || fail "a queue without a leader has counts"
prints ' slow - - - ' queue list
echo "all passed"
