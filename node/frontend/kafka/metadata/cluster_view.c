/* Derives the leaders, replica lists and controller id that Kafka clients see. */
#include "node/frontend/kafka/metadata/cluster_view.h"
#include "node/frontend/kafka/connection/kafka_connection.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/util/units.h"

enum {
    /* How long a node that is down stays listed for librdkafka (2.10 to 2.16). If one response both omits a
     * broker and moves a partition away from it, the library loses the partition's leader for up to a second.
     * Other clients need the opposite: sarama and Java's share consumer keep using a broker that is listed.
     */
    LIBRDKAFKA_DOWN_LISTED_MS = 5000,
};

bool kafka_node_is_gone(const struct service *s, uint32_t node_id, uint64_t down_ms)
{
    return view_node_is_down(s, node_id, down_ms * NS_PER_MS) ||
           view_node_is_silent(s, node_id, KAFKA_SILENT_LISTED_MS * NS_PER_MS);
}

bool kafka_lists_node(const struct request *r, uint32_t node_id)
{
    if (kafka_node_address(r, node_id).port == 0)
        return false;
    uint64_t down_ms = kafka_connection_of(r->connection)->is_librdkafka ? LIBRDKAFKA_DOWN_LISTED_MS : 0;
    return !kafka_node_is_gone(r->server->service, node_id, down_ms);
}

static int32_t copy_ids(int32_t *to, const uint32_t *from, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        to[i] = (int32_t)from[i];
    return (int32_t)count;
}

/* Describes a new partition that has no leader yet. Its preferred replica is reported as the leader, and all
 * live replicas as in sync, because they are all empty. Some clients give up on a partition without a leader,
 * but all of them retry if the reported leader is not ready. */
static void anticipate_first_leader(const struct service *s, const struct partition_meta *meta,
                                    struct partition_view *view)
{
    view->leader_id = meta->replicas[0];
    view->leader_epoch = -1;
    view->leader_is_alive = true;
    for (unsigned i = 0; i < meta->replica_count; i++)
        if (view_node_is_alive(s, meta->replicas[i]))
            view->in_sync[view->in_sync_count++] = meta->replicas[i];
}

static void remove_id(int32_t *ids, int32_t *count, int32_t id)
{
    int32_t kept = 0;
    for (int32_t i = 0; i < *count; i++)
        if (ids[i] != id)
            ids[kept++] = ids[i];
    *count = kept;
}

/* Tools compare the replicas with the declared ones, so the spare is never listed. While it is behind, the
 * ISR omits a follower instead. A tool that restarts the brokers then waits, because the partition tolerates
 * no failure. */
static void omit_spare(struct kafka_partition_view *v)
{
    const int32_t spare = v->replicas[2], in_sync = v->in_sync_count;
    remove_id(v->replicas, &v->replica_count, spare);
    remove_id(v->offline, &v->offline_count, spare);
    remove_id(v->in_sync, &v->in_sync_count, spare);
    if (in_sync == 2 && v->in_sync_count == 2)
        remove_id(v->in_sync, &v->in_sync_count, v->replicas[v->replicas[1] != v->leader_id]);
}

bool kafka_partition_view(struct request *r, const struct partition_meta *meta,
                          struct kafka_partition_view *out)
{
    struct partition_view view;
    int32_t *ids = arena_alloc(&r->arena, 3 * meta->replica_count * sizeof(*ids));
    if (ids == NULL)
        return false;
    view_partition(r->server->service, meta, &view);
    if (view.awaits_first_leader)
        anticipate_first_leader(r->server->service, meta, &view);

    /* Report no leader if the leader is not listed for this client. All clients retry after
     * LEADER_NOT_AVAILABLE. */
    bool has_leader = view.leader_is_alive && kafka_lists_node(r, view.leader_id);
    out->error = has_leader ? KAFKA_ERR_NONE : KAFKA_ERR_LEADER_NOT_AVAILABLE;
    out->leader_id = has_leader ? (int32_t)view.leader_id : -1;
    out->leader_epoch = view.leader_epoch;
    out->replicas = ids;
    out->in_sync = ids + meta->replica_count;
    out->offline = ids + 2 * (size_t)meta->replica_count;
    out->replica_count = copy_ids(out->replicas, meta->replicas, meta->replica_count);
    out->in_sync_count = copy_ids(out->in_sync, view.in_sync, view.in_sync_count);
    out->offline_count = copy_ids(out->offline, view.offline, view.offline_count);
    if (partition_has_spare(meta) && meta->replica_count == 3)
        omit_spare(out);
    return true;
}

int32_t kafka_controller_id(const struct request *r)
{
    uint32_t controller_id = view_controller(r->server->service);
    bool is_usable = controller_id != 0 && kafka_lists_node(r, controller_id);
    return (int32_t)(is_usable ? controller_id : r->server->config->node_id);
}

void kafka_end_if_isolated(struct request *r)
{
    if (r->connection != NULL && view_is_isolated(r->server->service))
        r->connection->ends_when_idle = true;
}
