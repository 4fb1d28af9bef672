/* The producer table tracks a partition's idempotent producers. For each producer id it stores the epoch and
 * the last five batches, in order to detect duplicates and reject gaps. The rules are Kafka's (KIP-98).
 *
 * The committed state is derived from the log and is identical on all replicas: each replica calls
 * producer_table_apply for every committed batch, in log order. The leader additionally tracks pending
 * batches, which are proposed but not yet committed.
 *
 * Expiry also goes through the log: each replica calls producer_table_expire when it applies the leader's
 * command. Record timestamps are not used. The table stores the local time at which each producer's last
 * batch was applied, but only the leader uses that time, to choose the command (producer_limits.c).
 *
 * A producer that is not in the table must start at sequence 0. The exception is a producer that may have
 * expired, or may have written to a deleted topic of the same name. The table tracks the highest id for which
 * either is possible; producers up to that id may start at any sequence, as in Kafka.
 *
 * This module performs no I/O and reads no clock. */
#ifndef PARTITION_PRODUCER_STATE_H
#define PARTITION_PRODUCER_STATE_H

#include "node/base/list.h"
#include "node/partition/produce_req.h"
#include "proto/batch.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PRODUCER_BATCHES = 5,
    PRODUCER_ENTRY_BYTES = 256, /* Memory per producer and replica, including heap and hash table overhead. */
};

struct producer_batch {
    int32_t base_sequence;
    int32_t last_sequence;
    int64_t base_offset;
    /* The batch's maximum timestamp, which is returned for a duplicate under LogAppendTime. */
    int64_t timestamp_ms;
};

struct producer_table;
struct producer;

/* A batch of an idempotent producer that is proposed but not yet committed. The proposal's owner embeds
 * it. */
struct producer_pending {
    struct list node; /* Private link in the producer's pending list. */
    struct producer *producer;
    int16_t epoch;
    int32_t base_sequence;
    int32_t last_sequence;
};

/* Creates an empty table. `inherited_ids` is the topic's inherited_producer_ids. The table updates
 * `*node_count` whenever it adds or removes an entry, so that counter must outlive the table. */
struct producer_table *producer_table_create(int64_t inherited_ids, size_t *node_count);
/* Frees the table, which must have no pending batches. */
void producer_table_destroy(struct producer_table *t);

enum producer_verdict {
    PRODUCER_APPEND = 0, /* The batch is the next in sequence, or the first of a new epoch. */
    PRODUCER_FIRST,      /* The batch is acceptable, but its producer needs a new entry. */
    PRODUCER_DUPLICATE,  /* The batch is already committed; see producer_check.batch. */
    PRODUCER_REPEAT,     /* The batch is already proposed; see producer_check.pending. */
};

struct producer_check {
    struct producer_batch batch;
    struct producer_pending *pending;
    /* The epoch and sequence that were expected, for use in error messages. */
    int16_t epoch;
    int32_t expected_sequence;
    /* Base offset of the producer's last committed batch, or -1 if there is none. */
    int64_t last_offset;
};

/* Checks a batch with producer_id >= 0 on the leader, and fills in `found`. Returns a producer_verdict or one
 * of these errors: ERR_OUT_OF_ORDER_SEQUENCE, ERR_FENCED_PRODUCER, ERR_DUPLICATE_SEQUENCE for a committed
 * batch that is older than the last five, or ERR_INVALID_ARGUMENT for a negative epoch or sequence. */
int producer_table_check(struct producer_table *t, const struct batch_header *header,
                         struct producer_check *found);
/* Returns true if the batch would overtake an earlier batch from the same connection that the producer will
 * retry. A Kafka client interprets ERR_OUT_OF_ORDER_SEQUENCE as data loss and starts a new epoch, in which it
 * stores its unacknowledged batches a second time (docs/decisions/0026). */
bool producer_overtakes_earlier(const struct unacked_sequences *earlier, int32_t sequence, int verdict,
                                const struct producer_check *found);
/* Records a proposed batch as pending. Its verdict must have been PRODUCER_APPEND or PRODUCER_FIRST. */
void producer_table_begin(struct producer_table *t, const struct batch_header *header,
                          struct producer_pending *pending);
/* Removes a pending batch, either after it was committed and applied or after its outcome became unknown. */
void producer_table_end(struct producer_table *t, struct producer_pending *pending);

/* Applies a committed data batch. Call it in log order. Batches without a producer id are ignored. `now_ns`
 * is a monotonic time. */
void producer_table_apply(struct producer_table *t, const struct batch_header *header, uint64_t now_ns);

/* ---- expiry ---- */

/* Returns the offset for producer_table_expire that removes the producers that have been idle for `idle_ns`
 * or longer, or 0 if there are none. Loading the table from a snapshot resets the idle times. */
int64_t producer_table_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns);
/* Removes the producers whose last batch begins below `offset`, and returns their number. */
size_t producer_table_expire(struct producer_table *t, int64_t offset);

/* ---- snapshots ---- */

/* Counts producers with committed batches. */
size_t producer_table_count(const struct producer_table *t);
/* Calls `each` for every producer, starting with the one that has been idle longest. Calling
 * producer_table_load in the same order restores the table. */
void producer_table_each(const struct producer_table *t,
                         void (*each)(void *data, int64_t producer_id, int16_t epoch, bool began_at_zero,
                                      const struct producer_batch *batches, unsigned count),
                         void *data);
/* Returns the highest id of any expired producer, or -1. */
int64_t producer_table_max_expired_id(const struct producer_table *t);
/* Removes all committed state, and sets the highest expired producer id. */
void producer_table_reset(struct producer_table *t, int64_t max_expired_id);
/* Adds a producer from a snapshot. `began_at_zero` is true if the producer's batches in this epoch were
 * stored starting at sequence 0. Returns 0, or ERR_CORRUPT if the values are invalid; for example, `count`
 * must be 1 to PRODUCER_BATCHES. */
int producer_table_load(struct producer_table *t, int64_t producer_id, int16_t epoch, bool began_at_zero,
                        const struct producer_batch *batches, unsigned count, uint64_t now_ns);

#endif
