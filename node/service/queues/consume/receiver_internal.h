/* The state of a receiver, which the files of this folder share. */
#ifndef SERVICE_QUEUES_CONSUME_RECEIVER_INTERNAL_H
#define SERVICE_QUEUES_CONSUME_RECEIVER_INTERNAL_H

#include "node/service/queues/consume/holder.h"
#include "node/session/authorize.h"
#include "node/session/pools.h"

struct prefetch_pool {
    struct env *env;
    struct list members; /* The member that has waited longest is first. */
    struct env_task task;
    bool has_more_room; /* A member may be able to deliver a message that it has held back. */
    uint32_t limit, spare;
    size_t unsettled;
    size_t reserved; /* Messages that the members have buffered or polled for. */
    size_t polled;   /* The latter. */
};

struct receiver {
    struct message_source source;
    struct holder_owner owner;
    struct list node, in_queue;
    const struct session *session; /* Invalid once the receiver is closed. */
    struct receiver_options options;
    char *name; /* May be NULL. */
    struct access_decision access;
    struct env_task run;
    struct env_timer quota_delay, leave_timeout;

    struct queue_logs logs;
    size_t selector_bytes;            /* Its memory in each leader. */
    uint32_t admitted_logs;           /* Those that source_admit has charged. */
    struct receiver_holder **holders; /* One for each log. */
    uint32_t next_delivery;           /* The partitions take turns. */

    struct list requests;    /* The source_reqs other than the poll. */
    struct source_req *poll; /* Its `position` is the number of messages that it asks for. */
    size_t poll_max_bytes;
    bool has_reported_offer; /* With options.available. */

    enum holder_goal goal;
    bool is_opened, is_closed;
    bool is_excused;    /* See queue_transaction_excuse. */
    bool awaits_output; /* See session_may_output. `quota_delay` times the next attempt. */
    int end_status;     /* Not 0 once no more messages will come because of an error. */
    char *end_text;     /* NULL once `ended` has been called. */
    int leave_status;   /* Not 0 if settlements may have been dropped. */

    size_t planned; /* The deliveries that open transactions settle. */
    struct {
        uint64_t checks, last_checks; /* The lengths of the current pause, and of the latest one. */
        uint64_t patience_checks;
        bool has_committed, is_reported;
        uintptr_t scope_key;
        struct list in_scope, in_watched;
    } pause; /* Belongs to pauses.c. */

    /* These fields belong to credit.c. */
    uint32_t unsettled;
    uint32_t unsettled_max; /* PREFETCH_MAX, or less while the user lacks the memory. */
    bool is_rewinding;      /* The credit does not count until all leased messages have returned. */
    struct prefetch_pool *pool;
    struct list pool_node;
    size_t pool_reserved, pool_polled; /* This receiver's parts of the pool's amounts. */
    struct fair_hold pool_share;       /* Counts `pool_reserved` and `unsettled` for options.webhook_user. */
    bool has_standing_credit;

    struct {
        unsigned levels;       /* The queue's number of priorities. */
        bool has_length_limit; /* The queue has one, so its leaders must know the exact room. */
        uint32_t next_log;
        uint64_t since_ns; /* For log_head_rank, or 0 after a delivery. */
        struct env_timer patience;
    } claims; /* Belongs to claims.c. */

    struct {
        struct receiver_holder *holder; /* Of the one that is running, or NULL. */
        struct env_timer check;
        uint64_t progress_ns; /* The start of the wait, or the last check that followed a settlement. */
        size_t awaited;       /* The messages that it waited for at the last check. */
    } last_attempt;           /* Belongs to last_attempt.c. */

    struct {
        struct bytes entries;
        size_t first; /* The earlier entries are obsolete. */
    } unwritten;      /* Belongs to unwritten.c. */
};

/* Makes the receiver deliver, send and complete whatever is due, later in this loop iteration. */
void receiver_wake(struct receiver *r);

/* ---- credit.c ---- */

void credit_open(struct receiver *r);
void credit_close(struct receiver *r); /* Leaves the pool. May be called more than once. */
/* Returns true if the credit and the prefetch limits allow another delivery. */
bool credit_allows_delivery(const struct receiver *r);
/* Returns true if the holder's buffered messages must return because they exceed the client's credit. */
bool credit_evicts_buffered(const struct receiver *r, const struct receiver_holder *h);
/* Charges the unsettled messages, and updates `unsettled_max`. */
void credit_charge_unsettled(struct receiver *r);
/* Charges the messages that could not be delivered, and sheds those above the user's share. Returns true if
 * the receiver must then pause, because nothing else keeps it from asking for them again. */
bool credit_charge_buffered(struct receiver *r);
void credit_delivered(struct receiver *r, uint32_t count);
/* Returns true once the pending drain can deliver nothing more. */
bool credit_is_drained(const struct receiver *r);
void credit_settled(struct receiver *r, uint32_t count);
/* Asks the leaders for as many messages as a consumer has room for. */
void credit_replenish(struct receiver *r);
/* Returns the number of bytes that the receiver may have in its buffers and in flight. */
size_t credit_window_bytes(const struct receiver *r);

/* ---- claims.c, for a receiver without standing credit ---- */

void claims_configure(struct receiver *r, const struct queue_settings *settings);
void claims_close(struct receiver *r);
/* Divides `messages` among the best logs, or asks only one of them while receiver_poll is pending. Each poll
 * gets `bytes`, and leaves the holder waiting with the rest of `room`. Returns the messages that it asked
 * for.
 */
size_t claims_send(struct receiver *r, size_t messages, size_t bytes, size_t room);
/* Waits at the logs without a message, and declines the offers that the receiver cannot claim soon. `room`
 * includes the messages that pending polls have asked for. */
void claims_wait(struct receiver *r, size_t room);

/* ---- last_attempt.c, for consumers ---- */

/* Returns true while the client must get no message from this receiver. */
bool last_attempt_is_running(const struct receiver *r);
/* Returns true while a last attempt is buffered or running. The receiver then asks for no message. */
bool last_attempt_is_pending(const struct receiver *r);
/* Returns true if no message can be delivered until the client has settled one. */
bool last_attempt_awaits_client(const struct receiver *r);
bool last_attempt_may_begin(const struct receiver *r);
void last_attempt_begin(struct receiver *r, struct receiver_holder *h, struct message_ref ref);
/* Starts or stops the timer. Call it after each change. */
void last_attempt_advance(struct receiver *r);

/* ---- unwritten.c, for receivers that are not closed ---- */

/* Records a delivery. It must be counted as unsettled, and the frontend must not have it yet. */
void unwritten_add(struct receiver *r, struct receiver_holder *h, struct lease_range range);
void unwritten_trim(struct receiver *r); /* Frees the memory of the written deliveries. */
/* Returns the deliveries uncounted that the connection has dropped. The receiver must close next. */
void unwritten_return(struct receiver *r);

#endif
