#include "node/frontend/kafka/cluster_view.h"
#include "node/frontend/kafka/lookup.h"

static bool fill_replicas(struct kafka_request *r, const struct partition_meta *meta,
                          struct kafka_partition_view *view)
{
    int32_t *ids = arena_alloc(&r->arena, 3 * meta->replica_count * sizeof(*ids));
    if (ids == NULL)
        return false;
    view->replicas = ids;
    view->in_sync = ids + meta->replica_count;
    view->offline = ids + 2 * (size_t)meta->replica_count;
    for (unsigned i = 0; i < meta->replica_count; i++) {
        view->replicas[view->replica_count++] = (int32_t)meta->replicas[i];
        if (!cluster_node_alive(r->server->cluster, meta->replicas[i]))
            view->offline[view->offline_count++] = (int32_t)meta->replicas[i];
    }
    uint32_t in_sync[PARTITION_REPLICAS_MAX];
    unsigned count = cluster_in_sync(r->server->cluster, meta, in_sync);
    for (unsigned i = 0; i < count; i++)
        view->in_sync[view->in_sync_count++] = (int32_t)in_sync[i];
    return true;
}

/* The partition is new and has had no leader yet. Its first replica is about to campaign, and all replicas
 * are empty. Some clients give up on a partition without a leader, none on a node that does not lead yet. */
static void expect_first(const struct cluster *cluster, struct kafka_partition_view *view,
                         const struct partition_meta *meta)
{
    view->leader_id = (int32_t)meta->replicas[0];
    view->leader_epoch = -1;
    for (unsigned i = 0; i < meta->replica_count; i++)
        if (cluster_node_alive(cluster, meta->replicas[i]))
            view->in_sync[view->in_sync_count++] = (int32_t)meta->replicas[i];
}

bool kafka_partition_view(struct kafka_request *r, const struct partition_meta *meta,
                          struct kafka_partition_view *view)
{
    const struct cluster *cluster = r->server->cluster;
    *view = (struct kafka_partition_view){0};
    if (!fill_replicas(r, meta, view))
        return false;
    uint32_t leader = cluster_leader(cluster, meta->raft_group_id, &view->leader_epoch);
    view->leader_id = (int32_t)leader;
    if (leader == 0 && view->leader_epoch == 0 && cluster_partition_is_new(cluster, meta) &&
        cluster_node_alive(cluster, meta->replicas[0])) {
        expect_first(cluster, view, meta);
    } else if (leader == 0 || !cluster_node_alive(cluster, leader)) {
        view->leader_id = -1;
        view->error = KAFKA_ERR_LEADER_NOT_AVAILABLE;
    }
    /* The leader has no listener for this client. All clients retry after this error. */
    if (view->leader_id > 0 && kafka_node_address(r, (uint32_t)view->leader_id).port == 0) {
        view->leader_id = -1;
        view->error = KAFKA_ERR_LEADER_NOT_AVAILABLE;
    }
    return true;
}

int32_t kafka_controller_id(const struct kafka_request *r)
{
    const struct server *s = r->server;
    uint32_t controller = cluster_controller(s->cluster);
    bool usable = cluster_node_alive(s->cluster, controller) && kafka_node_address(r, controller).port != 0;
    return (int32_t)(usable ? controller : cluster_self(s->cluster));
}
