/* What a partition knows of its idempotent producers: for each producer id its epoch and its last five
 * batches, so that a repeat is recognised and a gap is refused (the rules are Kafka's, KIP-98).
 *
 * Committed state changes only in producer_table_apply, which every replica calls for every committed batch
 * in log order: it is derived from the log and the same everywhere. Beside it stands, on the leader only, the
 * list of batches that are proposed and not yet committed ("pending").
 *
 * Producers expire through the log as well: every replica calls producer_table_expire for the leader's
 * committed command. Record timestamps play no part. The table notes when this replica applied each
 * producer's last batch, which only serves a leader to choose that command (producer_limits.c).
 *
 * A producer that is not in the table must begin at sequence 0, unless its earlier batches may be unknown
 * here: it may have expired, or have written to a deleted topic of the same name. Both hold only for producer
 * ids below a limit that the table keeps; those may begin anywhere, as in Kafka.
 *
 * Pure: no I/O, no clock, no log. */
#ifndef PARTITION_PRODUCER_STATE_H
#define PARTITION_PRODUCER_STATE_H

#include "node/base/queue.h"
#include "proto/batch.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PRODUCER_BATCHES = 5,
    PRODUCER_ENTRY_BYTES =
        256, /* memory per producer and replica, with the overhead of heap and hash table */
};

struct producer_batch {
    int32_t base_sequence;
    int32_t last_sequence;
    int64_t base_offset;
    int64_t timestamp_ms; /* its maximum timestamp, for the response to a duplicate under LogAppendTime */
};

struct producer_table;
struct producer;

/* A proposed batch of an idempotent producer; embedded in the proposal's owner. */
struct producer_pending {
    struct queue node; /* private */
    struct producer *producer;
    int16_t epoch;
    int32_t base_sequence;
    int32_t last_sequence;
};

/* `inherited_ids` is the topic's inherited_producer_ids. The table keeps its number of entries added to
 * `*node_count`, which must outlive it. */
struct producer_table *producer_table_create(int64_t inherited_ids, size_t *node_count);
/* No batch may be pending. */
void producer_table_destroy(struct producer_table *t);

enum producer_verdict {
    PRODUCER_APPEND = 0, /* the next batch, or the first of a new epoch */
    PRODUCER_FIRST,      /* acceptable, and its producer needs a new entry */
    PRODUCER_DUPLICATE,  /* committed already: `batch` says where */
    PRODUCER_REPEAT,     /* proposed already: `pending` */
};

struct producer_check {
    struct producer_batch batch;
    struct producer_pending *pending;
    /* After an error: the expected values. */
    int16_t epoch;
    int32_t expected_sequence;
    int64_t last_offset; /* base offset of the producer's last committed batch; -1: none */
};

/* Judges a batch with producer_id >= 0 that a client sent to the leader. Returns a verdict,
 * ERR_OUT_OF_ORDER_SEQUENCE, ERR_FENCED_PRODUCER, ERR_DUPLICATE_SEQUENCE for a committed batch that is older
 * than the last five, or ERR_INVALID_ARGUMENT for a negative epoch or sequence. */
int producer_table_check(struct producer_table *t, const struct batch_header *header,
                         struct producer_check *found);
/* The batch, judged PRODUCER_APPEND or PRODUCER_FIRST, has been proposed. */
void producer_table_begin(struct producer_table *t, const struct batch_header *header,
                          struct producer_pending *pending);
/* It is committed (and has been applied), or its outcome will never be known here. */
void producer_table_end(struct producer_table *t, struct producer_pending *pending);

/* A committed data batch, in log order. Batches without a producer id are ignored. `now_ns` is monotonic. */
void producer_table_apply(struct producer_table *t, const struct batch_header *header, uint64_t now_ns);

/* ---- expiry ---- */

/* Returns the offset for producer_table_expire that removes the producers that have been idle for `idle_ns`
 * or longer, or 0 if there are none. Idle time begins again when the table is loaded. */
int64_t producer_table_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns);
/* Removes the producers whose last batch begins below `offset`, and returns their number. */
size_t producer_table_expire(struct producer_table *t, int64_t offset);

/* ---- snapshots ---- */

size_t producer_table_count(const struct producer_table *t); /* producers with committed batches */
/* In the order in which they were last heard of, the longest silent first; loading in this order restores the
 * table. */
void producer_table_each(const struct producer_table *t,
                         void (*each)(void *data, int64_t producer_id, int16_t epoch, bool began_at_zero,
                                      const struct producer_batch *batches, unsigned count),
                         void *data);
/* Returns the highest id of any expired producer, or -1. */
int64_t producer_table_max_expired_id(const struct producer_table *t);
/* Removes all committed state, and sets the value above. */
void producer_table_reset(struct producer_table *t, int64_t max_expired_id);
/* `began_at_zero`: all sequences of the epoch before `batches` were stored too.
 * `count` is 1 to PRODUCER_BATCHES. ERR_CORRUPT when the values can't be a table's: the bytes come from a
 * disk. */
int producer_table_load(struct producer_table *t, int64_t producer_id, int16_t epoch, bool began_at_zero,
                        const struct producer_batch *batches, unsigned count, uint64_t now_ns);

#endif
