/* Sums over partitions; see topic_figures.h. */
#include "node/service/topic_figures.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"
#include "node/partition/tiering.h"
#include "node/service/partition_router.h"

unsigned view_expected_in_sync(const struct partition_meta *partition)
{
    unsigned voters = partition_voters(partition).count, factor = partition_target(partition).count;
    return voters < factor ? voters : factor;
}

struct topic_health view_topic_health(const struct service *s, const struct topic_meta *topic)
{
    struct topic_health health = {0};
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct partition_meta *p = &topic->partitions[i];
        struct partition_view view;
        view_partition(s, p, &view);
        health.leaderless += !view.leader_is_alive;
        health.under_replicated += view.leader_is_alive && view.in_sync_count < view_expected_in_sync(p);
        health.moving += partition_is_moving(view_metadata(s), p);
    }
    return health;
}

bool view_led_replica(const struct service *s, const struct partition_meta *partition,
                      struct replica_view *view)
{
    return partition_router_route(s, partition->raft_group_id).kind == ROUTE_LOCAL &&
           view_local_replica(s, partition, view);
}

bool view_remote_log(const struct service *s, const struct topic_meta *topic, uint32_t index,
                     struct remote_view *view)
{
    const struct partition *p = broker_partition(s->broker, topic->partitions[index].raft_group_id);
    struct replica_view replica;
    if (p == NULL || (!topic->config.wants_remote_storage && partition_remote_bytes(p) == 0) ||
        !view_local_replica(s, &topic->partitions[index], &replica))
        return false;
    *view = (struct remote_view){partition_local_start_offset(p), partition_remote_bytes(p),
                                 partition_upload_backlog_bytes(p)};
    return true;
}

struct topic_contribution view_topic_contribution(const struct service *s, const struct topic_meta *topic)
{
    struct topic_contribution share = {0};
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct replica_view replica;
        if (!view_led_replica(s, &topic->partitions[i], &replica))
            continue;
        share.partitions++;
        share.records += skips_distance(replica.skips, replica.start_offset, replica.high_watermark);
        share.end_offsets += skips_distance(replica.skips, 0, replica.high_watermark);
        share.size_bytes += replica.size_bytes;
        struct remote_view remote;
        share.remote_bytes += view_remote_log(s, topic, i, &remote) ? remote.remote_bytes : 0;
    }
    return share;
}

bool view_queue_has_leaders(const struct service *s, const struct queue_meta *q, uint32_t *partitions)
{
    *partitions = queue_partition_count(view_metadata(s), q);
    if (q->storage == QUEUE_TRANSIENT)
        return view_node_is_alive(s, q->owner.node_id);
    const struct topic_meta *topic = metadata_topic_by_id(view_metadata(s), q->topic_id);
    return topic != NULL && view_topic_health(s, topic).leaderless == 0 &&
           (q->inbox == NULL || view_topic_health(s, q->inbox).leaderless == 0);
}
