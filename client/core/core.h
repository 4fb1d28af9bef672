/* The client core implements the whole client protocol as a sans-I/O state machine: connections, metadata,
 * leader tracking, retries, producers and consumers. It has no threads, clock, sockets or source of
 * randomness. It takes bytes and the current time as input and produces bytes and a deadline, so the libuv
 * driver and the simulator run the same code.
 *
 * The main data structure is struct core (internal.h). It holds one endpoint per node address, a metadata
 * cache, a timer heap and a work queue.
 *
 * A driver calls core_advance with the current time before every other input, and afterwards sleeps until
 * core_deadline. All functions must be called on the driver's thread; only accumulators and inboxes are
 * shared with application threads. The core calls the driver only through struct core_io, whose functions
 * must not call the core, except core_log and as noted for core_resolving and core_connecting. */
#ifndef CLIENT_CORE_CORE_H
#define CLIENT_CORE_CORE_H

#include "client/core/options.h"
#include "proto/bytes.h"
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct core;
struct core_call;
struct core_producer;
struct core_consumer;
struct accumulator;
struct inbox;

enum {
    CORE_MAX_CONNECTIONS = 2048 + 64, /* The cores of the largest cluster, and bootstrap addresses. */
    CORE_TOPIC_SIZE = 250,
    CORE_TOPIC_ID_SIZE = 16,
    CORE_MESSAGE_SIZE = 512,
    CORE_METADATA_SIZE = 4097,
    CORE_MEMBER_ID_SIZE = 37,
    CORE_TRANSACTIONAL_ID_MAX = 1024,
};

/* The internal topics whose leaders are the coordinators. */
#define CORE_OFFSETS_TOPIC      "__consumer_offsets"
#define CORE_TRANSACTIONS_TOPIC "__transaction_state"

/* The I/O operations that the core requests from its driver. A connection is identified by a number below
 * CORE_MAX_CONNECTIONS, which is reused only after core_disconnected. */
struct core_io {
    void *data;
    /* Opens a connection. The driver must call core_connected on success, and core_disconnected when the
     * attempt fails or the connection ends. */
    void (*connect)(void *data, uint32_t connection, const char *host, uint16_t port);
    /* Abandons the current address and tries the host's next one. It is called only if the driver passed
     * `has_next_address` to core_connecting, and may be NULL if the driver never does. */
    void (*next_address)(void *data, uint32_t connection);
    /* Signals that data is queued. The driver fetches it with core_output, now or when the socket is
     * writable. */
    void (*output)(void *data, uint32_t connection);
    /* Aborts a failed connection and discards the bytes that the node has not received. The core retries its
     * requests elsewhere, so a late delivery could apply an old offset commit after a newer one. The driver
     * must call core_disconnected once it no longer uses memory from core_output. */
    void (*close)(void *data, uint32_t connection);
    /* Fills `out` with unpredictable bytes for a SCRAM nonce. May be NULL if the client does not use SCRAM.
     */
    void (*random)(void *data, void *out, size_t size);
    /* Reads a password or token file into `out`. Returns the length, or an error such as ERR_TOO_LARGE. May
     * be NULL if the options name no such file. */
    int (*read_secret)(void *data, const char *path, char *out, size_t size);
};

/* Creates a core with copies of `settings` and `io`. Never returns NULL. */
struct core *core_create(const struct client_settings *settings, const struct core_io *io, uint64_t seed,
                         uint64_t now_ns);
/* Frees the core. Call it after core_stop, once all connections have ended and all producers and consumers
 * are destroyed. */
void core_destroy(struct core *core);
/* Adds a bootstrap address; do this before the first call. Returns false if there are too many addresses or
 * the host name is too long. */
bool core_add_bootstrap(struct core *core, const char *host, uint16_t port);
/* Makes the core log in on every connection with a copy of `security`, which client_security_from has
 * accepted. Call it before the first call. If `security->tls` is set, the driver must encrypt the
 * connections. */
void core_set_security(struct core *core, const struct client_security *security);
/* Ends all calls with ERR_CANCELED and prevents new connections. */
void core_stop(struct core *core);
const struct client_settings *core_settings(const struct core *core);

/* ---- inputs ---- */

/* Advances the clock, and runs the expired timers and the queued work. */
void core_advance(struct core *core, uint64_t now_ns);
/* The driver may call these two functions to report the progress of a connection attempt, even from inside
 * `connect`. The connect timeout does not apply during name resolution. Each address gets a full timeout. */
void core_resolving(struct core *core, uint32_t connection);
void core_connecting(struct core *core, uint32_t connection, bool has_next_address);
/* Reports that the TLS handshake has begun. core_connected follows when it has succeeded. */
void core_securing(struct core *core, uint32_t connection);
void core_connected(struct core *core, uint32_t connection);
/* Reports a TLS failure that another attempt would repeat, such as an untrusted certificate. The core closes
 * the connection. */
void core_tls_failed(struct core *core, uint32_t connection, const char *reason);
/* Reports the end of a connection or attempt. `reason` is 0 for an orderly close, ERR_NOT_FOUND if the host
 * name did not resolve, or another error such as ERR_CONNECTION_REFUSED. */
void core_disconnected(struct core *core, uint32_t connection, int reason);
/* Returns the buffer for the next read from the socket. It has space for at least one byte and is valid until
 * core_received. */
void core_receive_buffer(struct core *core, uint32_t connection, unsigned char **data, size_t *size);
void core_received(struct core *core, uint32_t connection, size_t size);

/* ---- outputs ---- */

struct core_slice {
    const unsigned char *data;
    size_t size;
};
/* Fills at most `max` slices with the next bytes to send, and returns the number of slices. The bytes stay
 * valid until core_sent reports them as sent. */
size_t core_output(struct core *core, uint32_t connection, struct core_slice *slices, size_t max);
void core_sent(struct core *core, uint32_t connection, size_t size);
/* Returns the latest time at which core_advance must be called, or UINT64_MAX if no timer is armed. */
uint64_t core_deadline(const struct core *core);

/* ---- calls: single requests with retries until a deadline ---- */

enum core_target { CORE_ANY, CORE_NODE, CORE_LEADER, CORE_COORDINATOR, CORE_TRANSACTION_COORDINATOR };

struct core_call_options {
    enum core_target target;
    uint32_t node_id; /* The target node for CORE_NODE. */
    /* With CORE_ANY: the first attempt uses the first connected node, in the order of the bootstrap list. */
    bool prefers_bootstrap;
    /* The topic for CORE_LEADER. With other targets, an optional topic whose id `pack` needs. */
    const char *topic;
    uint32_t partition;
    const char *group;            /* The consumer group for CORE_COORDINATOR. */
    const char *transactional_id; /* The id for CORE_TRANSACTION_COORDINATOR. */
    uint16_t type;
    uint64_t timeout_ns;
    /* If not NULL, the request's payload. The call takes over the buffer. */
    struct bytes *request_payload;
    /* If not NULL, this is set before each `pack`: nonzero if an earlier attempt may have taken effect. */
    int *is_retry;
    /* Appends the packed request header to `out` before each attempt. `topic_id` is the id of `topic`, or all
     * zeros if `topic` is NULL. */
    void (*pack)(void *data, const uint8_t *topic_id, struct bytes *out);
    /* Runs exactly once, with status 0 and the packed response header, or with an error and its message.
     * `maybe_applied` is true if a failed attempt may have taken effect. It must not call the core. */
    void (*cb)(void *data, int status, const char *message, const uint8_t *header, size_t size,
               bool maybe_applied);
    /* If not NULL, receives the payload of a successful response, just before `cb`. */
    void (*payload)(void *data, const uint8_t *payload, size_t size);
    void *data;
};
void core_call(struct core *core, const struct core_call_options *options);

/* Passes a key=value message to the application's log callback, if there is one. */
void core_log(struct core *core, enum flotilla_log_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Copies the current counters to `out`. */
void core_statistics(const struct core *core, struct flotilla_statistics *out);

/* ---- producers (see producer/accumulator.h for the state shared with application threads) ---- */

struct core_producer *core_producer_create(struct core *core, const struct client_settings *settings,
                                           struct accumulator *accumulator);
/* Processes changes in the accumulator: new batches, topics that need metadata, or a flush. */
void core_producer_wake(struct core_producer *producer);
/* Destroys a producer. Unacknowledged batches fail with ERR_CANCELED or ERR_OUTCOME_UNKNOWN. */
void core_producer_destroy(struct core_producer *producer);

/* One step in the life of a transaction. flotilla_transactions.h describes the steps and their errors. */
enum core_step_kind { CORE_BEGIN, CORE_COMMIT, CORE_ABORT };
struct core_transaction_step {
    enum core_step_kind kind;
    /* With CORE_BEGIN: NULL, or a consumer of the same core with processing=exactly-once. */
    struct core_consumer *consumer;
    uint64_t timeout_ns;
    /* Runs exactly once, possibly inside core_transaction_step. It must not call the core. */
    void (*cb)(void *data, int status, const char *message);
    void *data;
};
/* Starts a step. The producer must have a transactional id. */
void core_transaction_step(struct core_producer *producer, const struct core_transaction_step *step);
/* Implements flotilla_transaction_permanent_error. The producer must have a transactional id. */
int core_transaction_permanent_error(const struct core_producer *producer);

/* ---- consumers (see consumer/inbox.h for the state shared with application threads) ---- */

struct core_consumer *core_consumer_create(struct core *core, const struct client_settings *settings,
                                           struct inbox *inbox);
void core_consumer_destroy(struct core_consumer *consumer);
/* Starts to read a partition, or all partitions if `partition` is -1. A partition that is already being read
 * is repositioned and loses its prefetched batches. */
void core_consumer_subscribe(struct core_consumer *consumer, const char *topic, int32_t partition,
                             enum flotilla_start start, int64_t value);
void core_consumer_unsubscribe(struct core_consumer *consumer, const char *topic, int32_t partition);
/* Arguments of core_consumer_join, which joins the group or replaces the member's subscription. The strings
 * are copied. */
struct core_join {
    const char *const *topics;
    size_t topic_count;
    const char *pattern;    /* A pattern of topic names, or NULL. */
    bool queues_rebalances; /* If true, rebalance events are queued in the inbox. */
};
void core_consumer_join(struct core_consumer *consumer, const struct core_join *join);
/* Arguments of core_consumer_leave, which revokes all partitions and leaves the group. `cb` runs exactly once
 * and must not call the core. */
struct core_leave {
    uint64_t timeout_ns;
    bool keeps_assignment; /* Sends no LEAVE_GROUP, so a static member keeps its assignment. */
    void (*cb)(void *data, int status, const char *message);
    void *data;
};
void core_consumer_leave(struct core_consumer *consumer, const struct core_leave *leave);
struct core_membership {
    char member_id[CORE_MEMBER_ID_SIZE];
    int64_t epoch;
    bool is_stable;
    /* Called for each partition that the member owns. */
    void (*partition)(void *data, const char *topic, uint32_t partition);
    void *data;
};
void core_consumer_membership(struct core_consumer *consumer, struct core_membership *out);
/* Returns true if the consumer reads the partition and the partition is not being revoked. */
bool core_consumer_owns(struct core_consumer *consumer, const char *topic, uint32_t partition);
/* Handles the failed at-most-once commit of a batch, which the caller then releases unread. Queues an error
 * event and withholds the partition's batches: for a second if the cause may pass, and otherwise until the
 * partition is repositioned. Returns false, without an effect, if the error is retriable or the batch is
 * stale. */
bool core_consumer_redeliver(struct core_consumer *consumer, struct flotilla_batch *batch, int status,
                             const char *message);
/* Processes changes in the inbox: released batches, a completed rebalance callback, or a resumed poll. */
void core_consumer_wake(struct core_consumer *consumer);

/* Arguments of core_consumer_commit, which commits either one explicit offset or the offsets of all processed
 * records. Commits run in the order of submission. `cb` may be NULL and must not call the core. */
struct core_commit {
    struct core_commit *next; /* Private. */
    int64_t member_epoch;     /* Private. */
    uint64_t deadline_ns;     /* Private. */
    struct core_consumer *consumer;
    /* The topic of the explicit offset, or "" to commit all processed records. */
    char topic[CORE_TOPIC_SIZE];
    int32_t partition;
    int64_t offset;
    /* For at-most-once: a batch, held until `cb` runs, whose inbox_batch_commit_offset replaces `offset`. */
    const struct flotilla_batch *batch;
    const char *metadata; /* Metadata for an explicit offset, or NULL. It is copied. */
    uint64_t timeout_ns;  /* Includes the time spent waiting for earlier commits. */
    void (*cb)(void *data, int status, const char *message);
    void *data;
};
void core_consumer_commit(struct core_consumer *consumer, const struct core_commit *commit);

#endif
