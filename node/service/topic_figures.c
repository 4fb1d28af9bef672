/* Sums over partitions; see topic_figures.h. */
#include "node/service/topic_figures.h"
#include "node/service/router.h"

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
    return router_route(s, partition->raft_group_id).kind == ROUTE_LOCAL &&
           view_local_replica(s, partition, view);
}

struct topic_share view_topic_share(const struct service *s, const struct topic_meta *topic)
{
    struct topic_share share = {0};
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        struct replica_view replica;
        if (!view_led_replica(s, &topic->partitions[i], &replica))
            continue;
        share.partitions++;
        share.records += replica.high_watermark - replica.start_offset;
        share.end_offsets += replica.high_watermark;
        share.size_bytes += replica.size_bytes;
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
