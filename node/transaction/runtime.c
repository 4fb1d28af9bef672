/* The life cycle of the transaction layer, and the topic __transaction_state with its state machine. */
#include "node/transaction/internal.h"

#include "node/env/limit_usage.h"
#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    UNCOMPRESSED_MAX = 64 * 1024 * 1024, /* No coordinator writes a batch this large. */
    CREATION_TIMEOUT_MS = 5000,
};

/* ---- the state machine ---- */

static void *create(void *data, struct partition *p)
{
    struct transaction_replica *replica = memory_zalloc(sizeof(*replica));
    replica->runtime = data;
    replica->partition = p;
    outbox_init(&replica->outbox, p);
    return replica;
}

static void destroy(void *state)
{
    struct transaction_replica *replica = state;
    transaction_coordinator_stop(replica);
    outbox_close(&replica->outbox);
    id_table_clear(&replica->table);
    free(replica);
}

/* Applies a batch. Every replica skips the same malformed records. */
static int apply(void *state, const struct batch_header *header, const struct slice *batch)
{
    struct transaction_replica *replica = state;
    struct batch_reader reader;
    struct record record;
    if (batch_is_marker(header) ||
        batch_reader_init(&reader, batch->data, batch->size, UNCOMPRESSED_MAX) != 0)
        return 0;
    int status = 0;
    while (status != ERR_UNSUPPORTED_VERSION && batch_reader_next(&reader, &record) == 1)
        status = id_table_apply(&replica->table, &record, env_now_ns(replica->runtime->options.env));
    batch_reader_close(&reader);
    return status == ERR_UNSUPPORTED_VERSION ? status : 0;
}

static void snapshot(void *state, struct bytes *out)
{
    id_table_snapshot(&((const struct transaction_replica *)state)->table, out);
}

static int restore(void *state, const void *bytes, size_t size)
{
    struct transaction_replica *replica = state;
    return id_table_restore(&replica->table, bytes, size, env_now_ns(replica->runtime->options.env));
}

static void leading(void *state, bool leads, uint64_t term)
{
    struct transaction_replica *replica = state;
    if (leads && replica->runtime->cluster != NULL)
        transaction_coordinator_start(replica, term);
    else
        transaction_coordinator_stop(replica);
}

/* ---- the topic ---- */

const struct topic_meta *transaction_runtime_topic(const struct transaction_runtime *runtime)
{
    const struct topic_meta *topic =
        runtime->cluster != NULL ? metadata_topic(cluster_metadata(runtime->cluster), TRANSACTIONS_TOPIC)
                                 : NULL;
    return topic != NULL && topic->internal ? topic : NULL;
}

const struct partition_meta *transaction_runtime_partition(const struct transaction_runtime *runtime,
                                                           const char *transactional_id)
{
    const struct topic_meta *topic = transaction_runtime_topic(runtime);
    if (topic == NULL)
        return NULL;
    return &topic->partitions[crc32c(0, transactional_id, strlen(transactional_id)) % topic->partition_count];
}

static void on_created(struct cluster_op *op)
{
    /* After a failure, the next request tries again. */
    container_of(op, struct transaction_runtime, creation)->is_creating = false;
}

int transaction_runtime_require_topic(struct transaction_runtime *runtime)
{
    if (runtime->is_creating || runtime->cluster == NULL)
        return ERR_LEADER_NOT_AVAILABLE;
    if (transaction_runtime_topic(runtime) != NULL)
        return 0;
    if (!cluster_metadata_loaded(runtime->cluster) || !cluster_metadata_current(runtime->cluster))
        return ERR_LEADER_NOT_AVAILABLE;
    runtime->is_creating = true;
    runtime->creation.timeout_ms = CREATION_TIMEOUT_MS;
    cluster_create_internal_topic(runtime->cluster, &runtime->creation, TRANSACTIONS_TOPIC,
                                  runtime->options.topic_partitions, on_created);
    return ERR_LEADER_NOT_AVAILABLE;
}

/* ---- the life cycle ---- */

static uint64_t read_usage(const void *data, enum limit_id id)
{
    const struct transaction_runtime *runtime = data;
    uint64_t most = 0;
    LIST_FOR_EACH (node, &runtime->coordinators) {
        struct id_usage u = LIST_ITEM(node, struct transaction_coordinator, node)->replica->table.usage;
        const uint64_t used[] = {[LIMIT_TRANSACTIONAL_IDS] = u.ids,
                                 [LIMIT_TRANSACTIONAL_ID_BYTES] = u.bytes - u.partition_bytes,
                                 [LIMIT_OPEN_TRANSACTIONS] = u.unfinished,
                                 [LIMIT_TRANSACTION_PARTITION_BYTES] = u.partition_bytes,
                                 [LIMIT_TRANSACTION_TABLE_BYTES] = u.bytes};
        most = max_u64(most, used[id]);
    }
    return most;
}

struct transaction_runtime *transaction_runtime_create(const struct transaction_runtime_options *options)
{
    struct transaction_runtime *runtime = memory_zalloc(sizeof(*runtime));
    runtime->options = *options;
    runtime->machine = (struct partition_state_machine){.create = create,
                                                        .destroy = destroy,
                                                        .apply = apply,
                                                        .snapshot = snapshot,
                                                        .restore = restore,
                                                        .leading = leading,
                                                        .data = runtime};
    list_init(&runtime->coordinators);
    list_init(&runtime->verifications);
    broker_register_state_machine(options->broker, TRANSACTIONS_TOPIC, &runtime->machine);
    for (enum limit_id id = LIMIT_TRANSACTIONAL_IDS; id <= LIMIT_TRANSACTION_TABLE_BYTES; id++)
        limit_watch(options->env, id, read_usage, runtime);
    transaction_metrics_add(runtime);
    return runtime;
}

/* The transactions of the peer's queues end before their timeouts. */
static void on_peer_lost(void *data, uint32_t node_id)
{
    struct transaction_runtime *runtime = data;
    (void)node_id;
    LIST_FOR_EACH (node, &runtime->coordinators) {
        struct transaction_coordinator *c = LIST_ITEM(node, struct transaction_coordinator, node);
        for (const struct active_id *a = c->active; a != NULL; a = a->hh.next)
            if (transactional_id_is_own(a->id))
                (void)active_id_wake(c, a->id);
    }
}

void transaction_runtime_start(struct transaction_runtime *runtime, struct cluster *cluster)
{
    const struct transaction_runtime_options *o = &runtime->options;
    runtime->cluster = cluster;
    marker_sender_init(&runtime->markers, o->env, o->rpc, o->broker, cluster);
    rpc_set_request_handler(o->rpc, RPC_REQUEST_WRITE_MARKERS, markers_receive, o->broker);
    verifier_start(runtime);
    runtime->observer =
        (struct rpc_observer){.data = runtime, .peer_dead = on_peer_lost, .peer_silent = on_peer_lost};
    rpc_add_observer(o->rpc, &runtime->observer);
}

void transaction_runtime_stop(struct transaction_runtime *runtime)
{
    if (runtime->cluster == NULL)
        return;
    runtime->cluster = NULL;
    rpc_set_request_handler(runtime->options.rpc, RPC_REQUEST_WRITE_MARKERS, NULL, NULL);
    rpc_remove_observer(&runtime->observer);
    verifier_stop(runtime);
    while (!list_empty(&runtime->coordinators))
        transaction_coordinator_stop(
            LIST_ITEM(list_first(&runtime->coordinators), struct transaction_coordinator, node)->replica);
    marker_sender_stop(&runtime->markers);
}

void transaction_runtime_destroy(struct transaction_runtime *runtime)
{
    limit_unwatch(runtime->options.env, runtime);
    transaction_metrics_remove(runtime);
    free(runtime);
}

void transaction_runtime_leader_changed(struct transaction_runtime *runtime, uint64_t raft_group_id)
{
    if (runtime->cluster == NULL)
        return;
    marker_sender_leader_changed(&runtime->markers);
    verifier_leader_changed(runtime, raft_group_id);
}
