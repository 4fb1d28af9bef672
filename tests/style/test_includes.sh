#!/usr/bin/env bash
# Checks the structure that docs/architecture.md describes: the order of the layers, and which folders may use which
# library.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# From the bottom up. A layer may include only itself and the layers before it.
layers=(base selector env net storage config security bucket remote rpc consensus cluster partition coordinator transaction queue archive session service monitor api frontend app)
# The headers below node/service that a frontend may reach: the metadata, which it gets as const, and value types.
frontend_headers=(
    node/archive/backup/commands.h
    node/archive/catalog/staleness.h
    node/archive/catalog/timeline.h
    node/archive/restore/restore_view.h
    node/cluster/common/cluster_op.h
    node/cluster/common/problems.h
    node/cluster/metadata/archive/clone_job.h
    node/cluster/metadata/changes.h
    node/cluster/metadata/clone_record.h
    node/cluster/metadata/defaults.h
    node/cluster/metadata/metadata.h
    node/cluster/metadata/shares/delegate.h
    node/cluster/metadata/access/metadata_access.h
    node/cluster/metadata/archive/metadata_archive.h
    node/cluster/metadata/queues/saved_cursors.h
    node/cluster/metadata/queues/definition_walk.h
    node/cluster/metadata/queues/metadata_queues.h
    node/cluster/metadata/queues/move_tasks.h
    node/cluster/metadata/queues/subscription.h
    node/cluster/nodes/departure.h
    node/cluster/nodes/stop_check.h
    node/cluster/recovery/report.h
    node/cluster/routing/routing_lease.h
    node/cluster/metadata/settings.h
    node/cluster/metadata/topic_config.h
    node/cluster/metadata/queues/topic_subjects.h
    node/cluster/operations/partition_change.h
    node/coordinator/group/classic_messages.h
    node/coordinator/native/engine_poll.h
    node/coordinator/native/engine_push.h
    node/coordinator/offsets/offset_commit.h
    node/coordinator/group/partition_set.h
    node/partition/cleaner/cleaner_view.h
    node/partition/produce_req.h
    node/partition/producers/batch_origin.h
    node/partition/record_check.h
    node/partition/removal/offset_set.h
    node/partition/skips.h
    node/partition/transactions/claim.h
    node/partition/transactions/isolation.h
    node/partition/transactions/producer_view.h
    node/queue/dedup/idempotency_key.h
    node/queue/stream/stream_call.h
    node/transaction/transaction_view.h
)
failures=0

fail() { echo "$1" >&2; failures=$((failures + 1)); }
matching() { local regex=$1; shift; grep -RlE --include='*.[ch]' --include='*.cc' "$regex" "$@" || true; }

# forbid DIRECTORY REGEX REASON: no source file under DIRECTORY includes a path that matches REGEX.
forbid() {
    local file
    while read -r file; do fail "$file: $3"; done < <(matching "#include \"($2)" "$1")
}

# only NAME REGEX PREFIX...: only files under one of the prefixes contain REGEX.
only() {
    local name=$1 regex=$2 file prefix
    shift 2
    while read -r file; do
        for prefix in "$@"; do [[ $file == $prefix* ]] && continue 2; done
        fail "$file: uses $name, which is allowed only in $*"
    done < <(matching "$regex" node proto schema client tests)
}

# including REGEX: prints a regex for the includes that match REGEX or reach one through any chain of headers.
including() {
    local regex=$1 previous= headers
    while [ "$regex" != "$previous" ]; do
        previous=$regex
        headers=$(matching "$regex" node tests | sed -n '/\.h$/p' | sort | paste -sd'|')
        [ -z "$headers" ] || regex="$1|#include \"($headers)\""
    done
    echo "$regex"
}

for directory in node/*/; do
    [[ " ${layers[*]} " == *" $(basename "$directory") "* ]] || fail "$directory: add this layer to $0"
done
for i in "${!layers[@]}"; do
    for higher in "${layers[@]:i+1}"; do
        forbid "node/${layers[i]}" "node/$higher/" "node/${layers[i]} must not include node/$higher, a higher layer"
    done
done

for program in node client; do tests/style/folder_cycles.py $program || failures=$((failures + 1)); done

# A private header serves only its own folder. The exception is a transaction, which settles the deliveries of receivers.
while IFS=: read -r file header; do
    header=${header#*\"}
    [ "$(dirname "$file")" = "$(dirname "$header")" ] || [ "$file" = node/service/queues/transactions/queue_transaction.c ] ||
        fail "$file: includes $header, which is private to its folder"
done < <(grep -RoE --include='*.[ch]' '^#include "[a-z0-9_/]*internal\.h' node client)

for layer in api frontend; do
    forbid node/$layer 'node/(storage|rpc|consensus|cluster|partition|coordinator|transaction|queue|archive)/' "node/$layer must call node/service"
done
hidden=$(find node/{storage,rpc,consensus,cluster,partition,coordinator,transaction,queue,archive} -name '*.h' |
    grep -vxFf <(printf '%s\n' "${frontend_headers[@]}") | paste -sd'|')
while read -r file; do
    fail "$file: reaches a header below node/service that frontend_headers in $0 does not list"
done < <(matching "$(including "#include \"($hidden)\"")" node/api node/frontend)
while read -r file; do
    fail "$file: reads topics or groups without a session; use the functions of metadata_view.h that take one"
done < <(matching '\bview_metadata\(|(service->|sessions(->|\.))(cluster|broker|consensus|coordinators|rpc)\b' node/api node/frontend)
forbid node/rpc 'node/storage/' "the RPC layer must not depend on storage"
frontends=$(find node/frontend -mindepth 1 -maxdepth 1 -type d ! -name common -printf '%f\n')
for frontend in common $frontends; do
    for other in $frontends; do
        [ "$frontend" = "$other" ] || forbid "node/frontend/$frontend" "node/frontend/$other/" "must not include the $other frontend"
    done
done

while read -r file; do
    fail "$file: includes a frontend; add what it needs to the descriptor, node/frontend/common/frontend.h"
done < <(matching "#include \"node/frontend/($(paste -sd'|' <<<"$frontends"))/" node/app client | grep -vx node/app/main.c)

# Requests resolve names behind node/service/name_gate.h. A login is below that layer.
only "the routing lease without the gate" '\bcluster_(may_route|await_routing)\(' node/cluster/ node/queue/runtime.c node/service/name_gate.c \
    node/service/queues/{publish/publisher_placing,inspect/inspect}.c node/session/login/login.c tests/
only "a lookup that skips the gate" '\bqueue_find_ungated\(|\.skips_gate\b' node/api/operations/queues.c node/service/queues/definitions/definitions.h \
    node/service/queues/definitions/{queue,vhost}_calls.c
only "a handler outside its gated dispatcher" '(protocol->next_frame|(operation|action)->(run|handle)|op->evaluate)\(' node/api/call.c \
    node/api/operations/topics.c node/frontend/{common/connection,sqs/server,nats/jetstream/requests/request}.c node/service/queues/definitions/definition_op.c tests/

only libuv '#include <uv\.h>' node/env/ node/app/main.c client/driver/
only "libraft's types" "$(including '#include <raft(\.h|/)')" node/consensus/libraft{/,_} tests/unit/consensus/ tests/sim/checkers/probe.c tests/sim/checkers/configuration_probe.c
only uthash '#include <uthash\.h>' node/base/hash.h tests/
only "the node's headers" '#include "node/' node/ tests/ client/cli/commands/cmd_log.c client/cli/doctor/ client/cli/init/ \
    client/cli/local/ client/cli/util/port_options.h client/cli/apply/ client/cli/util/yaml_mistakes. client/cli/topics/cmd_consume.c client/cli/pipe/plan.c \
    client/cli/migrate/kafka/settings.c client/cli/migrate/rabbitmq/survey.c client/cli/schemas/filtering.h
only "the client's driver" '#include "client/driver/' client/driver/ client/api/
only "the client's private headers" '#include "client/(core|driver|api)/' client/core/ client/driver/ client/api/ tests/ \
    client/cli/cluster/node_control.c client/cli/migrate/kafka/target.c client/cli/migrate/kafka/scram_login.c
only "the client's headers" '#include "client/' client/ tests/

tests/style/protocol_names.py || fail "only node/frontend and node/app may name these protocols"

[ "$failures" -eq 0 ] && echo "the layers are in order"
exit $((failures > 0))
