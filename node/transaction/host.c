/* The life cycle of the transaction layer, and the topic __transaction_state with its state machine. */
#include "node/transaction/internal.h"

#include "proto/crc32c.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    UNCOMPRESSED_MAX = 64 * 1024 * 1024, /* No coordinator writes a batch this large. */
    CREATION_TIMEOUT_MS = 5000,
};

/* ---- the state machine ---- */

static void *create(void *data, struct partition *p)
{
    struct transaction_replica *replica = memory_zalloc(sizeof(*replica));
    replica->host = data;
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
static void apply(void *state, const struct batch_header *header, const struct slice *batch)
{
    struct transaction_replica *replica = state;
    struct batch_reader reader;
    struct record record;
    if (batch_is_marker(header) ||
        batch_reader_init(&reader, batch->data, batch->size, UNCOMPRESSED_MAX) != 0)
        return;
    while (batch_reader_next(&reader, &record) == 1)
        (void)id_table_apply(&replica->table, &record, env_now_ns(replica->host->options.env));
    batch_reader_close(&reader);
}

static void snapshot(void *state, struct bytes *out)
{
    id_table_snapshot(&((const struct transaction_replica *)state)->table, out);
}

static int restore(void *state, const void *bytes, size_t size)
{
    struct transaction_replica *replica = state;
    return id_table_restore(&replica->table, bytes, size, env_now_ns(replica->host->options.env));
}

static void leading(void *state, bool leads, uint64_t term)
{
    struct transaction_replica *replica = state;
    if (leads && replica->host->cluster != NULL)
        transaction_coordinator_start(replica, term);
    else
        transaction_coordinator_stop(replica);
}

/* ---- the topic ---- */

const struct topic_meta *transaction_host_topic(const struct transaction_host *host)
{
    const struct topic_meta *topic =
        host->cluster != NULL ? metadata_topic(cluster_metadata(host->cluster), TRANSACTIONS_TOPIC) : NULL;
    return topic != NULL && topic->internal ? topic : NULL;
}

const struct partition_meta *transaction_host_partition(const struct transaction_host *host,
                                                        const char *transactional_id)
{
    const struct topic_meta *topic = transaction_host_topic(host);
    if (topic == NULL)
        return NULL;
    return &topic->partitions[crc32c(0, transactional_id, strlen(transactional_id)) % topic->partition_count];
}

static void on_created(struct cluster_op *op)
{
    /* After a failure, the next request tries again. */
    container_of(op, struct transaction_host, creation)->is_creating = false;
}

int transaction_host_require_topic(struct transaction_host *host)
{
    if (host->is_creating || host->cluster == NULL)
        return ERR_LEADER_NOT_AVAILABLE;
    if (transaction_host_topic(host) != NULL)
        return 0;
    if (!cluster_metadata_loaded(host->cluster) || !cluster_metadata_current(host->cluster))
        return ERR_LEADER_NOT_AVAILABLE;
    host->is_creating = true;
    host->creation.timeout_ms = CREATION_TIMEOUT_MS;
    cluster_create_internal_topic(host->cluster, &host->creation, TRANSACTIONS_TOPIC,
                                  host->options.topic_partitions, on_created);
    return ERR_LEADER_NOT_AVAILABLE;
}

/* ---- the life cycle ---- */

struct transaction_host *transaction_host_create(const struct transaction_host_options *options)
{
    struct transaction_host *host = memory_zalloc(sizeof(*host));
    host->options = *options;
    host->machine = (struct partition_state_machine){.create = create,
                                                     .destroy = destroy,
                                                     .apply = apply,
                                                     .snapshot = snapshot,
                                                     .restore = restore,
                                                     .leading = leading,
                                                     .data = host};
    list_init(&host->coordinators);
    list_init(&host->verifications);
    broker_register_state_machine(options->broker, TRANSACTIONS_TOPIC, &host->machine);
    transaction_metrics_add(host);
    return host;
}

/* The transactions of the peer's queues end before their timeouts. */
static void on_peer_lost(void *data, uint32_t node_id)
{
    struct transaction_host *host = data;
    (void)node_id;
    LIST_FOR_EACH (node, &host->coordinators) {
        struct transaction_coordinator *c = LIST_ITEM(node, struct transaction_coordinator, node);
        for (const struct active_id *a = c->active; a != NULL; a = a->hh.next)
            if (transactional_id_is_own(a->id))
                (void)active_id_wake(c, a->id);
    }
}

void transaction_host_start(struct transaction_host *host, struct cluster *cluster)
{
    const struct transaction_host_options *o = &host->options;
    host->cluster = cluster;
    marker_sender_init(&host->markers, o->env, o->rpc, o->broker, cluster);
    rpc_set_request_handler(o->rpc, RPC_REQUEST_WRITE_MARKERS, markers_receive, o->broker);
    verifier_start(host);
    host->observer =
        (struct rpc_observer){.data = host, .peer_dead = on_peer_lost, .peer_silent = on_peer_lost};
    rpc_add_observer(o->rpc, &host->observer);
}

void transaction_host_stop(struct transaction_host *host)
{
    if (host->cluster == NULL)
        return;
    host->cluster = NULL;
    rpc_set_request_handler(host->options.rpc, RPC_REQUEST_WRITE_MARKERS, NULL, NULL);
    rpc_remove_observer(&host->observer);
    verifier_stop(host);
    while (!list_empty(&host->coordinators))
        transaction_coordinator_stop(
            LIST_ITEM(list_first(&host->coordinators), struct transaction_coordinator, node)->replica);
    marker_sender_stop(&host->markers);
}

void transaction_host_destroy(struct transaction_host *host)
{
    transaction_metrics_remove(host);
    free(host);
}

void transaction_host_leader_changed(struct transaction_host *host, uint64_t raft_group_id)
{
    if (host->cluster == NULL)
        return;
    marker_sender_leader_changed(&host->markers);
    verifier_leader_changed(host, raft_group_id);
}
