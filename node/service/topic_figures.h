/* Sums over the partitions of a topic or a queue, as this node sees them. The rules of metadata_view.h apply,
 * so no function wakes an idle partition. */
#ifndef SERVICE_TOPIC_FIGURES_H
#define SERVICE_TOPIC_FIGURES_H

#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/service/metadata_view.h"

/* Numbers of partitions. One without a leader does not count as under-replicated. */
struct topic_health {
    uint32_t leaderless, under_replicated, moving;
};
struct topic_health view_topic_health(const struct service *s, const struct topic_meta *topic);

/* Works like view_local_replica, but returns false unless this node leads the partition. */
bool view_led_replica(const struct service *s, const struct partition_meta *partition,
                      struct replica_view *view);

/* See partition/tiering.h. */
struct remote_view {
    int64_t local_start_offset;
    uint64_t remote_bytes, upload_backlog_bytes;
};
/* Returns false if this node has no open replica, or if the partition neither wants nor has records in the
 * bucket. */
bool view_remote_log(const struct service *s, const struct topic_meta *topic, uint32_t index,
                     struct remote_view *view);

/* The sums over the partitions that this node leads. */
struct topic_contribution {
    uint32_t partitions;
    int64_t records, end_offsets;
    uint64_t size_bytes, remote_bytes;
};
struct topic_contribution view_topic_contribution(const struct service *s, const struct topic_meta *topic);

/* Returns true if this node can reach the leader of each of the queue's partitions, and sets their number. */
bool view_queue_has_leaders(const struct service *s, const struct queue_meta *q, uint32_t *partitions);
/* Returns the number of replicas that should be in sync. Those that a move adds or removes do not count. */
unsigned view_expected_in_sync(const struct partition_meta *partition);

#endif
