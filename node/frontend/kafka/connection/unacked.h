/* Tracks the batches of idempotent producers that a connection has received and not acknowledged.
 *
 * A client pipelines batches. If one is rejected with a retriable error, the ones behind it leave a gap in
 * the sequence through no fault of the client. This module gives partition_produce the information to
 * distinguish that from a real gap (struct unacked_sequences; decision 29).
 *
 * A connection has one entry per producer and partition. The entry exists while batches are in flight, and
 * after a retriable rejection until the rejected batches are acknowledged, the epoch changes or the
 * connection closes. Entries without batches in flight are limited per node; the oldest is evicted first. All
 * functions run on the event loop. */
#ifndef FRONTEND_KAFKA_CONNECTION_UNACKED_H
#define FRONTEND_KAFKA_CONNECTION_UNACKED_H

#include "node/service/data/produce.h"
#include "proto/batch.h"
#include "proto/kafka/types.h"

enum {
    UNACKED_IDLE_MAX = 65536,
    /* A rejected batch counts as abandoned if, for this long, the client resends only the batches after
     * it. */
    UNACKED_ABANDON_MS = 30 * 1000,
};

struct unacked_entry;

/* The idle entries of all connections of a node. */
struct unacked_pool {
    struct list idle; /* Entries without batches in flight, oldest first. */
    size_t idle_count;
};

/* The entries of one connection, which embeds this struct. */
struct unacked_table {
    struct unacked_pool *pool;
    struct unacked_entry *entries;
};

/* Embedded in the owner of a batch in flight. It is all zeros if the batch is not tracked. */
struct unacked_batch {
    struct unacked_entry *entry;
    int16_t epoch;
    int32_t base_sequence;
    int32_t next_sequence;
};

void unacked_pool_init(struct unacked_pool *pool);
void unacked_table_init(struct unacked_table *t, struct unacked_pool *pool);
/* Removes all entries. Batches may still be in flight; unacked_end remains valid for them. */
void unacked_table_close(struct unacked_table *t);

/* Records a received batch, and returns the unacknowledged batches before it. Batches without a producer id
 * are not tracked. The topic need not exist. `now_ns` is monotonic. */
struct unacked_sequences unacked_begin(struct unacked_table *t, struct unacked_batch *batch,
                                       struct kafka_string topic, int32_t partition,
                                       const struct batch_header *header, uint64_t now_ns);
/* Records the batch's result, a Kafka error code. Must follow every unacked_begin. */
void unacked_end(struct unacked_batch *batch, int16_t error);

#endif
