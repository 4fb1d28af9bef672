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
 * The table also tracks transactions. A transactional batch opens one, and a marker ends it. A marker may
 * raise the epoch, and so leave a producer without batches. A producer with an open transaction never
 * expires.
 *
 * This module performs no I/O and reads no clock. */
#ifndef PARTITION_PRODUCERS_PRODUCER_STATE_H
#define PARTITION_PRODUCERS_PRODUCER_STATE_H

#include "node/base/list.h"
#include "node/partition/producers/batch_origin.h"
#include "proto/marker.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PRODUCER_BATCHES = 5,
    PRODUCER_ENTRY_BYTES = 320, /* Memory per producer and replica, including heap and hash table overhead. */
};

struct producer_batch {
    int32_t base_sequence;
    int32_t last_sequence;
    int64_t base_offset;
    /* The batch's maximum timestamp, which is returned for a duplicate under LogAppendTime. */
    int64_t timestamp_ms;
};

/* The committed state of a producer. */
struct producer_record {
    int64_t id;
    int16_t epoch;
    bool began_at_zero;        /* The table has seen all batches of this epoch, starting at sequence 0. */
    uint8_t count;             /* Number of entries in `batches`. */
    int32_t coordinator_epoch; /* Of the last marker, or -1. */
    struct producer_batch batches[PRODUCER_BATCHES]; /* The last batches of this epoch, oldest first. */
    int64_t last_offset;                             /* Base offset of the last batch or marker. */
    int64_t first_offset;                            /* Of the open transaction, or -1. */
    int64_t decision;                                /* The highest of any marker, or -1. */
    struct chain_owner owner;
    const struct producer_user *user; /* See producer_users.h. May be NULL. */
};

/* The state of a producer after its last batch or marker, whether that is pending or committed. */
struct producer_position {
    int16_t epoch;         /* -1 if the producer is unknown. */
    bool began_at_zero;    /* As in producer_record; meaningful only while `last_sequence` is -1. */
    int32_t last_sequence; /* -1 if the epoch has no batch. */
    int64_t first_offset;  /* Of the open transaction, or -1. */
    int64_t decision;
};

struct producer_table;
struct producer;

/* A batch or marker that is proposed but not yet committed. The proposal's owner embeds it. */
struct producer_pending {
    struct list node; /* Private link in the producer's pending list. */
    struct producer *producer;
    int32_t base_sequence; /* -1 in a marker, and in a batch without a sequence. */
    bool is_marker;
    struct producer_position after;
};

/* Creates an empty table. `inherited_ids` is the topic's inherited_producer_ids. The table updates
 * `*node_count` whenever it adds or removes a client's entry, so that counter must outlive the table. */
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
    /* Base offset of the producer's last committed batch or marker, or -1 if there is none. */
    int64_t last_offset;
    /* The batch does not begin at sequence 0, which is acceptable only as its producer may have expired. */
    bool assumes_expiry;
};

/* Checks a batch with producer_id >= 0 on the leader, and fills in `found`. Returns a producer_verdict or one
 * of these errors: ERR_OUT_OF_ORDER_SEQUENCE, ERR_FENCED_PRODUCER, ERR_DUPLICATE_SEQUENCE for a committed
 * batch that is older than the last five, or ERR_INVALID_ARGUMENT for a negative epoch or sequence. */
int producer_table_check(struct producer_table *t, const struct batch_header *header,
                         struct producer_check *found);
/* Returns true if the batch would overtake an earlier batch from the same connection that the producer will
 * retry. A Kafka client interprets ERR_OUT_OF_ORDER_SEQUENCE as data loss and starts a new epoch, in which it
 * stores its unacknowledged batches a second time (decision 29). */
bool producer_overtakes_earlier(const struct unacked_sequences *earlier, int32_t sequence, int verdict,
                                const struct producer_check *found);
/* Records a proposed batch as pending. Its verdict must have been PRODUCER_APPEND or PRODUCER_FIRST.
 * `header` must have its final base offset. */
void producer_table_begin(struct producer_table *t, const struct batch_header *header,
                          struct producer_pending *pending);
/* Removes a pending batch or marker, either after it was committed and applied or after its outcome became
 * unknown. */
void producer_table_end(struct producer_table *t, struct producer_pending *pending);

/* Applies a committed data batch. Call it in log order. Batches without a producer id are ignored. `now_ns`
 * is a monotonic time. */
void producer_table_apply(struct producer_table *t, const struct batch_header *header, uint64_t now_ns);

/* ---- transactions ---- */

struct producer_position producer_table_position(const struct producer_table *t, int64_t producer_id);
static inline bool producer_table_has_transaction(const struct producer_table *t, int64_t producer_id)
{
    return producer_table_position(t, producer_id).first_offset >= 0;
}
/* Checks a marker on the leader. Returns
 *   PRODUCER_APPEND         the marker must be proposed
 *   PRODUCER_DUPLICATE      a copy, a later decision or a later epoch is committed
 *   PRODUCER_REPEAT         the same will be true once the marker `*pending` is committed
 *   ERR_TRANSACTION_ENDING  the same will be true once a pending batch is committed
 * or ERR_INVALID_ARGUMENT, or an error of a forced abort (see partition_write_marker). */
int producer_table_check_marker(const struct producer_table *t, const struct marker *marker,
                                struct producer_pending **pending);
/* These two functions work like producer_table_begin and producer_table_apply. */
void producer_table_begin_marker(struct producer_table *t, const struct marker *marker,
                                 struct producer_pending *pending);
void producer_table_apply_marker(struct producer_table *t, const struct marker *marker, int64_t offset,
                                 uint64_t now_ns);
/* Returns the first offset of the oldest committed open transaction, or INT64_MAX if there is none. */
int64_t producer_table_first_unstable(const struct producer_table *t);
/* Returns the id of that transaction's producer, or -1. */
int64_t producer_table_oldest_open_id(const struct producer_table *t);
size_t producer_table_open_count(const struct producer_table *t);
/* Returns the time since this table applied or loaded its oldest open transaction, or 0 if there is none. */
uint64_t producer_table_oldest_open_ns(const struct producer_table *t, uint64_t now_ns);
/* Stores in `records` the producers with an id below `below_id`, nothing pending, and a transaction that has
 * been open for `open_ns` or longer. Returns their number. They are valid until the next entry is applied. */
size_t producer_table_list_open(const struct producer_table *t, uint64_t now_ns, uint64_t open_ns,
                                int64_t below_id, const struct producer_record **records, size_t capacity);
/* Makes the open transactions that begin after `end_offset` begin there, because the log has lost its end. */
void producer_table_truncate(struct producer_table *t, int64_t end_offset);

/* ---- expiry ---- */

/* Returns the offset for producer_table_expire that removes the producers that have been idle for `idle_ns`
 * or longer, or 0 if there are none. Loading the table from a snapshot resets the idle times.
 * A chained producer must also have been idle for `chain_idle_ms`. */
int64_t producer_table_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns,
                                  uint64_t chain_idle_ms);
/* Works like producer_table_idle_below, but stops at the first producer of a client. */
int64_t producer_table_own_idle_below(const struct producer_table *t, uint64_t now_ns, uint64_t idle_ns);
/* Removes the producers whose last batch or marker begins below `offset`, unless they have an open
 * transaction, and returns their number. */
size_t producer_table_expire(struct producer_table *t, int64_t offset);

/* ---- snapshots ---- */

/* Counts producers with committed batches or markers. */
size_t producer_table_count(const struct producer_table *t);
/* Counts those of them that belong to the nodes (own_id.h). */
size_t producer_table_own_count(const struct producer_table *t);
/* Calls `each` for every producer, starting with the one that has been idle longest, and ending with the open
 * transactions, oldest first. Calling producer_table_load in the same order restores the table. */
void producer_table_each(const struct producer_table *t,
                         void (*each)(void *data, const struct producer_record *record), void *data);
/* Returns the highest id of any expired producer, or -1. */
int64_t producer_table_max_expired_id(const struct producer_table *t);
/* Removes all committed state, and sets the highest expired producer id. */
void producer_table_reset(struct producer_table *t, int64_t max_expired_id);
/* Adds a producer from a snapshot. Returns 0, or ERR_CORRUPT if the values are invalid. */
int producer_table_load(struct producer_table *t, const struct producer_record *record, uint64_t now_ns);

#endif
