/* Queues, exchanges and request-reply for libflotilla. The conventions of flotilla.h apply.
 *
 * A sender stores messages in queues. Receivers compete for a queue's messages. Each message is leased to one
 * receiver, which settles it: it acknowledges, retries, releases or rejects it. If the lease ends first, the
 * message counts as failed and is delivered again, so delivery is at least once.
 *
 *     flotilla_send(sender, "emails", &FLOTILLA_OUTGOING(.body = "hi", .body_size = 2), NULL, 0);
 *
 *     while (flotilla_receive(receiver, -1, &message, error, sizeof(error)) == 0) {
 *         if (process(message->body, message->body_size) == 0)
 *             flotilla_ack(message, NULL, 0);
 *         else
 *             flotilla_retry(message, FLOTILLA_QUEUE_DEFAULT, "the mail server is down", NULL, 0);
 *     }
 *
 * Any node serves any queue, so a sender or receiver stays with one node until that connection fails. A
 * change of a queue's leader is only a pause. */
#ifndef FLOTILLA_QUEUES_H
#define FLOTILLA_QUEUES_H

#include "flotilla.h"

#ifdef __cplusplus
extern "C" {
#endif

/* clang-format off */
/* ---- options ----
 *
 * These are set with flotilla_options_set. The columns are name, default, range and meaning.
 *
 *   client
 *     vhost                 /         1..255 chars  The virtual host of all queues and exchanges that the client uses.
 *   sender
 *     delivery.timeout.ms, buffer.bytes and block.ms apply as they do to a producer.
 *   receiver
 *     prefetch.messages     100       1..65535      Limit on the receiver's unsettled messages, including those that
 *                                                   the application is processing. Use the number of worker threads
 *                                                   for slow jobs, and about 1000 for the highest throughput.
 *     lease.ms              0         0..43200000   The duration of each lease. 0 selects the queue's `lease`.
 *     max.messages          0         0..2000000000 The receiver stops after this many messages, and takes no others
 *                                                   from the queue. 0 means no limit.
 *     filter                          0..1024 chars The receiver gets only the messages that match this filter
 *                                                   (docs/reference/filters.md). The others stay in the queue.
 *     key.affinity          none      none, sticky, Keeps the messages of a key with one receiver, in order
 *                                     balanced      (docs/how-to/duplicates-and-order.md). The queue's
 *                                                   `key-affinity` replaces it.
 *     failover              false     false, true   Only one of the queue's receivers is active in each partition.
 *                                                   All of them must set it. */
/* clang-format on */

/* ---- messages ---- */

enum { FLOTILLA_PRIORITY_ZERO = -1 };

/* A message to send. The library copies it. */
struct flotilla_outgoing {
    size_t struct_size;
    const void *body; /* At most 16 MiB. */
    size_t body_size;
    /* Selects the partition. A queue with order=key delivers the messages of a key one at a time. */
    const void *key;
    size_t key_size;
    const struct flotilla_header *headers; /* At most 256 KiB together with the key. */
    size_t header_count;
    const char *id; /* The message-id header. A queue with a dedup-window drops repeated ids. */
    /* Delays the delivery by this long, by the cluster's clock. 0 selects the queue's delay setting, and
     * FLOTILLA_DELAY_ZERO no delay. */
    int64_t delay_ms;
    int64_t due_ms; /* Delays the delivery until this time in ms since the epoch. Excludes delay_ms. */
    int64_t ttl_ms; /* The message expires if it has been ready for this long. */
    /* 1 to 255, where higher is earlier. 0 selects the queue's default-priority, and FLOTILLA_PRIORITY_ZERO
     * the lowest priority. */
    int priority;
    /* A message that an exchange routes to no queue fails with FLOTILLA_ERR_NO_ROUTE. With
     * FLOTILLA_ALLOW_UNROUTABLE, the exchange discards it instead. */
    int mandatory;
};
#define FLOTILLA_OUTGOING(...) FLOTILLA_INIT(flotilla_outgoing, __VA_ARGS__)

#define FLOTILLA_DELAY_ZERO       INT64_MIN
#define FLOTILLA_ALLOW_UNROUTABLE (-1)

enum flotilla_message_state {
    FLOTILLA_MESSAGE_READY = 1,
    FLOTILLA_MESSAGE_LEASED,
    FLOTILLA_MESSAGE_DELAYED, /* Not due yet, or waiting for a retry. */
    FLOTILLA_MESSAGE_MOVING   /* On the way to another queue. */
};

/* A message from a receiver, or a reply. */
struct flotilla_message {
    const void *body; /* Never NULL, and not NUL-terminated. */
    size_t body_size;
    const void *key; /* NULL if there is none. */
    size_t key_size;
    /* All headers, including those of the broker, whose names start with "flotilla-"
     * (docs/reference/messages.md). */
    const struct flotilla_header *headers;
    size_t header_count;
    int64_t timestamp_ms;

    /* The remaining fields are zero or empty in a reply. */
    const char *queue;
    uint32_t partition; /* The partition and the offset identify the message within its queue. */
    int64_t offset;
    uint32_t deliveries; /* The deliveries so far, including this one. */
    uint32_t failures;
    enum flotilla_message_state state;
    int64_t due_ms;   /* When a delayed message becomes ready, in ms since the epoch; otherwise 0. */
    int64_t lease_ms; /* From a receiver: the duration of the lease, or 0 if it has no deadline. */
};

/* Returns the message's first header with this name, or NULL. */
const struct flotilla_header *flotilla_message_header(const struct flotilla_message *message,
                                                      const char *name);

/* ---- sending ----
 *
 * A message is confirmed once it is on the disks of a majority of the replicas of each of its queues. A
 * sender's messages are stored in the order in which they were accepted.
 *
 * After a lost connection, the sender sends its unconfirmed messages again through another node, in order, so
 * a queue can get a message twice. For exactly one copy, give each message an `id` and the queue a
 * dedup-window of at least delivery.timeout.ms. After a timeout, the sender uses another node for new
 * messages. A message that has timed out may still be stored, even after later ones. */

struct flotilla_sender;

/* The result of sending one message. If `status` is 0, the message is stored. If its class is
 * FLOTILLA_CLASS_OUTCOME_UNKNOWN, the message may be stored. Typical errors are FLOTILLA_ERR_UNKNOWN_QUEUE,
 * FLOTILLA_ERR_UNKNOWN_EXCHANGE, FLOTILLA_ERR_NO_ROUTE, FLOTILLA_ERR_QUEUE_FULL, FLOTILLA_ERR_READ_ONLY for a
 * full disk, and denials. An error affects no other message. */
struct flotilla_confirmation {
    int status;
    const char *message; /* Explains an error; empty on success. */
    int is_duplicate;    /* Nonzero if a queue had the message's id already, and dropped this copy. */
    void *opaque;        /* The pointer that was passed with the message. */
};
/* The confirmation callback runs once for each message of flotilla_send_async and flotilla_publish_async, in
 * their order. It runs on the background thread, and must not block or call the library. */
typedef void (*flotilla_confirmation_cb)(void *data, const struct flotilla_confirmation *confirmation);

/* Creates a sender, which can send to any queue and exchange. `options` and `cb` may be NULL. */
int flotilla_sender_create(struct flotilla_sender **sender, struct flotilla_client *client,
                           const struct flotilla_options *options, flotilla_confirmation_cb cb, void *data,
                           char *error, size_t error_size);
/* Destroys a sender, before its client. Unconfirmed messages and pending requests are reported as
 * FLOTILLA_ERR_CANCELED or FLOTILLA_ERR_OUTCOME_UNKNOWN; flush first to deliver them. Accepts NULL. */
void flotilla_sender_destroy(struct flotilla_sender *sender);

/* Sends a message to a queue, waits for its confirmation, and returns that status. */
int flotilla_send(struct flotilla_sender *sender, const char *queue, const struct flotilla_outgoing *message,
                  char *error, size_t error_size);
/* Works like flotilla_send, but the exchange selects the queues. `routing_key` may be NULL. */
int flotilla_publish(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                     const struct flotilla_outgoing *message, char *error, size_t error_size);

/* These two functions return once the message is buffered, and many messages then travel together. After an
 * error, such as FLOTILLA_ERR_OVERLOADED if no buffer space became free within block.ms, the message was not
 * accepted and gets no confirmation. */
int flotilla_send_async(struct flotilla_sender *sender, const char *queue,
                        const struct flotilla_outgoing *message, void *opaque, char *error,
                        size_t error_size);
int flotilla_publish_async(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                           const struct flotilla_outgoing *message, void *opaque, char *error,
                           size_t error_size);
/* Waits up to timeout_ms (-1: no limit) until every message accepted before this call has its result. Returns
 * 0, FLOTILLA_ERR_TIMED_OUT or, if there is no callback, the first failure of an asynchronous message since
 * the last flush. */
int flotilla_sender_flush(struct flotilla_sender *sender, int timeout_ms, char *error, size_t error_size);

/* ---- receiving ----
 *
 * A receiver prefetches messages. Their wait for the application costs neither attempts nor processing time:
 * - When a prefetched message has waited for half of its lease, the receiver returns its prefetched messages
 *   to the queue, where other receivers can take them. That counts neither as a delivery nor as a failure.
 * - If a message has waited for more than a tenth of its lease, flotilla_receive restarts the lease.
 *
 * If the connection fails, the node returns all of the receiver's messages to the queue with one failure
 * each, or with none if the node stops in a planned way. The receiver discards its prefetched messages and
 * continues through another node. Settling a message from before then returns FLOTILLA_ERR_LEASE_LOST. */

struct flotilla_receiver;

/* Creates a receiver, and waits up to timeout_ms until the queue has accepted it. `options` may be NULL.
 * Typical errors are FLOTILLA_ERR_UNKNOWN_QUEUE and FLOTILLA_ERR_QUEUE_DENIED. */
int flotilla_receiver_create(struct flotilla_receiver **receiver, struct flotilla_client *client,
                             const char *queue, const struct flotilla_options *options, int timeout_ms,
                             char *error, size_t error_size);
/* Destroys a receiver, before its client. It first commits the settlements and returns the prefetched
 * messages without counting them, waiting a few seconds at most. Messages that the application has received
 * and not settled are freed, and count as failed. Accepts NULL. */
void flotilla_receiver_destroy(struct flotilla_receiver *receiver);

/* Waits up to timeout_ms (-1: no limit) for the next message, which the application must settle. Several
 * threads may wait concurrently. Errors:
 * - FLOTILLA_ERR_TIMED_OUT: no message arrived. The receiver remains usable.
 * - FLOTILLA_ERR_CLOSED: the receiver was stopped, or has returned max.messages.
 * - Any other error is final, such as FLOTILLA_ERR_UNKNOWN_QUEUE after the queue was deleted. */
int flotilla_receive(struct flotilla_receiver *receiver, int timeout_ms,
                     const struct flotilla_message **message, char *error, size_t error_size);
/* Ends the deliveries and returns the prefetched messages to the queue. Current and later calls of
 * flotilla_receive return FLOTILLA_ERR_CLOSED. Received messages can still be settled. */
void flotilla_receiver_stop(struct flotilla_receiver *receiver);
/* Returns a file descriptor for the application's event loop, or a negative error. It is readable while
 * flotilla_receive would not wait. The receiver owns the descriptor. */
int flotilla_receiver_fd(struct flotilla_receiver *receiver, char *error, size_t error_size);

enum {
    FLOTILLA_QUEUE_DEFAULT = -1
}; /* As a duration, selects the queue's back-off or the receiver's lease. */

/* These five functions settle a message of flotilla_receive and free it, whatever they return. They do not
 * wait: the library sends settlements in batches. They return 0, or FLOTILLA_ERR_LEASE_LOST if the lease is
 * already known to have ended, in which case the message may be delivered again. `reason` may be NULL; a dead
 * letter keeps its first 1024 bytes. */

/* Removes the message from the queue. */
int flotilla_ack(const struct flotilla_message *message, char *error, size_t error_size);
/* Counts a failure. The message is delivered again after delay_ms, or dead-lettered at max-attempts. */
int flotilla_retry(const struct flotilla_message *message, int64_t delay_ms, const char *reason, char *error,
                   size_t error_size);
/* Makes the message available again without counting a failure. */
int flotilla_release(const struct flotilla_message *message, char *error, size_t error_size);
/* Works like flotilla_release for a message that nothing has processed, and does not count the delivery
 * either. */
int flotilla_put_back(const struct flotilla_message *message, char *error, size_t error_size);
/* Dead-letters the message without further attempts. */
int flotilla_reject(const struct flotilla_message *message, const char *reason, char *error,
                    size_t error_size);

/* Keeps the message, and makes its lease end lease_ms from now. It does not wait, and returns 0 or
 * FLOTILLA_ERR_LEASE_LOST. */
int flotilla_extend(const struct flotilla_message *message, int64_t lease_ms, char *error, size_t error_size);
/* Waits up to timeout_ms (-1: no limit) until all earlier settlements and extensions are committed. Returns
 * 0, FLOTILLA_ERR_TIMED_OUT, or FLOTILLA_ERR_LEASE_LOST if any since the last flush may have had no effect.
 */
int flotilla_receiver_flush(struct flotilla_receiver *receiver, int timeout_ms, char *error,
                            size_t error_size);

/* ---- request-reply ----
 *
 * A request is a message with the headers reply-to and correlation-id, which the library sets. The reply
 * travels directly to the caller's connection and is not stored. Any number of requests may be pending on one
 * sender. A request stays in its queue after its timeout, unless it has a ttl_ms. */

/* Sends a request and waits up to timeout_ms for the reply. Free the reply with flotilla_result_free. If
 * `exchange` is NULL or empty, `routing_key` names a queue. A request is always mandatory. Returns 0, an
 * error of sending, FLOTILLA_ERR_TIMED_OUT, or FLOTILLA_ERR_OUTCOME_UNKNOWN if the connection for the reply
 * was lost. */
int flotilla_request(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                     const struct flotilla_outgoing *request, int timeout_ms,
                     const struct flotilla_message **reply, char *error, size_t error_size);
/* The reply callback runs once for each accepted request, on the background thread, and must not block or
 * call the library. `reply` is NULL after an error, and is valid during the call. */
typedef void (*flotilla_reply_cb)(void *data, int status, const char *message,
                                  const struct flotilla_message *reply);
/* Works like flotilla_request, but returns once the request is buffered. */
int flotilla_request_async(struct flotilla_sender *sender, const char *exchange, const char *routing_key,
                           const struct flotilla_outgoing *request, int timeout_ms, flotilla_reply_cb cb,
                           void *data, char *error, size_t error_size);
/* Sends the reply to a received request, and waits until a node has accepted it. Settle the request
 * afterwards. A reply to a caller that has gone is discarded. Returns FLOTILLA_ERR_INVALID_ARGUMENT if the
 * request has no reply-to header. */
int flotilla_reply(struct flotilla_sender *sender, const struct flotilla_message *request,
                   const struct flotilla_outgoing *reply, char *error, size_t error_size);

/* ---- administration of queues ----
 *
 * These calls behave like the administration calls of flotilla.h. Free each result with flotilla_result_free.
 * All text must be UTF-8. For lists and the other operations, use flotilla_call. */

enum flotilla_queue_storage {
    FLOTILLA_STORAGE_OWN = 1,  /* The queue has its own replicated log. */
    FLOTILLA_STORAGE_ATTACHED, /* The queue reads a topic. */
    FLOTILLA_STORAGE_TRANSIENT /* The queue is in the memory of one node. */
};
struct flotilla_queue_position {
    int64_t ack_floor;   /* No message below this offset is unsettled. */
    int64_t next_offset; /* The first offset that the queue has not examined. */
    int64_t end_offset;
};
struct flotilla_queue_stats {
    /* The unsettled messages. Each is in exactly one of these four counts. */
    uint64_t ready;
    uint64_t in_flight;
    uint64_t delayed;
    uint64_t moving;
    int is_estimate;        /* Nonzero if a filter or offsets without a record make `ready` an upper limit. */
    uint64_t oldest_age_ms; /* Age of the oldest message that is ready or in flight; 0 if there is none. */
    uint32_t consumers;
    /* Totals since the queue was created. */
    uint64_t acknowledged;
    uint64_t retried;
    uint64_t dead_lettered;
    uint64_t expired;
    uint64_t dropped;
    uint64_t purged;
    uint64_t lost;       /* Deleted from an attached topic before they were settled. */
    int is_state_full;   /* Nonzero while too many scattered messages are unsettled to lease new ones. */
    const char *hot_key; /* With is_state_full and order=key: the key that blocks the most; otherwise "". */
    uint64_t delivered;  /* The total of deliveries, with repeated ones. */
    const struct flotilla_queue_position *const *positions; /* One per partition. */
    size_t position_count;
};
struct flotilla_queue_info {
    const char *name;
    enum flotilla_queue_storage storage;
    const char *topic; /* The topic of an attached queue; otherwise "". */
    uint32_t partition_count;
    uint32_t leader_id;                       /* The leader of the first partition; 0 without `stats`. */
    const struct flotilla_queue_stats *stats; /* NULL if a leader did not respond within 2 s. */
    const char *paused;                       /* The `paused` setting: "false", "true" or "breaker". */
    const char *dead_letter_queue;            /* "" unless one queue receives all dead letters. */
    /* The unsettled messages of that queue, which other queues may share: 0 if it does not exist yet, and -1
     * if the number is unknown. */
    int64_t dead_letters;
    const struct flotilla_config_entry *const *settings; /* All settings and the labels. */
    size_t setting_count;
    /* The times of the creation and of the last change of a setting, in ms since the epoch; 0 if unknown. */
    int64_t created_ms, changed_ms;
};

struct flotilla_queue {
    size_t struct_size;
    const char *name;
    const char *const *settings; /* Pairs: name, value, name, value, ... (docs/reference/queue-settings.md) */
    size_t setting_count;        /* The number of pairs. */
};
#define FLOTILLA_QUEUE(...) FLOTILLA_INIT(flotilla_queue, __VA_ARGS__)

/* Creates a queue, and returns once its leaders are ready: a queue that is attached to a topic gets every
 * record that is produced afterwards. If the queue exists with the given settings, the call succeeds, and
 * `created` (may be NULL) receives 0. If a setting differs, it returns FLOTILLA_ERR_DEFINITION_DIFFERS. */
int flotilla_queue_create(struct flotilla_client *client, const struct flotilla_queue *queue, int timeout_ms,
                          int *created, char *error, size_t error_size);
/* Changes settings. A NULL value restores the default. The setting `paused` pauses and resumes deliveries. */
int flotilla_queue_alter(struct flotilla_client *client, const struct flotilla_queue *queue, int timeout_ms,
                         char *error, size_t error_size);
int flotilla_queue_describe(struct flotilla_client *client, const char *queue, int timeout_ms,
                            const struct flotilla_queue_info **info, char *error, size_t error_size);
/* Removes all messages that are not leased. `count` (may be NULL) receives their number. */
int flotilla_queue_purge(struct flotilla_client *client, const char *queue, int timeout_ms, uint64_t *count,
                         char *error, size_t error_size);

enum {
    FLOTILLA_IF_UNUSED = 1, /* Fail with FLOTILLA_ERR_IN_USE if there are consumers or bindings. */
    FLOTILLA_IF_EMPTY = 2   /* Fail with FLOTILLA_ERR_QUEUE_NOT_EMPTY if there are messages. */
};
/* Deletes a queue with its messages, but not its dead-letter queue. `conditions` combines FLOTILLA_IF_*. */
int flotilla_queue_delete(struct flotilla_client *client, const char *queue, unsigned conditions,
                          int timeout_ms, char *error, size_t error_size);

/* ---- administration of exchanges and virtual hosts ---- */

struct flotilla_exchange {
    size_t struct_size;
    const char *name;
    const char *type;      /* "direct", "fanout", "topic", "headers", "x-jms-topic" or "x-consistent-hash". */
    const char *alternate; /* The exchange for messages that match no binding, or NULL. */
    int internal;          /* Nonzero if only other exchanges may publish to it. */
    int auto_delete;       /* Nonzero if it is deleted with its last binding. */
};
#define FLOTILLA_EXCHANGE(...) FLOTILLA_INIT(flotilla_exchange, __VA_ARGS__)

struct flotilla_binding {
    size_t struct_size;
    const char *exchange; /* The source. */
    const char *destination;
    int to_exchange;         /* Nonzero if the destination is an exchange instead of a queue. */
    const char *routing_key; /* A pattern for a topic exchange. NULL is the same as "". */
    /* The conditions of a headers exchange, including x-match. A NULL value requires only the header. Each
     * name may appear once. */
    const struct flotilla_header *arguments;
    size_t argument_count;
};
#define FLOTILLA_BINDING(...) FLOTILLA_INIT(flotilla_binding, __VA_ARGS__)

/* Creates an exchange. An existing one is treated as in flotilla_queue_create. */
int flotilla_exchange_create(struct flotilla_client *client, const struct flotilla_exchange *exchange,
                             int timeout_ms, int *created, char *error, size_t error_size);
/* Deletes an exchange with its bindings. `conditions` is 0 or FLOTILLA_IF_UNUSED. */
int flotilla_exchange_delete(struct flotilla_client *client, const char *exchange, unsigned conditions,
                             int timeout_ms, char *error, size_t error_size);
/* Adding a binding that exists succeeds, and so does removing one that does not. */
int flotilla_bind(struct flotilla_client *client, const struct flotilla_binding *binding, int timeout_ms,
                  char *error, size_t error_size);
int flotilla_unbind(struct flotilla_client *client, const struct flotilla_binding *binding, int timeout_ms,
                    char *error, size_t error_size);

/* Creates a virtual host, which is a separate namespace. If it exists, `created` (may be NULL) receives 0. */
int flotilla_vhost_create(struct flotilla_client *client, const char *vhost, int timeout_ms, int *created,
                          char *error, size_t error_size);
/* Fails with FLOTILLA_ERR_IN_USE while the virtual host has queues or exchanges of its own. */
int flotilla_vhost_delete(struct flotilla_client *client, const char *vhost, int timeout_ms, char *error,
                          size_t error_size);

#ifdef __cplusplus
}
#endif

#endif
