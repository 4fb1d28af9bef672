/* The counts that describe a queue, or one of its partitions. */
#ifndef PROTO_QUEUE_STATS_H
#define PROTO_QUEUE_STATS_H

#include "proto/queue/obstacle.h"
#include <stdbool.h>
#include <stdint.h>

/* The rules by which a message leaves a queue without an acknowledgement and without becoming a dead letter.
 * Each row is X(ID, name, group, text), where the text completes "messages that". The order is stored. */
#define QUEUE_RULE_TABLE(X)                                                                                  \
    X(TTL, "ttl", DROPPED, "have expired")                                                                   \
    X(MAX_LENGTH, "max_length", DROPPED, "have exceeded max-length or max-bytes")                            \
    X(MAX_ATTEMPTS, "max_attempts", DROPPED, "have used up their attempts")                                  \
    X(REJECTED, "rejected", DROPPED, "were rejected by a consumer")                                          \
    X(NO_ROUTE, "no_route", DROPPED, "are dead letters without a route")                                     \
    X(PURGE, "purge", PURGED, "were purged")                                                                 \
    X(SEEK, "seek", NONE, "were skipped by a seek")                                                          \
    X(REDRIVE, "redrive", NONE, "were redriven, or replaced by an edit")                                     \
    X(DELETED, "deleted", PURGED, "were deleted from the topic by a client or a stream's limit")             \
    X(COMPACTION, "compaction", DROPPED, "were removed by the topic's compaction")                           \
    X(RETENTION, "retention", LOST, "were deleted by the topic's retention")                                 \
    X(UNREADABLE, "unreadable", LOST, "could not be parsed")                                                 \
    X(DECLINED, "declined", DROPPED, "came through an exchange, and were declined by the queue")             \
    X(PURGE_IN_DOUBT, "purge_in_doubt", PURGED, "were purged while moving, and may also be in another queue")

#define X(id, ...) QUEUE_RULE_##id,
enum queue_rule { QUEUE_RULE_TABLE(X) QUEUE_RULES };
#undef X
enum queue_rule_group { QUEUE_GROUP_NONE, QUEUE_GROUP_DROPPED, QUEUE_GROUP_PURGED, QUEUE_GROUP_LOST };

struct queue_rule_info {
    const char *name;
    enum queue_rule_group group;
    const char *text;
};
extern const struct queue_rule_info queue_rules[QUEUE_RULES];

/* Returns the sum over the rules of one group. */
uint64_t queue_sum_removed(const uint64_t removed[QUEUE_RULES], enum queue_rule_group group);

/* What a purge reports besides the number of messages that it has removed. */
struct purge_details {
    uint64_t spared;            /* Messages that it has left because an exchange still delays them. */
    uint64_t in_flight, moving; /* Those that it has left in these states. */
    uint64_t in_doubt;          /* The removed messages that count for QUEUE_RULE_PURGE_IN_DOUBT. */
};

/* The progress of a queue in one partition. No offset is above the one that follows it here. */
struct queue_position {
    int64_t ack_floor;   /* No message below this offset is unsettled. */
    int64_t next_offset; /* The first offset that the queue has not examined at every priority. */
    int64_t end_offset;  /* The offset after the last record that the queue can read. */
};

/* The latest failed attempt. It is not replicated, so a new leader starts without one. */
struct queue_failure {
    int64_t time_ms; /* 0 if there is none. */
    char error[200]; /* Empty if the consumer gave no text. It can cite a message. */
};

struct queue_stats {
    /* The unsettled messages. Each is in exactly one of these four counts. */
    uint64_t ready;
    uint64_t in_flight;
    uint64_t delayed; /* Not due yet, or waiting for a retry. */
    uint64_t moving;  /* On the way to another queue. */
    uint64_t waiting; /* The dead letters among `moving` that a target has not been able to take. */
    bool is_estimate; /* True if `ready` is an upper limit, because a filter has not seen all records yet. */
    uint64_t oldest_age_ms; /* Age of the oldest message that is ready or in flight; 0 if there is none. */
    uint32_t consumers;
    /* Only a describe counts these unsettled messages. */
    uint64_t returned;    /* Ready again after a delivery. */
    uint64_t attempted;   /* Delivered at least once, and not moving. */
    uint64_t redelivered; /* Delivered more than once, and not moving. */
    /* Only a describe sets these. They are exact under RULE_NUMBERS_DELIVERIES, and zero in a sum over
     * partitions.
     */
    int64_t delivered_end;       /* The offset after the highest delivered message, or else the start. */
    int64_t settled_end;         /* No delivered message below this offset awaits its acknowledgement. */
    uint64_t settled_deliveries; /* The deliveries before the first one of the message at that offset. */

    /* Totals since the queue was created. They survive a change of leader. Each message of `published` is
     * unsettled, or in one of the next three. With `is_estimate`, it is too high by as much as `ready`. */
    uint64_t published;
    uint64_t acknowledged, dead_lettered, removed[QUEUE_RULES];
    bool has_estimated_totals; /* Records were removed unread, so `published` and `removed` are estimates. */
    uint64_t dropped, purged, lost;   /* The sums of `removed` by group. */
    uint64_t retried, expired;        /* These count events. */
    uint64_t inherited_dead_lettered; /* Known only on the leader: `dead_lettered` at its election. */
    /* Deliveries, with repeated ones. OUTCOME_UNSENT takes a delivery back. */
    uint64_t delivered;
    uint64_t redriven;   /* Messages that redrives have taken, including those that are still moving. */
    uint64_t duplicates; /* Dropped by the queue or its topic. They are not part of `published`. */

    struct queue_position position; /* Zero in a sum over partitions. */

    bool is_state_full; /* True while the limit on unsettled ranges keeps new messages from being leased. */
    bool awaits_bucket; /* The queue's start or its oldest message has yet to be read from the bucket. */
    char hot_key[64];   /* With is_state_full and order by key: the key that blocks the most ranges. */
    struct queue_obstacles obstacles;  /* In a sum, each is that of one of the partitions. */
    struct queue_failure last_failure; /* Only a describe sets it. */
};

#endif
