/* Converts the metadata view to the form that Kafka's metadata APIs use. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_METADATA_CLUSTER_VIEW_H
#define FRONTEND_KAFKA_METADATA_CLUSTER_VIEW_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/service/metadata_view.h"

struct kafka_partition_view {
    int16_t error;        /* LEADER_NOT_AVAILABLE or KAFKA_ERR_NONE. */
    int32_t leader_id;    /* -1 if there is no leader. */
    int32_t leader_epoch; /* -1 if the epoch is unknown. */
    int32_t *replicas;    /* Node ids, allocated in the arena. The first is the preferred leader. */
    int32_t *in_sync;     /* In-sync replicas; see struct partition_view. */
    int32_t *offline;
    int32_t replica_count;
    int32_t in_sync_count;
    int32_t offline_count;
};

/* Copies a view into the partition entry `p` of a response. It is a macro because the APIs use different
 * structs with the same field names. */
#define KAFKA_FILL_PARTITION(p, meta, view)                                                                  \
    do {                                                                                                     \
        (p)->error_code = (view)->error;                                                                     \
        (p)->partition_index = (int32_t)(meta)->index;                                                       \
        (p)->leader_id = (view)->leader_id;                                                                  \
        (p)->leader_epoch = (view)->leader_epoch;                                                            \
        (p)->replica_nodes.items = (view)->replicas;                                                         \
        (p)->replica_nodes.count = (view)->replica_count;                                                    \
        (p)->isr_nodes.items = (view)->in_sync;                                                              \
        (p)->isr_nodes.count = (view)->in_sync_count;                                                        \
        (p)->offline_replicas.items = (view)->offline;                                                       \
        (p)->offline_replicas.count = (view)->offline_count;                                                 \
    } while (0)

/* Returns true if the node is silent, or has been down for `down_ms`. */
bool kafka_node_is_gone(const struct service *s, uint32_t node_id, uint64_t down_ms);
/* Returns true if this client's list of brokers has the node. A response must name no other node as a leader,
 * coordinator or controller. */
bool kafka_lists_node(const struct request *r, uint32_t node_id);
/* Fills `view` for the partition. Returns false if the arena is full. */
bool kafka_partition_view(struct request *r, const struct partition_meta *meta,
                          struct kafka_partition_view *view);
/* Returns the id of a live node to report as the controller. Any node will do, because each one forwards
 * administrative requests to the real controller. */
int32_t kafka_controller_id(const struct request *r);
/* Call it before a response that reports a missing leader or coordinator. If this node is isolated, the
 * connection then ends after its responses. Clients keep asking a node to which they are connected, and would
 * otherwise never learn of the majority's leaders. */
void kafka_end_if_isolated(struct request *r);

#endif
