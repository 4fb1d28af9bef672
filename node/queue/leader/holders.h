/* The holders of a queue, and their requests. A holder is attached while its router can reach this leader.
 * After an election or a reset of the link it is in its grace period, and keeps its leases until that ends.
 */
#ifndef QUEUE_LEADER_HOLDERS_H
#define QUEUE_LEADER_HOLDERS_H

#include "node/queue/leader/breaker.h"
#include "node/queue/leader/line.h"
#include "node/queue/leader/owner.h"
#include "node/queue/leader/served_queue.h"
#include "node/security/fair_pool.h"

struct credit {
    int64_t messages, bytes;
    /* Of a poll or a take: whether it has leased a message, and how many of them are near their limit. */
    bool is_used;
    uint32_t suspects;
    unsigned min_rank; /* As in QueuePoll. */
};
static inline bool credit_is_left(const struct credit *c)
{
    return c->messages > 0 && c->bytes > 0;
}

struct holder {
    struct holder_id id;
    uint32_t attachment;
    bool is_attached, is_consumer;
    /* A member is a consumer that is attached or in its grace period. affinity.c sets these three fields. */
    bool is_member;
    enum key_affinity affinity; /* The one that a member has asked for. */
    uint64_t scope;             /* Identifies its selector. */
    struct owner_candidate candidate;
    struct search *search; /* NULL before its first attach to this leader. */
    int32_t priority;
    bool is_evictable, ignores_delays;
    bool isolates_attempts, retries_unseen;
    int64_t lease_ms;
    struct queue_client client;
    struct line_waiter waiter;
    bool has_waited;
    uint64_t searching_since_ns; /* 0 unless its search has had to wait in each of its latest turns. */
    uint64_t awaited_until_ns;   /* For RULE_AWAITS_BEST_CONSUMER. Each lease extends it. */
    uint64_t grace_until_ns;     /* Only while the holder is not attached. */

    struct credit credit;
    Flotilla__TransactionPause transaction_pause;
    struct {
        bool is_prefetch;
        struct credit credit;
        uint64_t request_id;
        uint64_t after_append; /* The poll sees the appends up to this one. */
    } poll;                    /* Only while the waiter is claiming. */
    /* A suspect is a message to which attempt_group_limit applies. These are the holder's latest ones. */
    struct {
        uint32_t count;
        int64_t last_offset;
        uint64_t until_ns; /* Until when they count. */
    } suspects;
    struct range_set unsent; /* Leases that the router has not received. */
    struct output *delivery; /* The frame that the current pass is filling, or NULL. */

    struct list in_grace, resending, delivering, paused; /* Nodes of the lists below. */
    struct fair_hold share;                              /* Closed until it has attached to this leader. */
};

struct holders {
    struct sorted_set all; /* By id. */
    struct list in_grace, resending, delivering;
    struct list paused;      /* Those that wait for the end of their suspects' leases. */
    struct list offset_acks; /* Those that wait for records. They outlast their holders. */
    uint64_t attached_ns;    /* When the latest consumer attached. */
    uint32_t consumers;      /* Number of attached consumers. */
    uint32_t members[KEY_AFFINITY_BALANCED + 1]; /* Their number, by their affinity. */
    uint64_t retried_at_reset;  /* TOTAL_RETRIED when this leader last applied RULE_RESETS_FAILURES. */
    int32_t best_priority;      /* The highest one with which a holder has attached. */
    enum key_affinity affinity; /* The one in effect, which applies to all holders. */
    /* Private to affinity.c. The leases below `keys_end` may be older than the affinity, and have got their
     * keys. */
    int64_t keys_end;
    bool has_all_keys, has_moved_keys;
    struct owner *owner;

    struct breaker breaker;
    bool had_transaction_pause; /* Spares the other queues the visit of all holders. */
};

static inline struct holder *holder_of_waiter(const struct line_waiter *w)
{
    return LIST_ITEM(w, struct holder, waiter);
}

static inline bool holder_is_polling(const struct holder *h)
{
    return sm_is(&h->waiter.state, WAITER_CLAIMING);
}

/* Starts the grace period of the holders that have leases. */
struct holders *holders_create(struct served_queue *q);
/* Reports `error` to the attached holders. */
void holders_destroy(struct served_queue *q, int error);
void holders_configure(struct served_queue *q);

/* Executes an attach, credit, wait, poll, settle, cancel or detach. */
void holders_receive(struct served_queue *q, const struct recipient *from, const Flotilla__QueueFrame *frame);
void holders_link_reset(struct served_queue *q, uint32_t node_id);
void holders_node_died(struct served_queue *q, uint32_t node_id);
void holders_end_grace(struct served_queue *q);
/* Implements `evicts` of QueueSeek. It removes none if another consumer would remain. */
void holders_evict(struct served_queue *q);
/* Ends the waiting holders that have no lease: with ERR_QUEUE_STATE_FULL those whose search is stalled, and
 * with ERR_CORRUPT all that have no offer either. */
void holders_end_stalled(struct served_queue *q, int error);
/* Feeds acknowledgements to the breaker. */
void holders_note_done(struct served_queue *q, uint64_t count);
/* Feeds failed messages to the breaker. Returns how many of them may become dead letters, which is none from
 * its trip until the resume. */
uint64_t holders_note_dead(struct served_queue *q, uint64_t count);
/* Repeats a predecessor's request to pause the queue, which may have been lost. */
void holders_inherit_trip(struct served_queue *q);
/* Sends `leases_lost` to the holder if it is attached. */
void holders_report_expiry(struct served_queue *q, const struct holder_id *id, const struct range *range);

struct holder *holders_find(const struct served_queue *q, const struct holder_id *id); /* May return NULL. */
/* Returns true while a consumer with a higher priority than the attached ones may be about to return. */
bool holders_await_priorities(struct served_queue *q);
struct recipient holder_recipient(const struct served_queue *q, const struct holder *h);
/* Returns false if the holder is paused, or `single-active-consumer` keeps messages from it. */
bool holder_may_lease(const struct served_queue *q, const struct holder *h);
/* Updates the holder's waiter after a change of its credit or its state. */
void holder_update(struct served_queue *q, struct holder *h);
/* Responds to the holder's poll, if there is one. */
void holder_end_poll(struct served_queue *q, struct holder *h, int error, uint64_t remaining);

#endif
