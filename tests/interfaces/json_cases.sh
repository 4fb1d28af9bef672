#!/usr/bin/env bash
# Runs every command that has --json, for observed.py. The fields that a case prints must not depend on timing.
set -euo pipefail
directory=$(mktemp -d)
cd "$directory"
stop_all() {
    jobs -p | xargs -r kill 2>/dev/null || true
    for file in */cluster.json; do [ ! -e "$file" ] || flotilla local destroy --dir "${file%/*}" || true; done
    wait
}
trap 'stop_all; rm -rf "$directory"' EXIT
exec 3>&1 >/dev/null </dev/null
export XDG_CONFIG_HOME=$directory FLOTILLA_ELECTION_TIMEOUT=3s FLOTILLA_ARCHIVE_INTERVAL=100ms FLOTILLA_OFFSETS_PARTITIONS=1 \
    FLOTILLA_TRANSACTION_STATE_PARTITIONS=1

fail() { echo "$*: $(cat out errors)" >&2 && exit 1; }
report() { printf '%s\t%s\t%s\n' "$1" "${*:2}" "$(tr '\n' ' ' <out)" >&3; }

# prints RESULT ARGUMENT...: runs a case, and leaves its output in the file `out`. RESULT is the operation whose result the command
# prints, a list of .MEMBER=OPERATION.MEMBER if it embeds results, or "-". With .MEMBER=any, only the member's presence counts.
# The exit status must match the pattern $exits, or be 0.
prints() {
    local status=0 json=(--json)
    [[ $* != *--json* ]] || json=()
    timeout 180 flotilla "${@:2}" "${json[@]}" >out 2>errors || status=$?
    [[ $status =~ ^${exits:-0}$ && -s out ]] || fail "flotilla ${*:2} exited with $status"
    report "$@"
}

eventually() {
    local deadline=$((SECONDS + 120))
    until "$@"; do
        [ $SECONDS -lt $deadline ] || fail "timed out in $*"
        sleep 0.1
    done
}

# shows CONDITION ARGUMENT...: succeeds if jq finds that the command's output meets the condition.
shows() {
    flotilla "${@:2}" --json >out 2>errors || true
    jq -en "input | $1" out 2>/dev/null
}

use() { eval "$(flotilla local env --dir "$1")"; }
start() {
    flotilla local start --nodes 1 --dir "$@"
    use "$1"
}

topics() {
    prints createTopic topic create t --partitions 1
    prints - topic alter t --config retention.ms=1d
    prints - produce t '{"n":1}' --key k --header message-id=m --print-offsets
    prints - produce t --from-json <<<'{"key_base64":"/w==","value_base64":"/w==","headers":[{"name_base64":"/w==","value_base64":"/w=="}]}'
    prints - consume t --from beginning --count 2 --group g
    prints listTopics topic list --sample 100ms
    prints getTopic topic describe t
    prints getTopicHistory topic history t
    prints getPlacement partition list t
    prints getTrace trace m
    prints listVhosts api listVhosts
    flotilla topic create s --partitions 1 --config 'subjects=s.>'
    flotilla produce s --header flotilla-routing-key=s.a 1 2
    prints listTopicSubjects topic subjects s 's.>'
    prints getLastRecord topic last s s.a
    prints - topic erase s --offset 0
    prints purgeSubject topic purge s s.a
    prints trimTopic topic trim s --before end
    prints - topic delete s
    flotilla topic create copy --partitions 1
    echo '{name: p, from: {topic: t}, to: {topic: copy}}' >pipe.yaml
    prints - pipe -f pipe.yaml --exit-at-end
    prints - pipe -f pipe.yaml --dry-run <<<1
}

groups_and_transactions() {
    prints listGroups group list
    prints getGroup group describe g
    prints getGroup group members g
    prints getGroupHistory group history g
    prints resetGroup group reset g --to beginning
    prints - group delete g
    flotilla consume t --group static -X group.instance.id=i --from beginning --count 1
    prints - group remove-member static i
    mkfifo input
    flotilla produce copy --transactional-id x <input 2>/dev/null &
    exec 4>input
    echo open >&4
    eventually shows '.items[0]' transaction describe --topic copy
    prints listTransactions transaction list
    prints getTransaction transaction describe x
    prints listOpenTransactions transaction describe --topic copy
    prints - transaction abort x
    prints listConnections connection list
    prints - connection close "$(jq -r '.items | min_by(.connected_ms).id' out)"
    exec 4>&-
}

queues() {
    prints putQueue queue create q
    prints alterQueue queue alter q --max-attempts 5
    prints alterQueue queue pause q
    prints alterQueue queue resume q
    prints - queue send q a b c d --key k --header h=v
    prints listQueues queue list
    prints getQueue queue describe q
    prints listConsumers queue consumers q
    prints getQueueHistory queue history q
    prints browseQueue queue peek q
    prints - queue receive q --count 4 --outcome reject --error e --timeout 1m
    eventually shows '.messages | length == 4' queue dead list q
    prints browseQueue queue dead list q
    prints browseQueue queue dead show q 0:0
    prints - queue receive q.dead --timeout 1m
    prints editDeadLetter queue dead edit q 0:1 --body e
    prints discardMessages queue dead purge q --id 0:2
    prints - queue dead redrive q --all --dry-run
    prints getRedrive queue dead redrive q --all
    local redrive
    redrive=$(jq -r .id out)
    prints listRedrives queue dead status q
    prints getRedrive queue dead wait q "$redrive"
    prints cancelRedrive queue dead cancel q "$redrive"
    prints - queue work q --count 1 --json -- true
    prints getRedrive queue move q.dead q
    prints - queue move q.dead q --dry-run
    prints purgeQueue queue purge q
    flotilla reply q --count 1 --json -- cat >replied &
    prints - request q hello --timeout 1m
    wait $!
    mv replied out
    report - reply
    flotilla queue create attached --topic t
    prints - queue seek attached --partition 0 --to 0
    prints - queue delete attached
}

routing_and_schemas() {
    prints putExchange exchange create e --type topic
    prints - exchange bind e q --routing-key k
    prints - exchange publish e m --routing-key k
    prints listExchanges exchange list
    prints getExchange exchange describe e
    prints listRoutes route list
    flotilla api putExchange exchange=sns type=x-sns
    flotilla exchange bind sns q
    prints - route adopt q --exchange sns
    flotilla exchange delete sns
    prints - exchange unbind e q --routing-key k
    prints - exchange delete e
    prints putPolicy policy set p '^q$' --max-length 100
    prints listPolicies policy list
    prints getPolicy policy describe p
    prints - policy delete p
    prints putVhost vhost create v
    prints listVhosts vhost list
    prints - vhost delete v
    echo '"string"' >s.avsc
    prints registerSchema schema register s -f s.avsc
    prints checkSchema schema check s -f s.avsc
    prints listSubjects schema list
    prints listSchemaVersions schema list s
    prints getSchema schema show s
    prints getSchemaSettings schema config s
    prints - schema delete s
}

access() {
    prints - user create u --generate
    prints - user password u --generate
    prints listUsers user list
    prints getUser user describe u
    prints whoami user whoami
    prints createAccessKey user key create u
    prints listAccessKeys user key list u
    prints - user key delete u "$(jq -r '.items[0].access_key_id' out)"
    prints createAcls acl grant Role:r --producer --topic t
    prints createAcls acl deny u --topic t --operation delete
    prints createAcls acl delegate u --prefix u.
    prints - role assign r u
    prints listRoles role list
    prints getRole role describe r
    prints listAcls acl list
    prints - acl explain u --topic t --operation write
    prints alterQuota quota set u --produce 1MiB
    prints listQuotas quota list
    prints - quota assign u --topic t
    prints - export
    prints alterQuota quota delete u
    prints deleteAcls acl revoke u --deny --topic t
    prints - role unassign r u
    prints deleteRole role delete r
    prints deleteUser user delete u --with-acls
}

administration() {
    prints planDefinitions apply -f - <<<'topics: {applied: {partitions: 1}}'
    exits='[05]' prints getCluster cluster status
    prints .nodes=getCluster.nodes,.topics=listTopics.items,.groups=listGroups.items,.queues=listQueues.items top --count 1
    prints upgradeCluster cluster upgrade
    prints - cluster log-level 1 info
    prints - cluster throttle
    exits='[05]' prints listAlerts cluster alerts
    prints listEvents cluster events
    prints listLimits cluster limits
    prints listLosses cluster losses
    prints listLosses cluster accept-loss --all
    prints getBalance cluster balance
    prints getMoves cluster moves
    prints - cluster config set num.partitions=2
    prints getDefaults cluster config get
    prints - cluster config unset num.partitions
    prints .missing=any doctor --bundle --output bundle.tar.gz
    exits='[01]' prints - doctor --json -- --data-dir unused
    prints - bench produce --partitions 1 --duration 1s --rate 100
    prints - bench consume --topic copy
    prints - bench e2e --partitions 1 --duration 1s --rate 100
}

contexts() {
    prints - context create a --bootstrap "$FLOTILLA_BOOTSTRAP" --ca-file "$FLOTILLA_CA_FILE" --user u --password-file "$FLOTILLA_PASSWORD_FILE"
    echo '{"bootstrap": "127.0.0.1:1"}' >context.json
    prints - context import b context.json
    prints - context use a
    prints - context list
    prints - context describe a
    prints - context delete a
}

backups() {
    start primary --archive archive
    flotilla topic create t --partitions 1
    flotilla produce t marked-value --key k --header h=v
    eventually shows '.newest_ms' backup status
    exits='[05]' prints getBackup backup status
    prints listRestorePoints backup list
    prints getVerification backup verify
    flotilla local stop
    prints - log verify primary/node-1/data
    prints - log dump --records "$(dirname "$(grep -rl marked-value primary/node-1/data/groups)")"
    # An outdated copy of the disks is in conflict with the archive.
    cp -a primary outdated
    flotilla local start
    flotilla produce t later
    eventually shows ".time_ms - .lag_ms > $(date +%s%3N)" backup status
    flotilla local destroy
    mv outdated primary
    FLOTILLA_ARCHIVE_WINDOW=1h flotilla local start
    eventually shows '.total > 0' cluster losses
    flotilla cluster accept-loss --all --yes
    eventually shows .can_take_over backup status
    prints - backup take-over
    eventually shows '.state == "current"' backup status
    prints - backup release
    eventually shows .shorter_settings backup status
    prints - backup shorten
    prints getRestore backup accept-writes
    prints - backup restart
    eventually shows '.state == "current"' backup status
    prints getRestore standby demote
    start second --archive-key-file archive.key
    prints getRestore standby start "$PWD/archive"
    exits='[05]' prints getRestore standby status
    prints getRestore restore cancel
    prints getRestore restore "$PWD/archive"
    prints getRestore restore status
    prints getRestore restore finish
    start third --archive-key-file archive.key --archive archive --start-as standby
    eventually shows .restore_point_ms standby status
    prints getRestore standby promote --yes
}

nodes() {
    prints - local start --dir several
    use several
    prints - local add
    prints - local status
    flotilla topic create t --assignment 1,2,3
    prints getPlacement partition move t 0 --to 1,2,3
    prints drainNode cluster drain 3
    exits='[015]' prints checkStop cluster check-stop 3
    prints getDecommission cluster decommission 4
    flotilla local kill 3
    eventually shows '.nodes[2].alive == false' cluster status
    prints removeDeadNode cluster remove 3 --dead
    flotilla local kill 2
    prints - cluster recover --lost 2,3
}

migration() {
    flotilla dev --any-ports --json >dev.json 2>/dev/null &
    eventually test -s dev.json
    cp dev.json out
    report - dev
    local source
    source=kafka://$(jq -r .kafka dev.json)
    start target
    flotilla topic create t --partitions 1 --bootstrap "$(jq -r .native dev.json)"
    flotilla produce t v --bootstrap "$(jq -r .native dev.json)"
    prints .moves=any migrate check "$source"
    flotilla migrate run "$source" --json >copied 2>/dev/null &
    eventually shows '.comparison[0].target == 1' migrate status "$source"
    kill $!
    wait $! || true
    mv copied out
    report .moves=any migrate run
    prints .moves=any migrate status "$source"
    prints .moves=any migrate cutover "$source" --yes
}

start secure --secure
topics
groups_and_transactions
queues
routing_and_schemas
access
administration
contexts
stop_all
backups
stop_all
nodes
stop_all
migration
stop_all
prints .failover_ms=any,.failover_last_ms=any demo --count 1000
