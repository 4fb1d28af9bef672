/* Adds the current leader to Produce and Fetch responses for partitions that this node does not lead
 * (KIP-951). The client can then go to the leader without a Metadata request. Internal to the Kafka
 * frontend. */
#ifndef FRONTEND_KAFKA_DATA_LEADER_HINTS_H
#define FRONTEND_KAFKA_DATA_LEADER_HINTS_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "node/service/partition_call.h"

struct leader_hints {
    struct request *request;
    /* The distinct nodes that the hints refer to, allocated in the arena. */
    const Flotilla__NodeRecord **nodes;
    size_t count, capacity;
};

struct leader_hint {
    int32_t leader_id;
    int32_t leader_epoch;
};

void leader_hints_init(struct leader_hints *h, struct request *r);
/* Fills `hint` and records its node. Returns false if the error does not indicate another leader, or if no
 * reachable leader is known. */
bool leader_hints_find(struct leader_hints *h, int16_t error, const struct route *route,
                       struct leader_hint *hint);

/* These macros fill the hint of a partition and the list of node addresses. Produce and Fetch responses use
 * different structs with the same field names. */
#define LEADER_HINTS_SET(h, p, type, route)                                                                  \
    do {                                                                                                     \
        struct leader_hint hint_;                                                                            \
        if (leader_hints_find(h, (p)->error_code, route, &hint_))                                            \
            (p)->current_leader = KAFKA_NEW(&(h)->request->arena, type, 1);                                  \
        if ((p)->current_leader != NULL) {                                                                   \
            (p)->current_leader->leader_id = hint_.leader_id;                                                \
            (p)->current_leader->leader_epoch = hint_.leader_epoch;                                          \
        }                                                                                                    \
    } while (0)

#define LEADER_HINTS_FILL_NODES(h, response, type)                                                           \
    do {                                                                                                     \
        if ((h)->count > 0)                                                                                  \
            (response)->node_endpoints.items = KAFKA_NEW(&(h)->request->arena, type, (h)->count);            \
        for (size_t i_ = 0; i_ < (h)->count && (response)->node_endpoints.items != NULL; i_++) {             \
            (response)->node_endpoints.items[i_].node_id = (int32_t)(h)->nodes[i_]->id;                      \
            KAFKA_DESCRIBE_BROKER((h)->request, &(response)->node_endpoints.items[i_], (h)->nodes[i_]);      \
            (response)->node_endpoints.count++;                                                              \
        }                                                                                                    \
    } while (0)

#endif
