/* A set of disjoint offset ranges, each with the state that its messages share. Adjacent ranges with equal
 * fields are always merged, so the set depends only on its contents and not on its history.
 *
 * A zeroed struct is an empty set. A returned range is valid until the set changes. Searches and changes take
 * logarithmic time per range. */
#ifndef QUEUE_TABLE_RANGE_SET_H
#define QUEUE_TABLE_RANGE_SET_H

#include "proto/queue/message.h"

/* Identifies the owner of a lease. A node id of 0 means none. The lease is then *detached*, and the other
 * fields identify the take that began it. */
struct holder_id {
    uint32_t node_id;
    uint64_t boot;
    uint64_t number;
};
int holder_id_compare(const struct holder_id *a, const struct holder_id *b);

/* A field that does not apply to the state is 0. */
struct range {
    int64_t first, end; /* `end` is exclusive. */
    enum message_state state;
    uint8_t level;  /* The priority level. */
    uint8_t reason; /* Moving: an enum death_reason, or 0 for a redrive. */
    /* Leased: the lease is a visibility timeout of SQS (docs/internals/queues.md#detached-leases). Ready or
     * delayed: such a lease has ended without success. */
    bool is_visibility;
    bool is_acknowledged; /* Moving: a consumer has settled the message after its last attempt had ended. */
    /* Moving: the message has had to wait for a target. A dead letter then has no key hash. */
    bool is_waiting;
    uint32_t deliveries, failures;
    /* RULE_NUMBERS_DELIVERIES records it. Adding a message's offset, modulo 2^64, gives the queue's
     * total of deliveries after its first one. Moving: after the one that the consumer has rejected.
     * RULE_REDELIVERS_IN_ORDER alone records the last delivery instead. */
    uint64_t sequence_base;
    /* After a relocation, the records are this many offsets later in the log. The messages keep their
     * offsets. */
    int64_t relocated_by;
    int64_t reopened_ms;    /* When a redrive has last reopened the messages, or 0. */
    uint64_t key_hash;      /* Only queues with order by key record it. */
    uint64_t affinity_hash; /* The key hash of messages that were last leased under key affinity. */
    /* When the state ends or, for a moving message, when it began. Leased: the deadline, or 0. Delayed: the
     * end of the wait. Ready: 0, unless `duration_ms` is set, as for a message without further attempts that
     * departs then. */
    int64_t time_ms;
    /* Ready: the place among the ranges of its level, lowest first (leader/ranks.h). In `assignments`: the
     * order of use (leader/affinity.c). */
    int64_t rank;
    /* The original length of the lease or the back-off. Moving: the wait that remained at the departure. */
    int64_t duration_ms;
    /* Leased: the holder. Otherwise the holder whose settlement ended the last lease, which distinguishes the
     * repetition of that settlement from a late one. */
    struct holder_id holder;
    /* Leased: the transaction that has prepared the acknowledgement (leader/prepared.h), as its
     * producer id plus 1, and its epoch. `time_ms` is then INT64_MAX. */
    uint64_t prepared_by;
    uint16_t prepared_epoch;
    bool is_prepared_rejection; /* That transaction rejects the messages instead. Needs FEATURE_LEVEL_1_1. */
    bool is_failure_reported;   /* A consumer has reported the latest failure (proto/queue/attempts.h). */
    uint32_t body_size;         /* Of each message. Only queues with `max-bytes` record it. */
    uint64_t target_queue_id;   /* Moving: the target of a redrive. */
    /* Moving: the consumer's error text of a dead letter, or for a redrive the result of edited_encode, or
     * NULL. Not zero-terminated in operations. */
    const char *detail;
    uint32_t detail_size;
    /* Leased by a take that names its worker: the cluster time in seconds at which the lease becomes overdue,
     * and the worker's id (proto/queue/attempts.h). */
    uint32_t overdue_s;
    uint64_t worker;
};

static inline uint64_t range_count(const struct range *r)
{
    return (uint64_t)(r->end - r->first);
}

static inline int64_t range_first_record(const struct range *r)
{
    return r->first + r->relocated_by;
}

/* Each order contains some of the ranges. The offset breaks ties. */
enum range_order {
    RANGES_BY_OFFSET,     /* All ranges. */
    RANGES_BY_STATE,      /* All ranges, by their state, and then by whether they have been delivered. */
    RANGES_BY_KEY,        /* Those with a key hash. */
    RANGES_LEASED_BY_KEY, /* Those of them that are leased. */
    RANGES_BY_TIME,       /* Delayed ones, leases with a deadline, and ready ones that will depart. */
    RANGES_BY_USE,        /* Leased ones that have a rank, by that. Only assignments have both. */
    RANGES_RELOCATED,     /* Relocated ones, by the offset of their records. */
    RANGES_BY_AFFINITY,   /* Leased and delayed ones with an affinity hash, by that hash and their state. */
    RANGES_BY_WORKER,     /* Those with a worker. */
    RANGES_BY_HOLDER,     /* Leased ones. */
    RANGES_READY,    /* Ready ones that no earlier or leased range of their key blocks, by level and rank. */
    RANGES_RETURNED, /* Ready ones that only the visibility timeouts of later ranges of their key block. */
    RANGES_MOVING,   /* The waiting ones come last. */
    RANGE_ORDERS,
};

struct range_set {
    struct range_node *roots[RANGE_ORDERS]; /* Private. The other fields are read-only. */
    uint64_t count;                         /* Number of ranges. */
    uint64_t messages;
    uint64_t messages_in[MESSAGE_MOVING + 1]; /* By state. */
    uint64_t returned;                        /* The ready messages that have been delivered before. */
    uint64_t attempted, redelivered; /* The messages with at least one and two deliveries, unless moving. */
    uint64_t ready_bytes;            /* Sum of the recorded body sizes of the ready messages. */
    uint64_t waiting, waiting_bytes; /* The dead letters with `is_waiting`. */
    uint64_t detail_bytes;
};

void range_set_clear(struct range_set *set);
/* `to` must be empty. It takes linear time, like range_set_clear. */
void range_set_copy(struct range_set *to, const struct range_set *from);
/* Copies the range into the set, where it replaces the parts of other ranges that it overlaps. */
void range_set_put(struct range_set *set, const struct range *range);
void range_set_remove(struct range_set *set, int64_t first, int64_t end);
/* Returns the number of messages between two offsets. */
uint64_t range_set_count(const struct range_set *set, int64_t first, int64_t end);

/* These functions return NULL if there is no such range. */

/* Returns the first range that ends after `offset`. */
const struct range *range_set_from(const struct range_set *set, int64_t offset);
/* Returns the range that contains `offset`. */
const struct range *range_set_at(const struct range_set *set, int64_t offset);
/* Returns the range with the first record at or after `record_offset`. Relocated ranges must precede all
 * others in the order of their own offsets. */
const struct range *range_set_from_record(const struct range_set *set, int64_t record_offset);
/* Returns the range whose records include `record_offset`. */
const struct range *range_set_at_record(const struct range_set *set, int64_t record_offset);
/* Returns the first range that does not sort before `probe`. */
const struct range *range_set_seek(const struct range_set *set, enum range_order order,
                                   const struct range *probe);
const struct range *range_set_first(const struct range_set *set, enum range_order order);
/* Returns the successor of `range`, which may be the copy of a range that has since been removed. */
const struct range *range_set_next(const struct range_set *set, enum range_order order,
                                   const struct range *range);
/* Returns the first lease of the holder that follows `id`. */
static inline const struct range *range_set_after_holder(const struct range_set *set, struct holder_id id)
{
    return range_set_next(set, RANGES_BY_HOLDER, &(struct range){.holder = id, .first = INT64_MAX});
}
/* Returns the last range that sorts before `probe`. */
const struct range *range_set_previous(const struct range_set *set, enum range_order order,
                                       const struct range *probe);
/* Returns the first range that has one of the states, which are bits such as 1 << MESSAGE_READY. With
 * `is_delivered`, it must also have a delivery. */
const struct range *range_set_first_in(const struct range_set *set, unsigned states, bool is_delivered);
/* Returns the last range that has a delivery. */
const struct range *range_set_last_delivered(const struct range_set *set);
/* Returns a range of the key that is most frequent in a sample of constant size. */
const struct range *range_set_hottest(const struct range_set *set);

/* Returns true if a leased range or one below `offset` has the key hash, and the hash is not 0. */
bool range_set_blocks_key(const struct range_set *set, uint64_t key_hash, int64_t offset);
/* Returns true if the key hash has a lease that is not a visibility timeout. */
bool range_set_has_strict_lease(const struct range_set *set, uint64_t key_hash);

#endif
