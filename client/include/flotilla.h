/* libflotilla is the C client library of Flotilla, a distributed, replicated log cluster.
 *
 * Administration is in flotilla_admin.h, which this header includes. Queues are in flotilla_queues.h, and
 * transactions in flotilla_transactions.h. All long-lived types are opaque. The library starts one background
 * thread per client, keeps no global state, installs no signal handler and prints nothing. Any thread may
 * call any function, but an object must not be destroyed while another thread uses it. After fork(), only the
 * parent may use its clients. In the child, their functions immediately return FLOTILLA_ERR_UNSUPPORTED, and
 * destroying them does nothing.
 *
 * Every function that can fail returns a negative FLOTILLA_ERR_* code, and writes a NUL-terminated message to
 * its last two arguments, `error` and `error_size`. `error` may be NULL, and has no meaning after a success.
 * Callbacks receive the same code and text as `status` and `message`. A timeout_ms of -1 means no limit.
 *
 * Later versions may add values to enums, and fields to the end of structs:
 * - A struct that the application fills starts with `struct_size`, and zero selects the default of every
 *   other field. In C, use its macro: FLOTILLA_NEW_RECORD(.value = "hi", .value_size = 2). In C++, initialize
 *   it with {} and set struct_size to its sizeof. If a field that the library does not know is not zero, the
 *   call fails with FLOTILLA_ERR_UNSUPPORTED.
 * - The library allocates all other structs, and returns them by pointer. */
#ifndef FLOTILLA_H
#define FLOTILLA_H

#include "flotilla_admin.h"
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

#define FLOTILLA_INIT(type, ...) ((struct type){.struct_size = sizeof(struct type), __VA_ARGS__})

/* ---- errors ---- */

/* The class of an error determines what the caller should do next. */
enum flotilla_error_class {
    FLOTILLA_CLASS_NONE = 0,
    FLOTILLA_CLASS_RETRIABLE,       /* The operation had no effect and may succeed if it is retried. */
    FLOTILLA_CLASS_OUTCOME_UNKNOWN, /* The operation may have taken effect. Check before retrying it. */
    FLOTILLA_CLASS_BAD_ARGUMENT,    /* The request is invalid, so a retry cannot succeed. */
    FLOTILLA_CLASS_FENCED,          /* A newer instance has replaced this caller, which must stop. */
    FLOTILLA_CLASS_FATAL            /* The object can no longer be used. */
};

enum flotilla_error {
    FLOTILLA_OK = 0,
    FLOTILLA_ERR_UNKNOWN = -1,
    FLOTILLA_ERR_INVALID_ARGUMENT = -2,
    FLOTILLA_ERR_OUT_OF_MEMORY = -3,
    FLOTILLA_ERR_CANCELED = -4,
    FLOTILLA_ERR_TIMED_OUT = -5,
    FLOTILLA_ERR_IO = -6,
    FLOTILLA_ERR_CORRUPT = -8,
    FLOTILLA_ERR_CLOSED = -9,
    FLOTILLA_ERR_CONNECTION_REFUSED = -10,
    FLOTILLA_ERR_CONNECTION_LOST = -11,
    FLOTILLA_ERR_UNREACHABLE = -12,
    FLOTILLA_ERR_NOT_FOUND = -15,
    FLOTILLA_ERR_EXISTS = -16,
    FLOTILLA_ERR_TOO_LARGE = -19,
    FLOTILLA_ERR_PROTOCOL = -20,
    FLOTILLA_ERR_UNSUPPORTED_VERSION = -21,
    FLOTILLA_ERR_UNSUPPORTED = -22,
    FLOTILLA_ERR_CLUSTER_MISMATCH = -23,
    FLOTILLA_ERR_LEADER_NOT_AVAILABLE = -26,
    FLOTILLA_ERR_OUTCOME_UNKNOWN = -28,
    FLOTILLA_ERR_UNKNOWN_TOPIC = -29,
    FLOTILLA_ERR_UNKNOWN_PARTITION = -30,
    FLOTILLA_ERR_TOPIC_EXISTS = -31,
    FLOTILLA_ERR_INVALID_TOPIC = -32,
    FLOTILLA_ERR_INVALID_PARTITIONS = -33,
    FLOTILLA_ERR_INVALID_REPLICATION = -34,
    FLOTILLA_ERR_INVALID_CONFIG = -35,
    FLOTILLA_ERR_OFFSET_OUT_OF_RANGE = -36,
    FLOTILLA_ERR_FENCED_PRODUCER = -38,
    FLOTILLA_ERR_READ_ONLY = -40,
    FLOTILLA_ERR_NOT_ENOUGH_REPLICAS = -41,
    FLOTILLA_ERR_OVERLOADED = -42,
    FLOTILLA_ERR_INVALID_TIMESTAMP = -44,
    FLOTILLA_ERR_UNKNOWN_GROUP = -47,
    FLOTILLA_ERR_FENCED_MEMBER = -50,
    FLOTILLA_ERR_GROUP_NOT_EMPTY = -51,
    FLOTILLA_ERR_INVALID_GROUP = -52,
    FLOTILLA_ERR_MIXED_PROTOCOLS = -53,
    FLOTILLA_ERR_GROUP_FULL = -54,
    FLOTILLA_ERR_TOO_MANY_PRODUCERS = -57,
    FLOTILLA_ERR_UPGRADE_BLOCKED = -59,
    FLOTILLA_ERR_AUTHENTICATION_FAILED = -60,
    FLOTILLA_ERR_LOGIN_REQUIRED = -61,
    FLOTILLA_ERR_UNSUPPORTED_MECHANISM = -62,
    FLOTILLA_ERR_TLS = -63,
    FLOTILLA_ERR_TOPIC_DENIED = -64,
    FLOTILLA_ERR_GROUP_DENIED = -65,
    FLOTILLA_ERR_CLUSTER_DENIED = -66,
    FLOTILLA_ERR_TRANSACTIONAL_ID_DENIED = -67,
    FLOTILLA_ERR_SECURITY_DISABLED = -68,
    FLOTILLA_ERR_INVALID_CREDENTIAL = -69,
    FLOTILLA_ERR_NOT_READY = -70,
    FLOTILLA_ERR_UNKNOWN_QUEUE = -71,
    FLOTILLA_ERR_UNKNOWN_EXCHANGE = -72,
    FLOTILLA_ERR_UNKNOWN_VHOST = -73,
    FLOTILLA_ERR_QUEUE_DENIED = -74,
    FLOTILLA_ERR_EXCHANGE_DENIED = -75,
    FLOTILLA_ERR_RESERVED_NAME = -76,
    FLOTILLA_ERR_DEFINITION_DIFFERS = -77,
    FLOTILLA_ERR_QUEUE_LOCKED = -78,
    FLOTILLA_ERR_EXCLUSIVE_CONSUMER = -79,
    FLOTILLA_ERR_IN_USE = -80,
    FLOTILLA_ERR_QUEUE_NOT_EMPTY = -81,
    FLOTILLA_ERR_QUEUE_FULL = -82,
    FLOTILLA_ERR_NO_ROUTE = -83,
    FLOTILLA_ERR_LEASE_LOST = -84,
    FLOTILLA_ERR_INVALID_SELECTOR = -85,
    FLOTILLA_ERR_INVALID_TRANSACTION_STATE = -88,
    FLOTILLA_ERR_INVALID_TRANSACTION_TIMEOUT = -90,
    FLOTILLA_ERR_UNKNOWN_TRANSACTION = -92,
    FLOTILLA_ERR_TOO_MANY_TRANSACTIONS = -94,
    FLOTILLA_ERR_TRANSACTION_FAILED = -95,
    FLOTILLA_ERR_INSTANCE_IN_USE = -97,
    FLOTILLA_ERR_INVALID_PATTERN = -99,
    FLOTILLA_ERR_CONFLICT = -101,
    FLOTILLA_ERR_NODE_RETIRED = -102,
    FLOTILLA_ERR_NO_MOVE = -103,
    FLOTILLA_ERR_UNSAFE = -104,
    FLOTILLA_ERR_SUBJECT_DENIED = -105,
    FLOTILLA_ERR_UNKNOWN_SCHEMA_SUBJECT = -106,
    FLOTILLA_ERR_UNKNOWN_SCHEMA_VERSION = -107,
    FLOTILLA_ERR_UNKNOWN_SCHEMA = -108,
    FLOTILLA_ERR_INVALID_SCHEMA = -109,
    FLOTILLA_ERR_INCOMPATIBLE_SCHEMA = -110,
    FLOTILLA_ERR_SCHEMA_DENIED = -111,
    FLOTILLA_ERR_CONTRACT_VIOLATED = -112,
    FLOTILLA_ERR_STORAGE_QUOTA_EXCEEDED = -113,
    FLOTILLA_ERR_NOT_PRIMARY = -114,
    FLOTILLA_ERR_WRONG_KEY = -115,
    FLOTILLA_ERR_MIGRATING = -116,
    FLOTILLA_ERR_REMOTE_UNAVAILABLE = -117,
    FLOTILLA_ERR_LIMIT_REACHED = -118,
    FLOTILLA_ERR_ID_REUSED = -400
};

/* Returns a stable name for logs and JSON, such as "timed_out", or "unknown" for an unknown code. */
const char *flotilla_error_name(int code);
/* Returns a description of the error without a final period. Never returns NULL. */
const char *flotilla_error_text(int code);
enum flotilla_error_class flotilla_error_class_of(int code);

/* Returns the library's version, such as "1.2.3" or "1.2.3-rc.1". */
const char *flotilla_version(void);

/* clang-format off */
/* ---- options ----
 *
 * One set of named options configures clients, producers and consumers. Each object reads the options that
 * apply to it. Numbers are decimal, sizes accept the suffixes k, m and g (powers of 1024), and flags are true
 * or false. The columns below are name, default, range and meaning.
 *
 *   client
 *     client.id             flotilla  1..249 chars  Identifies the client in the nodes' logs and quotas.
 *     cluster.id            (any)     0..64 chars   Rejects connections to any other cluster.
 *     request.timeout.ms    1000      50..60000     A node that sends nothing for this long while a response is
 *                                                   due is considered down, and the client asks another node.
 *     connect.timeout.ms    1000      10..60000     Applies to each address and excludes name resolution.
 *     metadata.refresh.ms   30000     100..3600000  Interval of the periodic metadata refresh.
 *     auto.create.topics    false     flag          Creates a missing topic with the default settings when this
 *                                                   client uses it, if the node's auto-create-topics allows that.
 *   security, read by flotilla_client_create
 *     environment           false     flag          Completes these options as the flotilla tool does: from
 *                                                   variables such as FLOTILLA_CA_FILE, and then from the context
 *                                                   in FLOTILLA_CONTEXT or the current one. A context for other
 *                                                   addresses is not used. A setuid program reads none of them.
 *     tls                   false     flag          Encrypts every connection, and verifies that the node's
 *                                                   certificate names the host or IP address that the client
 *                                                   connects to. Each tls.* option implies it.
 *     tls.ca.file           (system)  path          The trusted CA certificates and any CRLs, in PEM format.
 *     tls.cert.file         (none)    path          The client's certificate chain, in PEM format.
 *     tls.key.file          (none)    path          The certificate's private key, without a passphrase. New
 *                                                   connections read all three files again if one has changed.
 *     tls.server.name       (host)    0..255 chars  The name to expect in every node's certificate instead.
 *     sasl.mechanism        auto      auto, SCRAM-SHA-256, SCRAM-SHA-512, PLAIN, OAUTHBEARER
 *                                                   auto: OAUTHBEARER with a token, SCRAM-SHA-256 with a user,
 *                                                   and otherwise no login. PLAIN needs TLS, and so does
 *                                                   OAUTHBEARER except on a loopback address.
 *     sasl.user             (none)    0..255 chars  The user to log in as. The client then uses only nodes that
 *                                                   accept the login, and never continues anonymously.
 *     sasl.password         (none)    0..1024 chars flotilla_options_get returns "(hidden)" in its place.
 *     sasl.password.file    (none)    path          Holds the password, and is read at each login. A final line
 *                                                   break is ignored.
 *     sasl.token.file       (none)    path          Holds an OAuth bearer token, and is read at each login.
 *   producer
 *     acks                  all       all, 1, 0     all: on a quorum's disks; 1: on the leader's disk; 0: sent.
 *     idempotence           true      flag          Retries never duplicate or reorder records. Off with acks=0.
 *     retry.unknown         false     flag          Without idempotence, also retries batches that may have been
 *                                                   written. This can duplicate records, and reorder them if
 *                                                   in.flight > 1.
 *     linger.ms             2         0..60000      A record is sent immediately if its partition has no batch in
 *                                                   flight. Later records are batched until that batch is
 *                                                   acknowledged. A batch of several records waits at least 1 ms
 *                                                   and at most linger.ms.
 *     batch.bytes           256k      1k..64m       A batch is sent at this size. A larger record is sent alone.
 *     compression           none      none, gzip, snappy, lz4, zstd
 *     in.flight             5         1..5          Maximum number of batches in flight per partition.
 *     delivery.timeout.ms   120000    100..3600000  Maximum time from flotilla_produce to the delivery report.
 *     buffer.bytes          64m       64k..16g      Limit on records that are accepted and not yet delivered.
 *     block.ms              60000     0..3600000    How long flotilla_produce waits for buffer space or for a
 *                                                   topic's metadata before it returns FLOTILLA_ERR_OVERLOADED.
 *     delivery.thread       poll      poll, io      poll: the delivery callback runs on the caller's thread, in
 *                                                   flotilla_producer_poll, in flotilla_producer_flush, and in
 *                                                   flotilla_produce while it waits for buffer space. io: it runs
 *                                                   on the background thread and must not block.
 *   consumer
 *     group                 (none)    0..249 chars  The consumer group for which offsets are committed.
 *     offset.reset          earliest  earliest, latest, error
 *                                                   Where to start if there is no committed offset, or if the
 *                                                   position is no longer in the log.
 *     prefetch.bytes        8m        64k..1g       Limit on prefetched data per partition.
 *     prefetch.total.bytes  64m       64k..16g      Limit on prefetched data over all partitions of a consumer.
 *     commit.interval.ms    1000      0..3600000    Processed records are committed at this interval and on
 *                                                   destroy. 0: only flotilla_consumer_commit commits.
 *     processing            at-least-once  at-least-once, at-most-once, exactly-once
 *                                                   at-most-once commits a batch's end offset before
 *                                                   flotilla_consumer_poll returns it, so a crash loses
 *                                                   unprocessed records instead of repeating them. exactly-once
 *                                                   commits only through transactions (flotilla_transactions.h).
 *     isolation             read-committed  read-committed, read-uncommitted
 *                                                   read-uncommitted also returns the records of aborted and open
 *                                                   transactions. flotilla_offset_list uses the client's value.
 *     report.end            false     flag          Delivers FLOTILLA_BATCH_END events.
 *   membership, for flotilla_consumer_join
 *     group.instance.id     (none)    0..64 chars   Makes the member static: if it restarts within
 *                                                   session.timeout.ms, it keeps its partitions without a
 *                                                   rebalance. Must be unique in the group.
 *     client.rack           (none)    0..64 chars   The member prefers partitions with a replica in this rack.
 *     assignor              sticky    sticky, range, round-robin
 *                                                   The assignment strategy. The oldest member's choice applies.
 *     session.timeout.ms    10000     500..3600000  A member without a heartbeat for this long loses its
 *                                                   partitions and stops reading them.
 *     grace.ms              1000      0..3600000    A dynamic member that has lost its connection to the
 *                                                   coordinator for this long may lose its partitions, and pauses
 *                                                   until it has joined again. With 0, it pauses at once, and the
 *                                                   coordinator waits for the node's default.
 *     revocation.timeout.ms 60000     100..3600000  Time limit for releasing a revoked partition's batches.
 *     max.poll.interval.ms  300000    100..86400000 A member that neither polls nor takes a new record for this
 *                                                   long leaves the group. It joins again on the next poll. */
/* clang-format on */
struct flotilla_options;
struct flotilla_client;

struct flotilla_options *flotilla_options_create(void);
void flotilla_options_destroy(struct flotilla_options *options); /* Accepts NULL. */
/* Sets one option. Returns FLOTILLA_ERR_INVALID_ARGUMENT for an unknown name (the message suggests the
 * closest one) or an invalid value (the message lists the allowed values). */
int flotilla_options_set(struct flotilla_options *options, const char *name, const char *value, char *error,
                         size_t error_size);
/* Returns the current value as text, or NULL for an unknown name. The text is valid until the next set or
 * destroy. */
const char *flotilla_options_get(const struct flotilla_options *options, const char *name);

/* The log callback receives key=value messages about leader changes, lost connections and retries. It runs on
 * the background thread, and must not block or call the library. */
enum flotilla_log_level { FLOTILLA_LOG_DEBUG, FLOTILLA_LOG_INFO, FLOTILLA_LOG_WARNING, FLOTILLA_LOG_ERROR };
typedef void (*flotilla_log_cb)(void *data, enum flotilla_log_level level, const char *message);
void flotilla_options_set_log(struct flotilla_options *options, flotilla_log_cb cb, void *data);

/* The token callback provides the OAuth bearer token, as an alternative to sasl.token.file. It is called for
 * each login, including the renewal of a session. It writes the token to `token`, which has space for `size`
 * bytes, and returns its length, or a negative value if no token is available. It runs on the background
 * thread, and must not block or call the library: fetch tokens on another thread. */
typedef int (*flotilla_token_cb)(void *data, char *token, size_t size);
void flotilla_options_set_token(struct flotilla_options *options, flotilla_token_cb cb, void *data);

/* A custom partitioner selects the partition of each record produced with FLOTILLA_PARTITION_ANY. It runs on
 * the producing thread, and must not block or call the library. If it returns FLOTILLA_PARTITION_ANY, the
 * default partitioner decides. */
typedef int32_t (*flotilla_partitioner_cb)(void *data, const char *topic, const void *key, size_t key_size,
                                           int32_t partition_count);
void flotilla_options_set_partitioner(struct flotilla_options *options, flotilla_partitioner_cb cb,
                                      void *data);

/* Counters since the client was created. */
struct flotilla_statistics {
    uint64_t connections; /* Connections that are open now. */
    uint64_t connects;    /* Connection attempts. */
    uint64_t connection_losses;
    uint64_t bytes_sent;
    uint64_t bytes_received;
    uint64_t requests;         /* Requests sent that expect a response. */
    uint64_t requests_waiting; /* Requests that await a response now. */
    uint64_t records_acknowledged;
    uint64_t records_failed;
    uint64_t batches_sent; /* Send attempts, including retries. */
    uint64_t batches_repeated;
    uint64_t batches_received;
    uint64_t records_received;
    uint64_t leader_changes; /* Leader changes that the client has observed. */
    uint64_t metadata_requests;
};
/* Returns the counters in `statistics`. Free them with flotilla_result_free. */
int flotilla_client_statistics(struct flotilla_client *client, const struct flotilla_statistics **statistics,
                               char *error, size_t error_size);
/* The statistics callback runs every interval_ms on the background thread, and must not block or call the
 * library. Set it before flotilla_client_create. */
typedef void (*flotilla_statistics_cb)(void *data, const struct flotilla_statistics *statistics);
void flotilla_options_set_statistics(struct flotilla_options *options, int interval_ms,
                                     flotilla_statistics_cb cb, void *data);

/* ---- client ---- */

struct flotilla_client;

/* Creates a client. `bootstrap` is "host:port,host:port,..."; the port defaults to 9192. The client connects
 * in the background, so an unreachable cluster is not an error here. `options` may be NULL, and may be
 * destroyed after the call. Returns FLOTILLA_ERR_INVALID_ARGUMENT if the security options are incomplete or a
 * file that they name is unusable.
 *
 * A NULL `bootstrap` implies environment=true, and selects FLOTILLA_BOOTSTRAP, the context's addresses, or
 * 127.0.0.1:9192.
 *
 * If the nodes reject the client, operations fail without waiting for their timeout, with FLOTILLA_ERR_TLS,
 * FLOTILLA_ERR_LOGIN_REQUIRED, FLOTILLA_ERR_AUTHENTICATION_FAILED, FLOTILLA_ERR_UNSUPPORTED_MECHANISM or
 * FLOTILLA_ERR_SECURITY_DISABLED. After these errors and after a denial (FLOTILLA_ERR_*_DENIED), the client
 * and its producers and consumers remain usable, and work again once the cause is removed. */
int flotilla_client_create(struct flotilla_client **client, const char *bootstrap,
                           const struct flotilla_options *options, char *error, size_t error_size);
/* Destroys a client. Destroy its producers and consumers first. Accepts NULL. */
void flotilla_client_destroy(struct flotilla_client *client);

void flotilla_result_free(const void *result); /* Frees any result of this library. Accepts NULL. */

/* ---- producer ---- */

struct flotilla_producer;

/* The default partitioner hashes the key as Kafka's clients do, and spreads records without a key round-robin
 * in runs of about 16 KiB. */
enum { FLOTILLA_PARTITION_ANY = -1 };

/* The durability that a delivery report guarantees. */
enum flotilla_durability {
    FLOTILLA_DURABLE_QUORUM = -1, /* The record is on the disks of a majority of the replicas. */
    FLOTILLA_DURABLE_NONE = 0,    /* The record was written to the socket. */
    FLOTILLA_DURABLE_LEADER = 1   /* The record is on the leader's disk. */
};

/* The record format defines a header as exactly this pair, so the struct is fixed and is used in arrays. */
struct flotilla_header {
    const char *key;
    size_t key_size;
    const void *value; /* NULL is a null value, which differs from an empty one. */
    size_t value_size;
};

#define FLOTILLA_TIMESTAMP_NOW  (-1)
#define FLOTILLA_TIMESTAMP_ZERO INT64_MIN /* Selects the start of the epoch itself. */

/* A record to produce. A NULL key or value is null, which differs from empty. */
struct flotilla_new_record {
    size_t struct_size;
    const void *key;
    size_t key_size;
    const void *value;
    size_t value_size;
    const struct flotilla_header *headers;
    size_t header_count;
    void *opaque;         /* Returned in the delivery report. */
    int64_t timestamp_ms; /* Since the epoch. 0 is the same as FLOTILLA_TIMESTAMP_NOW. */
};
#define FLOTILLA_NEW_RECORD(...) FLOTILLA_INIT(flotilla_new_record, __VA_ARGS__)

/* The result of producing one record. Each accepted record gets exactly one report, and successful reports
 * arrive in order per partition. If `status` is 0, the record was written. If its class is
 * FLOTILLA_CLASS_OUTCOME_UNKNOWN, the record may have been written. After any other error it was not
 * written. */
struct flotilla_delivery {
    int status;
    const char *message; /* Empty on success; otherwise the error with its topic, partition and node. */
    const char *topic;
    int32_t partition;
    int64_t offset;       /* -1 on failure and with acks=0. */
    int64_t timestamp_ms; /* The log append time if the topic uses it, otherwise -1. */
    enum flotilla_durability durability;
    void *opaque; /* The record's `opaque`. */
};
typedef void (*flotilla_delivery_cb)(void *data, const struct flotilla_delivery *delivery);

/* Creates a producer. If `cb` is NULL, there are no per-record reports, and flotilla_producer_flush returns
 * the first failure instead. */
int flotilla_producer_create(struct flotilla_producer **producer, struct flotilla_client *client,
                             const struct flotilla_options *options, flotilla_delivery_cb cb, void *data,
                             char *error, size_t error_size);
/* Destroys a producer. Undelivered records are reported as FLOTILLA_ERR_CANCELED or
 * FLOTILLA_ERR_OUTCOME_UNKNOWN; flush first to deliver them. Accepts NULL. */
void flotilla_producer_destroy(struct flotilla_producer *producer);

/* Copies one record into the send buffer. The first record of a topic waits for the topic's metadata.
 *
 * After an error the record was not accepted and gets no delivery report:
 * - FLOTILLA_ERR_OVERLOADED: no buffer space became free within block.ms. With delivery.thread=poll, reports
 *   that wait for flotilla_producer_poll also occupy space.
 * - FLOTILLA_ERR_UNKNOWN_TOPIC: the topic has been missing from the metadata for one second.
 * - FLOTILLA_ERR_UNKNOWN_PARTITION or FLOTILLA_ERR_TOO_LARGE.
 * - FLOTILLA_ERR_FENCED_PRODUCER or another fatal error of this producer. */
int flotilla_produce(struct flotilla_producer *producer, const char *topic, int32_t partition,
                     const struct flotilla_new_record *record, char *error, size_t error_size);

/* Produces one record and waits until it is acknowledged or fails, at most for delivery.timeout.ms. Returns 0
 * and stores the offset (-1 with acks=0) in `offset`, which may be NULL. After a failure, the error's class
 * shows whether the record may have been written. The delivery callback is not called for this record. */
int flotilla_produce_sync(struct flotilla_producer *producer, const char *topic, int32_t partition,
                          const struct flotilla_new_record *record, int64_t *offset, char *error,
                          size_t error_size);

/* Calls the delivery callback for completed records, waiting up to timeout_ms (-1: no limit) for the first.
 * Returns the number of reports. Does nothing with delivery.thread=io or without a callback. */
int flotilla_producer_poll(struct flotilla_producer *producer, int timeout_ms, char *error,
                           size_t error_size);
/* Sends all buffered records immediately and waits until every record accepted before this call is reported.
 * With delivery.thread=poll the callback runs in this call. Other threads may continue to produce. Returns 0,
 * FLOTILLA_ERR_TIMED_OUT or, if there is no callback, the first failure since the last flush. */
int flotilla_producer_flush(struct flotilla_producer *producer, int timeout_ms, char *error,
                            size_t error_size);
/* Returns a file descriptor for the application's event loop, or a negative error. It is readable while
 * flotilla_producer_poll has reports to deliver. The producer owns the descriptor. */
int flotilla_producer_fd(struct flotilla_producer *producer, char *error, size_t error_size);
/* Returns the number of records that were accepted and not yet reported. */
uint64_t flotilla_producer_pending(const struct flotilla_producer *producer);
/* Returns the partition that the default partitioner selects for a key. It uses murmur2, like Kafka's Java
 * client. */
int32_t flotilla_partition_for_key(const void *key, size_t key_size, int32_t partition_count);

/* ---- consumer ----
 *
 * A consumer reads committed records in offset order per partition. Leaders push records ahead of the
 * application, within the prefetch limits. The consumer handles leader changes transparently.
 *
 * Offsets can have holes, which transaction markers, aborted transactions and compaction leave. Positions and
 * committed offsets pass them. With isolation=read-committed, a partition ends before its oldest open
 * transaction, and that offset is reported as the high watermark. */

struct flotilla_consumer;
struct flotilla_batch;

enum { FLOTILLA_PARTITION_ALL = -1 };

enum flotilla_start {
    FLOTILLA_START_OFFSET,    /* Start at the offset in `value`. */
    FLOTILLA_START_BEGINNING, /* Start at the oldest record. */
    /* Start at the end offset. It is looked up in the background, and is fixed once
     * flotilla_consumer_position returns it. */
    FLOTILLA_START_END,
    /* Start at the first record with a timestamp of at least `value` ms, or at the end if there is none. */
    FLOTILLA_START_TIME,
    /* Start at the group's committed offset, or apply offset.reset if there is none. */
    FLOTILLA_START_COMMITTED
};

int flotilla_consumer_create(struct flotilla_consumer **consumer, struct flotilla_client *client,
                             const struct flotilla_options *options, char *error, size_t error_size);
/* Destroys a consumer. If commit.interval.ms is set, it first commits the processed records, waiting a few
 * seconds at most. Release all batches first, and do not call this from a callback. Accepts NULL. */
void flotilla_consumer_destroy(struct flotilla_consumer *consumer);

/* Starts to read one partition, or all partitions of a topic, without group assignment. If the partition is
 * already being read, its position changes. The subscription starts in the background, and
 * flotilla_consumer_poll returns its failures. */
int flotilla_consumer_subscribe(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                                enum flotilla_start start, int64_t value, char *error, size_t error_size);
/* Stops reading. With processing=at-most-once, it may wait a few seconds for a commit (see
 * flotilla_batch_release). If that fails, it still stops reading, and returns the error. */
int flotilla_consumer_unsubscribe(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                                  char *error, size_t error_size);
/* Changes the position of a subscribed or assigned partition and drops its prefetched records. Returns
 * FLOTILLA_ERR_NOT_FOUND if this consumer does not read the partition. */
int flotilla_consumer_seek(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                           enum flotilla_start start, int64_t value, char *error, size_t error_size);
/* Pauses a partition: it keeps its position and prefetched records, and poll skips it. A partition that the
 * group assigns again is no longer paused. */
int flotilla_consumer_pause(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                            char *error, size_t error_size);
int flotilla_consumer_resume(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                             char *error, size_t error_size);

/* ---- consumer group membership ----
 *
 * The group coordinator distributes the topics' partitions over the members. When membership changes, only
 * the partitions that move are interrupted: the old owner is notified, completes its current record,
 * commits, and releases the partition. The new owner starts at the committed offset. If all members leave
 * cleanly, no record is processed twice.
 *
 * A member that misses its session timeout loses its partitions. It can no longer commit their offsets, so
 * the next owner processes the uncommitted records again. The member then rejoins automatically. A static
 * member does too, unless another process has taken its group.instance.id: FLOTILLA_ERR_FENCED_MEMBER. */

struct flotilla_partition {
    const char *topic;
    int32_t partition;
};
enum flotilla_rebalance {
    /* The consumer now reads these partitions from the committed offset, or from offset.reset. */
    FLOTILLA_ASSIGNED,
    /* These partitions move to another member and deliver no more batches. Read the batches that you still
     * hold until flotilla_batch_next returns NULL, release them, and commit if commit.interval.ms=0. */
    FLOTILLA_REVOKED,
    /* Another member may already own these partitions, so their offsets cannot be committed. */
    FLOTILLA_LOST
};
/* The rebalance callback runs inside flotilla_consumer_poll, flotilla_consumer_leave and
 * flotilla_consumer_destroy, before the next batch is returned. It may commit, seek and pause. A revoked
 * partition moves once the callback has returned and the partition's batches are released. */
typedef void (*flotilla_rebalance_cb)(void *data, struct flotilla_consumer *consumer,
                                      enum flotilla_rebalance event,
                                      const struct flotilla_partition *const *partitions, size_t count);

struct flotilla_subscription {
    size_t struct_size;
    const char *const *topics;
    size_t topic_count;
    const char *pattern; /* Adds all current and future topics that match. The wildcards are * and ?. */
    flotilla_rebalance_cb rebalance_cb;
    void *data; /* Passed to rebalance_cb. */
};
#define FLOTILLA_SUBSCRIPTION(...) FLOTILLA_INIT(flotilla_subscription, __VA_ARGS__)

/* Joins the consumer group named by the `group` option. A second call replaces the subscription. The member
 * joins in the background, and flotilla_consumer_poll returns its failures. */
int flotilla_consumer_join(struct flotilla_consumer *consumer,
                           const struct flotilla_subscription *subscription, char *error, size_t error_size);
/* Revokes all partitions, commits and leaves the group, even for a static member. Release all batches first.
 * flotilla_consumer_destroy also leaves the group, but keeps a static member's assignment. */
int flotilla_consumer_leave(struct flotilla_consumer *consumer, int timeout_ms, char *error,
                            size_t error_size);
struct flotilla_membership {
    const char *member_id;
    int64_t epoch; /* 0 while the consumer is not a member. */
    int is_stable; /* Nonzero if every member owns its target assignment. */
    const struct flotilla_partition *const *partitions; /* Includes partitions that are being revoked. */
    size_t partition_count;
};
/* Returns this consumer's current assignment in `membership`. Free it with flotilla_result_free. */
int flotilla_consumer_membership(struct flotilla_consumer *consumer,
                                 const struct flotilla_membership **membership, char *error,
                                 size_t error_size);

/* Waits for the next batch of one partition. The caller must release it; until then it counts against the
 * prefetch limits. `*batch` is NULL after an error:
 * - FLOTILLA_ERR_TIMED_OUT: no batch arrived.
 * - A denial or a rejected connection (see flotilla_client_create): the consumer tries again every second.
 * - Any other error: the partition, topic or group that the message names is no longer read. Others continue.
 *   Subscribe or join again, or seek if the partition is assigned by the group. */
int flotilla_consumer_poll(struct flotilla_consumer *consumer, int timeout_ms, struct flotilla_batch **batch,
                           char *error, size_t error_size);

/* Returns the error that flotilla_consumer_poll has returned for this partition, or 0 if there is none or if
 * the partition has since been repositioned or has delivered a batch. */
int flotilla_consumer_partition_error(struct flotilla_consumer *consumer, const char *topic,
                                      int32_t partition, char *error, size_t error_size);

/* Returns a file descriptor for the application's event loop, or a negative error. It is readable while
 * flotilla_consumer_poll has a batch, an error or a rebalance event. The consumer owns the descriptor. */
int flotilla_consumer_fd(struct flotilla_consumer *consumer, char *error, size_t error_size);

enum flotilla_batch_kind {
    FLOTILLA_BATCH_RECORDS,
    /* With report.end: all records up to the last reported high watermark have been returned. */
    FLOTILLA_BATCH_END
};
enum flotilla_batch_kind flotilla_batch_kind(const struct flotilla_batch *batch);
const char *flotilla_batch_topic(const struct flotilla_batch *batch);
int32_t flotilla_batch_partition(const struct flotilla_batch *batch);
/* Returns the offset at which the batch begins, or the end offset for FLOTILLA_BATCH_END. In a compacted
 * topic, the first record may have a higher offset. */
int64_t flotilla_batch_offset(const struct flotilla_batch *batch);
int64_t flotilla_batch_high_watermark(const struct flotilla_batch *batch);
int32_t flotilla_batch_leader_epoch(const struct flotilla_batch *batch);

struct flotilla_record {
    const char *topic;
    int32_t partition;
    int64_t offset;
    int64_t timestamp_ms;
    int is_append_time; /* Nonzero if the leader set timestamp_ms instead of the producer. */
    const void *key;    /* NULL for a null key. */
    size_t key_size;
    const void *value; /* NULL for a null value. */
    size_t value_size;
    const struct flotilla_header *headers;
    size_t header_count;
};
/* Returns the next record and marks the previous one as processed. Returns NULL at the end of the batch. It
 * also returns NULL if the batch is corrupt, and a poll after the release returns the error. The struct is
 * valid until the next call, and so is its array of headers. The bytes of all keys and values are valid until
 * the batch is released.
 *
 * For a group member, it returns NULL early if the partition is revoked or lost, if grace.ms has passed, or
 * if the next poll must report the revocation of another one. Release the batch then, and poll: the partition
 * delivers nothing before the release. The unread records arrive again, or go to the next owner. Only a loss
 * ends a batch early after a later one of its partition has been started. */
const struct flotilla_record *flotilla_batch_next(struct flotilla_batch *batch);
/* Calls `cb` for the records after the one that flotilla_batch_next has returned last, until it returns 0.
 * Changes nothing: they are not marked as processed, and flotilla_batch_next returns them later. */
void flotilla_batch_preview(const struct flotilla_batch *batch,
                            int (*cb)(void *data, const struct flotilla_record *record), void *data);
/* Makes the record that flotilla_batch_next has just returned unread again. Call it if the record could not
 * be processed. */
void flotilla_batch_put_back(struct flotilla_batch *batch);
/* Releases the batch and marks the records returned so far as processed, including the last one: if that has
 * failed, call flotilla_batch_put_back first. Unread records come first in the partition's next batch, and
 * neither the position nor a commit passes them. Accepts NULL.
 *
 * processing=at-most-once has already committed them. On a revocation, an unsubscribe or a destroy, it moves
 * the committed offset back to just after the last processed record. */
void flotilla_batch_release(struct flotilla_batch *batch);

/* ---- committed offsets ----
 *
 * Only processed records are committed, which gives at-least-once processing. A record counts as processed
 * once the application requests the next one or releases the batch. Automatic commits run in the background,
 * also within a batch. With commit.interval.ms=0, a member must commit before it polls again, because a
 * revoked partition may move during the poll. If several threads share a consumer, each must then commit
 * before it releases its batch. */

/* Commits the offsets of all records processed since the last commit, and waits for the result. Requires the
 * `group` option. The three functions for commits are not available with processing=exactly-once. */
int flotilla_consumer_commit(struct flotilla_consumer *consumer, int timeout_ms, char *error,
                             size_t error_size);
/* Commits without waiting. `cb` may be NULL. It runs once, on the background thread, before
 * flotilla_consumer_destroy returns. A commit that is still pending then gets FLOTILLA_ERR_OUTCOME_UNKNOWN or
 * FLOTILLA_ERR_CANCELED. */
typedef void (*flotilla_commit_cb)(void *data, int status, const char *message);
int flotilla_consumer_commit_async(struct flotilla_consumer *consumer, flotilla_commit_cb cb, void *data,
                                   char *error, size_t error_size);
/* Commits the offset of one partition and waits for the result. */
int flotilla_consumer_commit_offset(struct flotilla_consumer *consumer, const struct flotilla_commit *commit,
                                    int timeout_ms, char *error, size_t error_size);

/* These two functions return -1 if the value is not known yet or the partition is not subscribed. */
int64_t flotilla_consumer_position(struct flotilla_consumer *consumer, const char *topic, int32_t partition);
int64_t flotilla_consumer_high_watermark(struct flotilla_consumer *consumer, const char *topic,
                                         int32_t partition);
/* Returns the high watermark minus the position: the committed records that the application has not
 * received. Offsets that were skipped after a restore or a recovery do not count. */
int64_t flotilla_consumer_lag(struct flotilla_consumer *consumer, const char *topic, int32_t partition);
/* Returns the number of records that this consumer has missed in all partitions, because retention or a trim
 * overtook it and offset.reset moved it on. The log callback gets the warning "missed records" for each case.
 * To stop at such a gap instead, set offset.reset=error. */
int64_t flotilla_consumer_missed(struct flotilla_consumer *consumer);
/* Waits until this consumer has processed every record of the partition before `offset`, or returns
 * FLOTILLA_ERR_TIMED_OUT. Another thread must poll meanwhile. To read your own writes, pass a delivery
 * report's offset plus one. */
int flotilla_consumer_wait(struct flotilla_consumer *consumer, const char *topic, int32_t partition,
                           int64_t offset, int timeout_ms, char *error, size_t error_size);
/* Returns the last offset that was committed successfully, or the committed offset found at the start. */
int64_t flotilla_consumer_committed(struct flotilla_consumer *consumer, const char *topic, int32_t partition);

#ifdef __cplusplus
}
#endif

#endif
