/* The per-partition error codes that OffsetCommit and OffsetDelete return. Internal to the Kafka frontend. */
#ifndef FRONTEND_KAFKA_GROUPS_OFFSET_RESULTS_H
#define FRONTEND_KAFKA_GROUPS_OFFSET_RESULTS_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "proto/kafka/messages.h"

struct offset_results {
    struct arena *arena;
    /* Topics in request order, allocated in the arena. */
    struct kafka_offset_commit_response_topic *topics;
    int32_t count;
};

/* Allocates space for `topics` topics. Returns false if the arena is full. */
bool offset_results_init(struct offset_results *r, struct arena *arena, int32_t topics);
/* Appends a topic and returns its partitions, which have no error yet. The caller sets their indexes. Returns
 * NULL if the arena is full. */
struct kafka_offset_commit_response_partition *
offset_results_add(struct offset_results *r, struct kafka_string topic, int32_t partitions);
/* Removes the errors of all partitions. */
void offset_results_clear(struct offset_results *r);
/* Sets `error` on every partition that has no error yet. */
void offset_results_set_error(struct offset_results *r, int16_t error);

#endif
