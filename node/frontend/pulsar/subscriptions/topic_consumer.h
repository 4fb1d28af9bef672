/* A topic consumer gets the records of one partition, and names them by their offsets alone (decision 48).
 *
 * With a subscription, it is a receiver of the attached queue "pulsar:TOPIC:SUBSCRIPTION", which it creates
 * on first use. Without one it is a reader, which has no queue. Both work on any node and across elections,
 * and need the right to read the topic.
 *
 * Callbacks never run from inside a call to this module. They may call any function of the service, including
 * topic_consumer_close. */
#ifndef FRONTEND_PULSAR_SUBSCRIPTIONS_TOPIC_CONSUMER_H
#define FRONTEND_PULSAR_SUBSCRIPTIONS_TOPIC_CONSUMER_H

#include "node/frontend/pulsar/format/ids.h"
#include "node/service/queues/consume/stream_reader.h"

struct topic_consumer;

/* The consumers that a partition has at one time must agree on it. */
enum topic_sharing { SHARING_EXCLUSIVE = 1, SHARING_FAILOVER, SHARING_ANY, SHARING_BY_KEY };

static inline bool topic_sharing_is_ordered(enum topic_sharing sharing)
{
    return sharing == SHARING_EXCLUSIVE || sharing == SHARING_FAILOVER;
}

enum topic_call_kind {
    TOPIC_FLUSH,    /* Waits until the earlier acknowledgements are committed. */
    TOPIC_FINISH,   /* Ends the deliveries, commits the acknowledgements, and returns the other messages. */
    TOPIC_DESCRIBE, /* Sets the results of struct topic_call. */
    /* Finishes the consumer, and restarts the partition at `position`. The subscription's other consumers of
     * that partition end with ERR_LEASE_LOST. The position of a reader applies when that is opened again, on
     * any node.  */
    TOPIC_SEEK,
    TOPIC_CHECK_ALONE, /* Fails with ERR_IN_USE if the subscription has another consumer of the partition. */
    /* Ends the partition's consumers, and its next one starts as in a new subscription. Deletes the
     * queue if no other partition is subscribed. */
    TOPIC_UNSUBSCRIBE,
};

struct topic_call {
    enum topic_call_kind kind;
    uint64_t id;      /* The client's number for its request. These numbers rise. */
    int tag;          /* The caller's. */
    int64_t position; /* An offset, or with `is_time` a time in ms since the epoch. It is not negative. */
    bool is_time;

    /* Results. */
    int64_t offset;           /* No message below it is unacknowledged. */
    int64_t last_offset;      /* Of the last record that a consumer can get, or -1. */
    struct pulsar_entry last; /* Of that record, or empty. */
    uint64_t backlog;         /* The unacknowledged messages. For a reader, it is an upper limit. */
};

struct topic_consumer_options {
    const char *topic, *subscription, *name; /* They are copied. `subscription` is NULL for a reader. */
    uint32_t partition;
    bool is_partitioned;        /* The client has named the partition. */
    enum topic_sharing sharing; /* A reader is exclusive. */
    int32_t priority;
    /* A new subscription starts at the earliest record unless this is STREAM_START_NEXT. A reader that is
     * opened again before it has read a message starts at the same offset. */
    enum stream_start start;
    int64_t start_at;
    int64_t divided_offset; /* A reader gets the batch with this offset as separate records. May be -1. */
    /* These identify a reader after its seek. `request_id` is like the id of a call. */
    const char *reader_name;
    uint64_t reader_id, request_id;
    /* It opens only when no such consumer with its user, `name` and `reader_name` is seeking, on any node. */
    bool awaits_seeks;

    void *data;
    void (*opened)(void *data); /* Precedes the first delivery. */
    /* Passes an entry's unacknowledged records, in order. They may exceed the credit. `redeliveries` counts
     * the calls of topic_consumer_redeliver for the message in shared subscriptions. */
    void (*deliver)(void *data, struct pulsar_entry entry, const struct record *const *records, size_t count,
                    uint32_t redeliveries);
    void (*active_changed)(void *data, bool is_active); /* Only with SHARING_FAILOVER. */
    void (*completed)(void *data, const struct topic_call *call, int status, const char *message);
    /* Reports, possibly instead of `opened`, that no more messages will come, with an error of queue_declare,
     * of a receiver or of a stream reader. The owner must still close the consumer. */
    void (*ended)(void *data, int status, const char *message);
};

/* Copies the session. The consumer starts without credit. */
struct topic_consumer *topic_consumer_open(const struct session *session,
                                           const struct topic_consumer_options *options);
/* Ends the callbacks immediately. Earlier acknowledgements are still committed. */
void topic_consumer_close(struct topic_consumer *c);

void topic_consumer_add_credit(struct topic_consumer *c, uint32_t messages);
uint32_t topic_consumer_credit(const struct topic_consumer *c);
uint64_t topic_consumer_unacknowledged(const struct topic_consumer *c);
void topic_consumer_pause(struct topic_consumer *c, bool paused);

enum topic_ack {
    TOPIC_ACK_ANY,        /* All messages of the range. */
    TOPIC_ACK_DELIVERED,  /* Only those that some consumer has got. The others count as rejected. */
    TOPIC_ACK_OWN,        /* Only those that this consumer has got. */
    TOPIC_ACK_CUMULATIVE, /* Also those before them. The range may be empty. */
};
/* Acknowledges the offsets [first, end) of one entry. They need not have been delivered. If the leader
 * rejects one, the next TOPIC_FLUSH fails with ERR_NOT_FOUND. Returns 0, ERR_UNSUPPORTED for a cumulative one
 * in a shared subscription, or ERR_OVERLOADED if the client should repeat it later. */
int topic_consumer_acknowledge(struct topic_consumer *c, int64_t first, int64_t end, enum topic_ack kind);
/* Returns true if a subscription's consumer has got the message, and has not acknowledged or returned it. */
bool topic_consumer_holds(const struct topic_consumer *c, int64_t offset);
/* Returns true if the entry's messages may be with several consumers. */
bool topic_consumer_shares_entry(const struct topic_consumer *c, struct pulsar_entry entry);
/* Returns true if the client has got messages of this batch, or of a later one, under their own ids. */
bool topic_consumer_got_parts(const struct topic_consumer *c, struct pulsar_entry entry);
/* Returns true if the client has got a shared entry in one frame, and has yet to acknowledge some of that. */
bool topic_consumer_got_intact(const struct topic_consumer *c, struct pulsar_entry entry);
/* Works like TOPIC_ACK_ANY for a range of that frame, but skips the messages that an earlier call has
 * covered. */
int topic_consumer_acknowledge_intact(struct topic_consumer *c, int64_t first, int64_t end);
/* Delivers the unacknowledged messages in [first, end) again. To keep the order, an exclusive or a failover
 * consumer gets all of its unacknowledged messages again, before any other. */
void topic_consumer_redeliver(struct topic_consumer *c, int64_t first, int64_t end);

/* Copies the call. Returns 0, and then reports to `completed`; or ERR_OVERLOADED; or ERR_QUEUE_LOADING before
 * `opened` and after `ended` or a call that finishes the consumer. */
int topic_consumer_call(struct topic_consumer *c, const struct topic_call *call);

/* Creates a subscription at the earliest record, unless it exists. Copies the arguments, and calls back
 * exactly once. */
void topic_subscription_create(const struct session *session, const char *topic, uint32_t partition,
                               const char *subscription,
                               void (*cb)(void *data, int status, const char *message), void *data);

#endif
