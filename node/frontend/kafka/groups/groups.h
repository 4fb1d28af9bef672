/* Helpers that the handlers of Kafka's consumer group requests share. */
#ifndef FRONTEND_KAFKA_GROUPS_GROUPS_H
#define FRONTEND_KAFKA_GROUPS_GROUPS_H

#include "node/frontend/kafka/connection/kafka_request.h"
#include "node/service/groups/inspect.h"

/* Translates the status of a call about a group into a Kafka error code. */
int16_t kafka_group_error(const struct group_req *req, int status);
/* Works like kafka_group_error for a call about a share group, which may have used the group's queues. */
int16_t kafka_share_group_error(const struct group_req *req, int status);
/* Returns the message for a failed call. That is the service's `description`, except where the service speaks
 * of the partition that stores the group, or does not know Kafka's name for the cause. */
const char *kafka_group_error_message(int status, const char *description);

/* ---- requests about one group ---- */

/* Allocates the request's state: `size` bytes that begin with a struct group_req, whose `data` is the
 * request. The call is canceled if the connection closes. */
void *kafka_group_call(struct request *r, size_t size, struct kafka_string group_id);

/* ---- requests about several groups ---- */

/* Tracks the calls of a request about several groups. It must be the first member of the request's state. */
struct group_batch {
    struct request *request;
    size_t described_members; /* The caller adds to it, whether or not the response lists them. */
    /* True if the arena's limit was reached. The request is then rejected and `respond` is not called. */
    bool full;

    /* Private. */
    struct group_req **calls;
    size_t count;
    size_t pending;
    bool is_canceled;
    void (*respond)(struct group_batch *batch);
};

/* Allocates the request's state of `size` bytes, for up to `capacity` calls. The caller holds a reference. */
void *group_batch_create(struct request *r, size_t size, size_t capacity,
                         void (*respond)(struct group_batch *batch));
/* Returns `size` zeroed bytes that begin with a struct group_req, whose `data` is the batch. The call holds a
 * reference. Returns NULL if the batch is full. */
void *group_batch_add(struct group_batch *batch, size_t size, struct kafka_string group_id);
/* Drops a reference. The last one ends the request. */
void group_batch_release(struct group_batch *batch);

/* ---- decoding and encoding ---- */

/* Converts the ids of a member. The result's `member_id` is NULL if one of the ids contains a zero byte, or
 * the arena is full. */
struct classic_member_ref kafka_member_ref(struct request *r, struct kafka_string member_id,
                                           struct kafka_string instance_id, int32_t generation);

/* These two functions copy into the arena. The caller must check whether it has run out. */
struct kafka_string kafka_copy_text(struct request *r, const char *text);
/* Returns the partition numbers of the topic that begins at `set->items[first]`, and stores their count. */
int32_t *kafka_copy_partitions(struct request *r, const struct partition_set *set, size_t first,
                               int32_t *count);
size_t kafka_count_topics(const struct partition_set *set);

/* These functions return Kafka's names for a group's state, such as "Stable", and for its protocol type. */
const char *kafka_group_state(enum group_phase phase);
const char *kafka_group_protocol_type(const struct group_summary *group);

#endif
