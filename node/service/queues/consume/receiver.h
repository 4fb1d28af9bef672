/* A receiver leases messages of one queue for one client, from one or all of its partitions, and settles
 * them. It holds its leases across elections. They end when it closes or when this node dies.
 *
 * Callbacks never run from inside a call to this module. They may call any function of the service, including
 * receiver_close. */
#ifndef SERVICE_QUEUES_CONSUME_RECEIVER_H
#define SERVICE_QUEUES_CONSUME_RECEIVER_H

#include "node/base/buf.h"
#include "node/selector/selector.h"
#include "node/service/queues/consume/source.h"

enum { PREFETCH_MAX = 65535 };

struct receiver;

/* A limit on the unsettled messages of several receivers together. A limit of 0 means none. */
struct prefetch_pool *prefetch_pool_create(struct service *s);
void prefetch_pool_set_limit(struct prefetch_pool *pool, uint32_t limit);
/* Keeps this part of the limit for receivers that hold no message, one message for each. */
void prefetch_pool_set_spare(struct prefetch_pool *pool, uint32_t spare);
void prefetch_pool_destroy(
    struct prefetch_pool *pool); /* receiver_close must have been called for its users. */

struct delivery {
    struct message_ref ref;
    uint32_t failures;
    bool is_alone;        /* This last attempt must not share a batch (proto/queue/attempts.h). */
    struct record record; /* Valid during the callback. */
    struct buf *owner; /* Holds the record's bytes. A reference lets the frontend send them without a copy. */
    int64_t deadline_ms; /* Only of a detached lease: its end, in the cluster's time. */
    /* Only of a detached lease: the record's own timestamp if a redrive has reopened it, and otherwise 0. */
    int64_t first_timestamp_ms;
};

/* Consecutive messages with the same delivery number, which are not decoded. */
struct delivered_run {
    uint32_t partition, delivery;
    bool is_alone; /* As in struct delivery. */
    struct record_run run;
    struct slice bytes;
};

enum receiver_lease {
    LEASE_EXTENDABLE, /* The queue's `lease` setting applies. */
    LEASE_FIXED,      /* The queue's `consumer-timeout` setting applies. */
};

struct receiver_options {
    uint64_t queue_id;  /* From queue_find (definitions.h). */
    bool has_partition; /* The receiver reads only `partition`, which must exist. 0 includes the inbox. */
    uint32_t partition;
    bool is_authorized; /* The caller is a service that checks other rights in place of those on the queue. */
    /* A consumer gets messages as they become ready. Any other receiver gets them only from receiver_poll. */
    bool is_consumer;
    bool polls_as_consumer; /* The queue counts the receiver as a consumer, although it polls. */
    bool is_exclusive;
    /* The limits of proto/queue/attempts.h apply, even if the queue's profile does not ask for them. */
    bool isolates_attempts;
    /* The client may send OUTCOME_RETRY for prefetched messages that its application has never seen, as when
     * that crashes. Such a failure therefore does not show that the message is harmless. */
    bool retries_unseen;
    /* After receiver_end_deliveries, the next single active consumer need not wait for this one's messages.
     */
    bool hands_over_on_cancel;
    /* Of the consumers with this flag, only one per partition is active, as with single-active-consumer. */
    bool is_failover;
    /* If not NULL, such consumers take the partitions in turn, in the order of this name. It is copied. */
    const char *spread_name;
    /* While it is that active consumer, it gets all messages by offset, without delays or back-offs. It ends
     * with ERR_UNSUPPORTED if the queue has priorities or order by key. */
    bool ignores_delays;
    enum key_affinity affinity; /* Only for a consumer. The queue's setting replaces it. */
    /* If not NULL, the receiver gets only the matching messages, and the others stay for other receivers. It
     * is copied. An invalid one ends the receiver with ERR_INVALID_SELECTOR. */
    const char *selector;
    enum selector_syntax selector_syntax;
    bool has_credit; /* source_set_credit limits the consumer, and `prefetch` is only shown. */
    /* Its acknowledgements count even if another receiver has the message by then, and queue_seek_evicting
     * ends it with ERR_LEASE_LOST. */
    bool is_topic_consumer;
    int32_t priority;
    uint32_t prefetch;          /* Limit on a consumer's unsettled messages; 0 selects PREFETCH_MAX. */
    struct prefetch_pool *pool; /* May be NULL. */
    /* If not NULL, this user's share of POOL_WEBHOOK_REQUESTS also limits the messages from `pool`. */
    const char *webhook_user;
    bool settles_on_delivery; /* Each message is acknowledged when `deliver` returns, and no prefetch applies.
                               */
    enum receiver_lease lease;
    int64_t lease_ms;    /* If positive, it replaces the queue's setting. */
    const void *channel; /* As in struct queue_transaction_options. */

    void *data;
    /* Reports that every partition has accepted the receiver. It precedes the first delivery. */
    void (*opened)(void *data);
    void (*deliver)(void *data, const struct delivery *delivery);
    /* Replaces `deliver` if it is set, for a receiver that polls and settles. It takes over `run->bytes`. */
    void (*deliver_run)(void *data, struct delivered_run *run);
    /* Reports a lease that ended before it was settled: with ERR_TIMED_OUT at its deadline, otherwise with
     * ERR_LEASE_LOST. The message counts against the prefetch until the client settles it. May be NULL. */
    void (*lease_lost)(void *data, struct message_ref ref, int cause);
    /* Reports, repeatedly until the next receiver_poll, that a poll may find messages. May be NULL. */
    void (*available)(void *data);
    /* Reports that a consumer with `is_failover` has become the active one of a partition, or a standby. May
     * be NULL. */
    void (*active_changed)(void *data, uint32_t partition, bool is_active);
    /* Reports, possibly instead of `opened`, that no more messages will come: ERR_UNKNOWN_QUEUE,
     * ERR_EXCLUSIVE_CONSUMER, ERR_QUEUE_DENIED, ERR_QUEUE_LOCKED, ERR_OVERLOADED at the limit on receivers,
     * or ERR_SHUTTING_DOWN. Later calls complete without an effect. The owner must still close the receiver.
     */
    void (*ended)(void *data, int status, const char *message);
};

/* The session must remain valid until receiver_close. */
struct receiver *receiver_open(const struct session *session, const struct receiver_options *options);

/* Copies the name under which operators see the receiver (consumers.h). */
void receiver_set_name(struct receiver *r, const char *name, size_t size);

/* Returns the same object as a source. Its credit, pause and drain apply only to a consumer. */
struct message_source *receiver_source(struct receiver *r);

/* Reports the outcome of a delivery. `delay_ms` is the back-off or the new duration of the lease, and -1
 * selects the queue's setting. `error` may be NULL, and is copied. Returns 0, or ERR_INVALID_ARGUMENT if this
 * receiver has not delivered the message or has settled it already. An extension fails with ERR_OVERLOADED
 * while too many settlements wait for a leader. */
int receiver_settle(struct receiver *r, struct message_ref ref, enum message_outcome outcome,
                    int64_t delay_ms, const char *error);

/* Returns true if all messages in [first, end) are delivered, unsettled and not known to have lost their
 * lease. */
bool receiver_holds(const struct receiver *r, uint32_t partition, int64_t first, int64_t end);
/* Works like receiver_settle with the queue's delay, for the messages in [first, end) that the receiver
 * holds, whatever their delivery numbers. It skips the others. */
int receiver_settle_range(struct receiver *r, uint32_t partition, int64_t first, int64_t end,
                          enum message_outcome outcome, const char *error);

enum ack_scope {
    ACK_SCOPE_RANGE,
    ACK_SCOPE_DELIVERED,  /* The leader rejects the messages that it has never delivered to any receiver. */
    ACK_SCOPE_CUMULATIVE, /* Also all earlier messages of their log. */
};
/* Acknowledges the `count` messages up to `offset`, which this receiver does not hold. If the leader
 * rejects one, `lease_lost` reports it with the delivery number 0. Returns 0, ERR_INVALID_ARGUMENT, or
 * ERR_OVERLOADED while too many of these wait for their commit. */
int receiver_acknowledge_any(struct receiver *r, uint32_t partition, int64_t offset, uint32_t count,
                             enum ack_scope scope);
/* Returns the unsettled messages of a consumer with `has_credit` without a failure. They precede its later
 * messages, unless another consumer gets them. */
void receiver_rewind(struct receiver *r);
uint32_t receiver_unsettled(const struct receiver *r);

/* Delivers up to `max` messages that are ready now, and then calls back. Only one poll may be pending, and a
 * consumer cannot poll. Fails with the status of `ended`, with ERR_CANCELED, or with ERR_OVERLOADED while
 * PREFETCH_MAX messages are unsettled. */
void receiver_poll(struct receiver *r, struct source_req *req, uint32_t max, source_cb cb);
/* Limits the bytes that later polls lease from a partition. The last message may exceed the limit. */
void receiver_limit_polls(struct receiver *r, size_t max_bytes);
/* Calls back when the earlier settlements are committed. `lease_lost` has reported those without an effect.
 */
void receiver_flush(struct receiver *r, struct source_req *req, source_cb cb);
/* Ends the deliveries immediately, and calls back when the queue no longer counts the receiver as a consumer.
 * The delivered messages stay leased and can be settled. */
void receiver_end_deliveries(struct receiver *r, struct source_req *req, source_cb cb);
/* Ends the callbacks of the options immediately. Commits the earlier settlements, returns the other delivered
 * messages with a failure each, frees the receiver, and calls back. While the node stops, the messages return
 * without a failure. `req` and `cb` may be NULL. */
void receiver_close(struct receiver *r, struct source_req *req, source_cb cb);

#endif
