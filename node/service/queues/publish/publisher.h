/* A publisher sends one client's messages through exchanges to queues. Each message is stored exactly once in
 * every queue that it is routed to, in the publisher's order, also across elections. A message for several
 * queues is not stored atomically. A message for an attached queue goes to its inbox. A message
 * can also go directly to a partition of a topic, with the same guarantees (decision 32).
 *
 * A queue behind a named exchange cannot fail a message by its own settings or quota, apart from
 * ERR_QUEUE_FULL. It declines the message instead, and its copy becomes a dead letter (decision 39).
 *
 * Callbacks never run from inside a call to this module. They may call any function of the service. */
#ifndef SERVICE_QUEUES_PUBLISH_PUBLISHER_H
#define SERVICE_QUEUES_PUBLISH_PUBLISHER_H

#include "node/queue/dedup/idempotency_key.h"
#include "node/service/service.h"
#include "proto/queue/message.h"
#include "proto/queue/stream_record.h"

struct publisher;

/* Selects the partition by the key, else by the id if the topic drops duplicates, else at random. */
enum { PUBLISH_ANY_PARTITION = -1 };

struct topic_destination {
    const char *name;
    int32_t partition; /* Or PUBLISH_ANY_PARTITION. */
    /* If true, the message is stored only at `expected_offset`, or after a skip from there. A duplicate is
     * reported as such regardless of the conditions. */
    bool has_expected_offset;
    int64_t expected_offset;
    /* These two conditions need an indexed topic. See struct stream_conditions. */
    bool has_expected_subject_end;
    int64_t expected_subject_end;
    const char *expected_last_id; /* May be NULL. */
    /* If true, the topic was chosen without a routing lease, and must still capture the routing key. */
    bool may_be_stale;
    bool is_captured; /* The routing key is derived from a subject that the caller has authorized. */
};

struct publication {
    /* Empty for the default exchange, whose routing key is a queue or a reply address. */
    const char *exchange;
    const char *routing_key;
    const char *const *hidden_keys; /* Further routing keys that consumers do not see (BCC). */
    size_t hidden_key_count;
    /* The key, value and headers. The publisher sets HEADER_EXCHANGE and HEADER_ROUTING_KEY, and also routes
     * by each HEADER_CC. It removes the headers that the client may not set (data/admission.h). */
    struct record record;
    int64_t delay_ms;  /* If positive, the publisher sets HEADER_DUE by the cluster's clock. */
    bool is_mandatory; /* Report ERR_NO_ROUTE instead of success if no queue gets the message. */
    /* With is_mandatory: keep a copy, to return it also if its queues are deleted before they store it. */
    bool keeps_copy;
    /* If `topic.name` is not NULL, the message is not routed, and needs the right to write to that topic.
     * `exchange` must then be "". `routing_key` is only stored, unless it is "" too. */
    struct topic_destination topic;
    /* A message without a positive delay_ms or HEADER_DUE gets each queue's `delay`, unless this is set. */
    bool has_delay;
    /* HEADER_DEDUP_ID applies also in a queue without dedup-window, and a duplicate fails its transaction.
     * An exchange rejects the message, unless it is a FIFO topic. */
    bool needs_dedup;
    /* The message's id is an idempotency key. A queue without dedup-window then drops a repetition too, for
     * QUEUE_KEY_WINDOW_MS, and rejects another content. It has no effect with `topic`. */
    bool has_idempotency_key;
    enum key_scope key_scope;
    bool needs_priorities;   /* A queue with one level rejects the message. Only for the default exchange. */
    size_t own_header_count; /* The node, and not its client, has written this many of the last headers. */
    /* If true, HEADER_USER is a property of the protocol, so a wrong one fails instead of being removed. */
    bool has_user_property;
};

struct publish_result {
    uint64_t sequence; /* Counts the publisher's messages from 1. */
    /* 0 once every queue has committed or declined the message, or:
     *   ERR_NO_ROUTE          `returned` is the message
     *   ERR_UNKNOWN_QUEUE     the message is mandatory, and all of its queues were deleted while it waited;
     *                         with keeps_copy, only if one of them may have stored it
     *   ERR_QUEUE_FULL        at least one queue, or the topic, rejected it
     *   ERR_UNKNOWN_EXCHANGE, ERR_UNKNOWN_VHOST, ERR_TOO_LARGE, a denial
     *   ERR_UNKNOWN_TOPIC, ERR_UNKNOWN_PARTITION, ERR_INVALID_TOPIC for an internal topic
     *   ERR_CONFLICT          a condition does not hold; `offset` is the actual end, or `message` the id
     *   ERR_ID_REUSED         at least one queue has another message with this idempotency key
     *   ERR_RESERVED_NAME     the exchange is internal
     *   ERR_INVALID_ARGUMENT  see has_user_property; or a queue excludes the message
     *   ERR_CONTRACT_VIOLATED a target's contract rejects the message, so no target gets it
     *   ERR_NOT_ENOUGH_REPLICAS   the same, but this node may lack the newest schemas
     *   ERR_READ_ONLY         a disk is full; see `blocked`
     *   ERR_LIMIT_REACHED     a table is full, which `message` names
     *   any retriable error   a stalled leader has rejected it; see `blocked`
     *   ERR_NOT_PRIMARY       the cluster accepts no writes; one of several queues may have the message
     *   ERR_STORAGE_QUOTA_EXCEEDED   at least one queue, or the topic, rejected it
     *   ERR_CANCELED          the message was discarded; see stops_at_error
     *   ERR_TIMED_OUT, ERR_SHUTTING_DOWN   the outcome is unknown */
    int status;
    const char *message; /* Explains an error; never NULL. */
    bool is_duplicate;   /* True if a queue or topic dropped the message because it had its id already. */
    /* Where the message was stored or, for a duplicate, its original. The offset is -1 after an error, and
     * if the message went to several logs, to none, or to a queue that was deleted meanwhile. */
    uint32_t partition;
    int64_t offset;
    uint64_t
        original_nonce; /* For a duplicate with an offset, its original's message_id_nonce. Otherwise 0. */
    const struct publication *returned;
    enum stream_rejection rejection; /* Explains ERR_CONFLICT, and ERR_QUEUE_FULL from a topic. */
    /* The message that a FIFO topic of SNS has accepted for this deduplication id, or NULL. */
    const struct record *original;
};

struct publisher_options {
    const char *vhost;   /* Copied. */
    uint64_t timeout_ms; /* Limit on the wait for a message's outcome; 0 means none. */
    /* If true, the messages after one that is invalid, denied or for an unknown exchange are discarded. */
    bool stops_at_error;
    bool skips_quota;      /* Set if another call has already charged each message. */
    bool is_transactional; /* The messages are diverted into a transaction. */
    /* If true, the report of a message for a topic waits only for earlier messages for that topic. */
    bool orders_by_topic;

    void *data;
    /* Reports each message, in the order of publisher_send. The result is valid during the call. */
    void (*completed)(void *data, const struct publish_result *result);
    /* Reports that publisher_is_full has become false. */
    void (*writable)(void *data);
    /* Reports that messages wait for disk space or for a stalled leader (log_client.h) or, with a NULL
     * `reason`, that they no longer do. Without this callback, such messages fail. It also reports a long
     * wait for the memory of a fan-out, which fails no message. */
    void (*blocked)(void *data, const char *reason);
};

/* The session must remain valid until publisher_destroy. */
struct publisher *publisher_create(const struct session *session, const struct publisher_options *options);
/* Ends the callbacks. The messages that were sent are still stored, unless a queue has no leader until their
 * timeout, or for a minute if they have none. */
void publisher_destroy(struct publisher *p);

/* Copies the message, charges the session's quota, and returns the message's sequence number. */
uint64_t publisher_send(struct publisher *p, const struct publication *publication);
/* Returns true while the frontend must stop reading from its client, because the publisher or the node has
 * too many bytes in flight, or because of a quota. publisher_send still accepts messages. */
bool publisher_is_full(const struct publisher *p);
/* Returns true unless the publisher is full. It becomes full here if other publishers have used up its quota.
 */
bool publisher_may_send(struct publisher *p);
/* Returns the number of messages that have not been reported yet. */
uint64_t publisher_pending(const struct publisher *p);

#endif
