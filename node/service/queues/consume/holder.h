/* A holder is a receiver's part in one queue log. It attaches to the log's leader, buffers the leased
 * messages, and repeats its *settlements*, such as acknowledgements and releases, until they are committed.
 * The receiver (receiver.h), which serves one client's consumer, decides when the holder gets credit.
 *
 * A message passes through these sets:
 *
 *      leader -> buffered -> held -> (lost) -> settlements -> leader
 *
 * A new attachment lists the buffered, held and settled messages, so the leader neither returns them to the
 * queue nor delivers them again. */
#ifndef SERVICE_QUEUES_CONSUME_HOLDER_H
#define SERVICE_QUEUES_CONSUME_HOLDER_H

#include "node/base/state_machine.h"
#include "node/queue/history/event.h"
#include "node/security/fair_pool.h"
#include "node/selector/selector.h"
#include "node/service/queue_router/log_client.h"
#include "node/service/queue_router/queue_logs.h"
#include "node/service/queues/consume/delivery_times.h"
#include "node/service/queues/consume/lease_set.h"
#include "node/service/queues/consume/log_head.h"
#include "node/service/queues/consume/receiver.h"

/* The state that the holders of one receiver share. The callbacks must not destroy a holder. */
struct holder_owner {
    struct queue_router *router;
    uint64_t queue_id;
    uint64_t lease_ms;
    int64_t max_attempts;
    uint64_t cancel_version;  /* The metadata version when the client stopped consuming. */
    bool redelivers_in_order; /* The queue has that rule. */
    bool isolates_attempts, retries_unseen;
    bool is_lost;    /* The client's connection has ended without its request. */
    bool prefetches; /* The client has not asked for each poll. */
    bool is_consumer, is_exclusive, hands_over_on_cancel;
    bool is_failover, ignores_delays;
    enum selector_syntax selector_syntax;
    enum key_affinity affinity;
    char *selector;                    /* Owned by the receiver; may be NULL. */
    Flotilla__FilterUser *filter_user; /* Likewise, and set together with it. */
    char *spread_name;                 /* Orders failover consumers. Owned by the receiver; may be NULL. */
    int32_t priority;
    bool is_topic_consumer;
    bool has_dropped_settlements; /* A leader has rejected a holder that came back with some. */
    uint64_t settle_position;     /* Counts the holders' requests to settle. */
    uint64_t stalled_since_ns;    /* When a log first reported lost records since the last delivery, or 0. */

    void (*changed)(struct holder_owner *owner); /* Reports that holder_advance or a delivery may be due. */
    void (*lease_lost)(struct holder_owner *owner, struct message_ref ref, int cause);
    /* Reports that a holder has ended because of an error. */
    void (*failed)(struct holder_owner *owner, int status, const char *text);
    struct queue_client client;   /* For the history of its messages. */
    const struct fair_hold *slot; /* The receiver's place among the consumers, which has its user. */
};

/* holder_advance sends the requests, as far as the receiver's goal requires. Their results arrive from the
 * leader.
 *
 *                 result              cancel               result
 *      ATTACHING --------> ATTACHED --------> CANCELING --------> CANCELED --> [HANDED_OVER]
 *
 *                 detach              result             all is settled
 *            ... --------> DETACHING --------> DETACHED ----------------> ENDED
 *
 * The end of a connection, or a temporary error, leads from any state but ENDED to ATTACHING. holder_end, or
 * a permanent error, leads from any state to ENDED. */
enum holder_state {
    HOLDER_ATTACHING,   /* It waits for a leader, or for the result of its attach. */
    HOLDER_ATTACHED,    /* It may ask for messages. */
    HOLDER_CANCELING,   /* Its cancel is pending, so messages may still arrive. */
    HOLDER_CANCELED,    /* The leader sends no more messages. */
    HOLDER_HANDED_OVER, /* It keeps its leases, but lets the next single active consumer begin. */
    HOLDER_DETACHING,   /* Its detach, which returns the remaining leases, is pending. */
    HOLDER_DETACHED,    /* Only its settlements may be pending. */
    HOLDER_ENDED,       /* It has no connection and no settlements. */
};

/* The fields are read-only for the receiver, except `was_polled` and `reported_role`. */
struct receiver_holder {
    struct holder_owner *owner;
    struct log_client client;
    uint32_t partition;
    int64_t first_offset; /* The holder uses the offsets that clients see, which are higher by this much. */
    uint64_t id;
    UT_hash_handle hh;

    uint32_t attachment;
    uint64_t seek_epoch; /* From the result of the last attach, or 0. Each seek raises the leader's. */
    struct state_machine state;
    struct log_request attach, poll;
    struct log_request leave; /* The cancel or the detach. */
    bool was_attached;
    enum holder_role {
        HOLDER_ROLE_UNKNOWN,
        HOLDER_ACTIVE,
        HOLDER_STANDBY
    } role,
        reported_role; /* For failover. */

    int64_t credit_messages, credit_bytes; /* Standing credit that is not known to be used. */
    uint32_t polled_messages;              /* The part of the pending poll that has not arrived. */
    unsigned polled_min_rank;              /* Of the latest poll. */
    uint64_t polled_ns;                    /* When the latest poll was sent. */
    uint32_t room;                         /* The leader offers messages up to this number. */
    uint64_t offered_ns;                   /* When an offer arrived that awaits a response, or 0. */
    struct log_head head;
    bool was_polled;    /* Set by the result of a poll. */
    uint64_t remaining; /* The ready messages that the last poll left. */
    bool is_idle;       /* The leader has no credit, and no message is on its way. */
    bool poll_is_empty; /* The pending poll belongs to the drain, and has found nothing so far. */
    bool is_drained;    /* A poll without room has found nothing since holder_begin_drain. */

    struct list runs; /* The bytes of the buffered messages. */
    struct run_reader reader;
    bool is_reading; /* `reader` is in the first run. */
    size_t buffered_bytes;
    size_t pinned_bytes; /* The memory of the runs, and of the buffers that they are a part of. */
    bool is_shedding;    /* The buffered messages have lost their bytes, and must be returned. */
    size_t last_attempt_runs;
    struct lease_set buffered;
    struct lease_set held;       /* Delivered and not settled. */
    struct lease_set lost;       /* The same, but the lease has ended. */
    struct lease_set overdue;    /* Those of `held` and `lost` for which a last attempt does not wait. */
    struct lease_set uncounted;  /* Those of `held` and `lost` to which attempt_may_be_uncounted applies. */
    struct delivery_times times; /* Of `buffered` and `held`. */

    struct list settlements;  /* Requests that are not committed yet, oldest first. */
    uint64_t unsent_position; /* The `settle_position` of the last one with OUTCOME_UNSENT. */
    size_t settle_count;
    size_t foreign_acks; /* The calls of holder_acknowledge_any in them. */
    bool is_awaited;     /* True if the leader knows that the last settlement is awaited. */
};

static inline bool holder_is_attached(const struct receiver_holder *h)
{
    return !sm_is_any(&h->state, SM_BIT(HOLDER_ATTACHING) | SM_BIT(HOLDER_ENDED));
}

static inline bool holder_has_ended(const struct receiver_holder *h)
{
    return sm_is(&h->state, HOLDER_ENDED);
}

/* Returns true if the leader sends no more messages. */
static inline bool holder_is_canceled(const struct receiver_holder *h)
{
    return h->state.state >= HOLDER_CANCELED;
}

/* Returns true if the leader has no message for the holder, and will offer the next one in its turn. */
static inline bool holder_awaits_offer(const struct receiver_holder *h)
{
    return h->room > 0 && h->offered_ns == 0;
}

struct receiver_holder *holder_create(struct holder_owner *owner, struct queue_log_ref log);
void holder_destroy(struct receiver_holder *h);
/* Drops the settlements, and sends a last detach without waiting for its result. */
void holder_end(struct receiver_holder *h);
/* Attaches again, which withdraws the credit and applies the owner's current terms. */
void holder_reattach(struct receiver_holder *h);

/* Returns true if holder_add_credit and holder_poll are allowed: the holder is attached, and awaits the
 * result of neither a poll nor an OUTCOME_UNSENT. */
bool holder_may_ask(const struct receiver_holder *h);

/* These four need an attachment. Only one poll may be pending. */
void holder_add_credit(struct receiver_holder *h, uint32_t messages, uint64_t bytes);
void holder_report_pause(struct receiver_holder *h, Flotilla__TransactionPause pause);
/* The arguments are as in QueuePoll and QueueWait. A wait is not allowed while a poll is pending. */
void holder_poll(struct receiver_holder *h, uint32_t messages, uint64_t bytes, uint32_t room,
                 unsigned min_rank);
void holder_wait(struct receiver_holder *h, uint32_t room);
/* Removes the standing credit with a poll, whose result follows the last message that the credit leased. */
void holder_withdraw_credit(struct receiver_holder *h);
void holder_begin_drain(struct receiver_holder *h);

enum holder_selection { SELECT_ALL_BUT_LAST_ATTEMPTS, SELECT_ALL };

/* Takes the next buffered message if `selection` includes it, or returns false. The delivery is valid until
 * the next call of one of these three functions. */
bool holder_take(struct receiver_holder *h, enum holder_selection selection, struct delivery *delivery);
/* Frees the buffer if all of its messages have been taken. */
void holder_release_taken(struct receiver_holder *h);
/* Settles the buffered messages with OUTCOME_UNSENT. */
void holder_return_buffered(struct receiver_holder *h);
/* Frees the bytes of the buffered messages, and of those that still arrive. holder_advance withdraws the
 * credit, and returns all of them when no later message can overtake them. */
void holder_shed(struct receiver_holder *h);
/* Takes up to `max` buffered messages, or returns false. The caller owns `out->bytes`. A holder serves either
 * this function or holder_take. */
bool holder_take_run(struct receiver_holder *h, uint32_t max, struct delivered_run *out);
/* Settles the held messages with OUTCOME_RELEASE. */
void holder_release_held(struct receiver_holder *h);
void holder_release_uncounted(struct receiver_holder *h);
/* Returns true if a last attempt is buffered. */
bool holder_has_last_attempt(const struct receiver_holder *h);
void holder_extend_buffered(struct receiver_holder *h);
/* Adds all delivered and unsettled messages to `overdue`. */
void holder_mark_overdue(struct receiver_holder *h);
/* Works like receiver_settle. */
int holder_settle(struct receiver_holder *h, struct message_ref ref, enum message_outcome outcome,
                  int64_t delay_ms, const char *error);
/* Works like holder_settle for a range that is completely in `held`, or completely in `lost`. */
int holder_settle_range(struct receiver_holder *h, struct lease_range range, enum message_outcome outcome,
                        int64_t delay_ms, const char *error);
/* Works like receiver_acknowledge_any. */
int holder_acknowledge_any(struct receiver_holder *h, int64_t offset, uint32_t count, enum ack_scope scope);
/* Returns true if the settlements up to this value of `settle_position` are committed or dropped. */
bool holder_has_settled(const struct receiver_holder *h, uint64_t position);

enum holder_goal { HOLDER_STAY, HOLDER_CANCEL, HOLDER_LEAVE };
/* Sends the new settlements, and the next request towards the goal. A holder that has left has ended. */
void holder_advance(struct receiver_holder *h, enum holder_goal goal, bool is_awaited);

/* Returns the set's ranges, relative to `first_offset`, in a single allocation, or NULL if it is empty. */
Flotilla__LeaseRange **lease_set_encode(const struct lease_set *set, int64_t first_offset);

/* Passes a frame from an engine to its holder. Returns false if the router has no holder with that id. */
bool holders_dispatch(struct queue_router *r, const Flotilla__QueueFrame *frame, const struct slice *payload);

#endif
