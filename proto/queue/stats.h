/* The counts that describe a queue, or one of its partitions. */
#ifndef PROTO_QUEUE_STATS_H
#define PROTO_QUEUE_STATS_H

#include <stdbool.h>
#include <stdint.h>

/* The progress of a queue in one partition. No offset is above the one that follows it here. */
struct queue_position {
    int64_t ack_floor;   /* No message below this offset is unsettled. */
    int64_t next_offset; /* The first offset that the queue has not examined at every priority. */
    int64_t end_offset;  /* The offset after the last record that the queue can read. */
};

struct queue_stats {
    /* The unsettled messages. Each is in exactly one of these four counts. */
    uint64_t ready;
    uint64_t in_flight;
    uint64_t delayed; /* Not due yet, or waiting for a retry. */
    uint64_t moving;  /* On the way to another queue. */
    bool is_estimate; /* True if `ready` is an upper limit, because a filter has not seen all records yet. */
    uint64_t oldest_age_ms; /* Age of the oldest message that is ready or in flight; 0 if there is none. */
    uint32_t consumers;
    /* Only a describe counts these unsettled messages. */
    uint64_t returned;    /* Ready again after a delivery. */
    uint64_t attempted;   /* Delivered at least once, and not moving. */
    uint64_t redelivered; /* Delivered more than once, and not moving. */
    /* Only a describe sets these. They are exact for a JetStream consumer, and zero in a sum over partitions.
     */
    int64_t delivered_end;       /* The offset after the highest delivered message, or else the start. */
    int64_t settled_end;         /* No delivered message below this offset awaits its acknowledgement. */
    uint64_t settled_deliveries; /* The deliveries before the first one of the message at that offset. */

    /* Totals since the queue was created. They survive a change of leader. Each settled message is in one of
     * `acknowledged` (or redriven), `dead_lettered`, `dropped` (a dead letter that no queue received),
     * `purged` and `lost`. `retried` and `expired` count events. */
    uint64_t acknowledged, retried, dead_lettered, expired, dropped, purged;
    uint64_t inherited_dead_lettered; /* Known only on the leader: `dead_lettered` at its election. */
    uint64_t lost;                    /* Deleted from an attached topic before they were settled. */
    /* Deliveries, with repeated ones. OUTCOME_UNSENT takes a delivery back. */
    uint64_t delivered;
    uint64_t redriven; /* Messages that redrives have taken, including those that are still moving. */

    struct queue_position position; /* Zero in a sum over partitions. */

    bool is_state_full; /* True while the limit on unsettled ranges keeps new messages from being leased. */
    bool awaits_bucket; /* The queue's start or its oldest message has yet to be read from the bucket. */
    char hot_key[64];   /* With is_state_full and order by key: the key that blocks the most ranges. */
};

#endif
