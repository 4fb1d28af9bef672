/* What a produce request knows about its producer, beyond the batch's header. Frontends may include this
 * header. */
#ifndef PARTITION_PRODUCERS_BATCH_ORIGIN_H
#define PARTITION_PRODUCERS_BATCH_ORIGIN_H

#include <stdbool.h>
#include <stdint.h>

/* A producer id from here on is the hash of an idempotency key, and has a single batch. The cluster counts
 * the ids of real producers from 0. */
#define PRODUCER_ID_FIRST_KEY (INT64_C(1) << 62)

/* Identifies a chained producer (chain.h). Any other has zeros. */
struct chain_owner {
    uint64_t name_check, ticket;
};

/* Describes a producer's earlier batches that are not acknowledged yet, because they are in flight or were
 * rejected with a retriable error. Only batches with the same epoch, partition and connection count. `first`
 * and `last` are the base sequences of the oldest and the newest one. */
struct unacked_sequences {
    bool tracked;       /* False if the frontend does not track batches; all other fields are then zero. */
    bool first_attempt; /* The new batch is not a retry of an unacknowledged batch. */
    bool any;           /* At least one earlier batch is unacknowledged. */
    int32_t first;
    int32_t last;
};

/* Where the records of a chained producer end. */
struct chain_end {
    int64_t offset, mark; /* Both are -1 if the chain has no record. */
    uint64_t ticket;      /* Of the last producer that has tried to append at the correct offset, or 0. */
};

#endif
