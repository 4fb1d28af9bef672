/* The consumers of the client core. inbox.h has the state that they share with application threads. */
#ifndef CLIENT_CORE_CONSUMER_CONSUMERS_H
#define CLIENT_CORE_CONSUMER_CONSUMERS_H

#include "client/core/base/feature.h"

struct core_consumer;
struct inbox;

extern const struct core_feature core_consumers_feature;

struct core_consumer *core_consumer_create(struct core *core, const struct client_settings *settings,
                                           struct inbox *inbox);
void core_consumer_destroy(struct core_consumer *consumer);
/* Starts to read a partition, or all partitions if `partition` is -1. A partition that is already being read
 * is repositioned and loses its prefetched batches. */
void core_consumer_subscribe(struct core_consumer *consumer, const char *topic, int32_t partition,
                             enum flotilla_start start, int64_t value);
void core_consumer_unsubscribe(struct core_consumer *consumer, const char *topic, int32_t partition);
/* Arguments of core_consumer_join, which joins the group or replaces the member's subscription. The strings
 * are copied. */
struct core_join {
    const char *const *topics;
    size_t topic_count;
    const char *pattern;    /* A pattern of topic names, or NULL. */
    bool queues_rebalances; /* If true, rebalance events are queued in the inbox. */
};
void core_consumer_join(struct core_consumer *consumer, const struct core_join *join);
/* Arguments of core_consumer_leave, which revokes all partitions and leaves the group. `cb` runs exactly once
 * and must not call the core. */
struct core_leave {
    uint64_t timeout_ns;
    bool keeps_assignment; /* Sends no LEAVE_GROUP, so a static member keeps its assignment. */
    void (*cb)(void *data, int status, const char *message);
    void *data;
};
void core_consumer_leave(struct core_consumer *consumer, const struct core_leave *leave);
struct core_membership {
    char member_id[CORE_MEMBER_ID_SIZE];
    int64_t epoch;
    bool is_stable;
    /* Called for each partition that the member owns. */
    void (*partition)(void *data, const char *topic, uint32_t partition);
    void *data;
};
void core_consumer_membership(struct core_consumer *consumer, struct core_membership *out);
/* Returns true if the consumer reads the partition and the partition is not being revoked. */
bool core_consumer_owns(struct core_consumer *consumer, const char *topic, uint32_t partition);
/* Handles the failed at-most-once commit of a batch, which the caller then releases unread. Queues an error
 * event and withholds the partition's batches: for a second if the cause may pass, and otherwise until the
 * partition is repositioned. Returns false, without an effect, if the error is retriable or the batch is
 * stale. */
bool core_consumer_redeliver(struct core_consumer *consumer, struct flotilla_batch *batch, int status,
                             const char *message);
/* Processes changes in the inbox: released batches, a completed rebalance callback, or a resumed poll. */
void core_consumer_wake(struct core_consumer *consumer);

/* Arguments of core_consumer_commit, which commits either one explicit offset or the offsets of all processed
 * records. Commits run in the order of submission. `cb` may be NULL and must not call the core. */
struct core_commit {
    struct core_commit *next; /* Private. */
    int64_t member_epoch;     /* Private. */
    uint64_t deadline_ns;     /* Private. */
    struct core_consumer *consumer;
    /* The topic of the explicit offset, or "" to commit all processed records. */
    char topic[CORE_TOPIC_SIZE];
    int32_t partition;
    int64_t offset;
    /* For at-most-once: a batch, held until `cb` runs, whose inbox_batch_commit_offset replaces `offset`. */
    const struct flotilla_batch *batch;
    const char *metadata; /* Metadata for an explicit offset, or NULL. It is copied. */
    uint64_t timeout_ns;  /* Includes the time spent waiting for earlier commits. */
    void (*cb)(void *data, int status, const char *message);
    void *data;
};
void core_consumer_commit(struct core_consumer *consumer, const struct core_commit *commit);

#endif
