/* The table of all error codes. Every fallible function of the node and the CLI, and every wire protocol
 * response, reports 0 or one of these negative codes. Codes from libuv, libraft and errno are translated
 * where they enter. The numbers are sent on the wire and repeated in client/include/flotilla.h, so never
 * renumber the table.
 *
 * A code that is added after version 1.0 shows its class in its number, so that earlier clients and nodes
 * take the right action without knowing it:
 *
 *   -200 to -299  retriable          -400 to -499  bad argument      -600 to -699  fatal
 *   -300 to -399  outcome unknown    -500 to -599  fenced */
#ifndef PROTO_ERROR_H
#define PROTO_ERROR_H

#include <stdarg.h>
#include <stdbool.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Classifies errors by the action that the caller should take. */
enum error_class {
    ERROR_NONE = 0,
    ERROR_RETRIABLE,       /* Refresh the metadata and retry. */
    ERROR_OUTCOME_UNKNOWN, /* The request may have taken effect, so only an idempotent retry is safe. */
    ERROR_BAD_ARGUMENT,    /* The request is invalid, so retrying cannot help. */
    ERROR_FENCED,          /* A newer instance has replaced the caller, which must stop. */
    ERROR_FATAL,           /* The object is no longer usable. */
};

/* Each row is X(NAME, number, class, text). */
#define ERROR_TABLE(X)                                                                                       \
    X(UNKNOWN, -1, FATAL, "unexpected internal error")                                                       \
    X(INVALID_ARGUMENT, -2, BAD_ARGUMENT, "invalid argument")                                                \
    X(OUT_OF_MEMORY, -3, RETRIABLE, "out of memory")                                                         \
    X(CANCELED, -4, OUTCOME_UNKNOWN, "canceled")                                                             \
    X(TIMED_OUT, -5, OUTCOME_UNKNOWN, "timed out")                                                           \
    X(IO, -6, FATAL, "input/output error")                                                                   \
    X(NO_SPACE, -7, RETRIABLE, "no space left on the node's disk")                                           \
    X(CORRUPT, -8, BAD_ARGUMENT, "data is corrupt: its checksum or structure does not match")                \
    X(CLOSED, -9, RETRIABLE, "connection closed")                                                            \
    X(CONNECTION_REFUSED, -10, RETRIABLE, "connection refused: nothing is listening at this address")        \
    X(CONNECTION_LOST, -11, RETRIABLE, "connection lost")                                                    \
    X(UNREACHABLE, -12, RETRIABLE, "host unreachable")                                                       \
    X(ADDRESS_IN_USE, -13, FATAL, "address already in use")                                                  \
    X(PERMISSION, -14, FATAL, "permission denied")                                                           \
    X(NOT_FOUND, -15, BAD_ARGUMENT, "not found")                                                             \
    X(EXISTS, -16, BAD_ARGUMENT, "already exists")                                                           \
    X(LOCKED, -17, FATAL, "locked by another process")                                                       \
    X(TOO_MANY_FILES, -18, FATAL, "too many open files")                                                     \
    X(TOO_LARGE, -19, BAD_ARGUMENT, "too large")                                                             \
    X(PROTOCOL, -20, FATAL, "malformed frame or message")                                                    \
    X(UNSUPPORTED_VERSION, -21, FATAL, "protocol version not supported")                                     \
    X(UNSUPPORTED, -22, BAD_ARGUMENT, "not supported")                                                       \
    X(CLUSTER_MISMATCH, -23, FATAL, "belongs to another cluster")                                            \
    X(NODE_MISMATCH, -24, FATAL, "belongs to another node")                                                  \
    X(NOT_LEADER, -25, RETRIABLE, "this node does not lead the partition")                                   \
    X(LEADER_NOT_AVAILABLE, -26, RETRIABLE, "the partition has no leader at the moment")                     \
    X(NOT_REPLICA, -27, RETRIABLE, "this node holds no replica of the partition")                            \
    X(OUTCOME_UNKNOWN, -28, OUTCOME_UNKNOWN, "leadership was lost before the outcome was known")             \
    X(UNKNOWN_TOPIC, -29, BAD_ARGUMENT, "there is no such topic")                                            \
    X(UNKNOWN_PARTITION, -30, BAD_ARGUMENT, "unknown partition")                                             \
    X(TOPIC_EXISTS, -31, BAD_ARGUMENT, "topic already exists")                                               \
    X(INVALID_TOPIC, -32, BAD_ARGUMENT, "invalid topic name: 1 to 249 of a-z A-Z 0-9 . _ - , not . or ..")   \
    X(INVALID_PARTITIONS, -33, BAD_ARGUMENT, "invalid number of partitions")                                 \
    X(INVALID_REPLICATION, -34, BAD_ARGUMENT,                                                                \
      "the number of replicas must be between 1 and the number of nodes")                                    \
    X(INVALID_CONFIG, -35, BAD_ARGUMENT, "invalid configuration")                                            \
    X(OFFSET_OUT_OF_RANGE, -36, BAD_ARGUMENT, "offset out of range")                                         \
    X(OUT_OF_ORDER_SEQUENCE, -37, FATAL, "producer sequence out of order")                                   \
    X(FENCED_PRODUCER, -38, FENCED, "a newer instance of this producer is active")                           \
    X(FENCED_EPOCH, -39, RETRIABLE, "the leader epoch is older than the partition's")                        \
    X(READ_ONLY, -40, RETRIABLE, "the partition is read-only: a replica's disk is full")                     \
    X(NOT_ENOUGH_REPLICAS, -41, RETRIABLE, "fewer replicas are reachable than min.insync.replicas requires") \
    X(OVERLOADED, -42, RETRIABLE, "overloaded: too many requests or bytes in flight")                        \
    X(SHUTTING_DOWN, -43, RETRIABLE, "the node is shutting down")                                            \
    X(INVALID_TIMESTAMP, -44, BAD_ARGUMENT, "record timestamp is out of range")                              \
    X(REPLICA_FAILED, -45, RETRIABLE, "this replica stopped after a disk failure")                           \
    X(COORDINATOR_LOADING, -46, RETRIABLE, "the group's coordinator is still loading")                       \
    X(UNKNOWN_GROUP, -47, BAD_ARGUMENT, "unknown group")                                                     \
    X(INTERRUPTED, -48, RETRIABLE, "interrupted")                                                            \
    X(UNKNOWN_MEMBER, -49, FENCED, "not a member of the group: join it again")                               \
    X(FENCED_MEMBER, -50, FENCED, "another member owns the partition or has replaced this member")           \
    X(GROUP_NOT_EMPTY, -51, BAD_ARGUMENT, "the group has members")                                           \
    X(INVALID_GROUP, -52, BAD_ARGUMENT, "invalid group name: 1 to 255 bytes")                                \
    X(MIXED_PROTOCOLS, -53, BAD_ARGUMENT, "the group's Kafka members need group.protocol=consumer")          \
    X(GROUP_FULL, -54, RETRIABLE, "the group has reached its member limit")                                  \
    X(NOT_A_FILE, -55, FATAL, "not a regular file")                                                          \
    X(EARLIER_BATCH_MISSING, -56, RETRIABLE, "an earlier batch of this producer must be retried first")      \
    X(TOO_MANY_PRODUCERS, -57, RETRIABLE, "the limit on idempotent producers is reached")                    \
    X(DUPLICATE_SEQUENCE, -58, FATAL, "the batch is already stored, at an unknown offset")                   \
    X(UPGRADE_BLOCKED, -59, FATAL, "a node is down or too old for the next feature level")                   \
    X(AUTHENTICATION_FAILED, -60, FATAL, "authentication failed: the credentials are not valid")             \
    X(LOGIN_REQUIRED, -61, FATAL, "the node requires a login")                                               \
    X(UNSUPPORTED_MECHANISM, -62, FATAL, "the SASL mechanism is not available")                              \
    X(TLS, -63, FATAL, "the TLS connection failed")                                                          \
    X(TOPIC_DENIED, -64, BAD_ARGUMENT, "not authorized for this operation on the topic")                     \
    X(GROUP_DENIED, -65, BAD_ARGUMENT, "not authorized for this operation on the group")                     \
    X(CLUSTER_DENIED, -66, BAD_ARGUMENT, "not authorized for this operation on the cluster")                 \
    X(TRANSACTIONAL_ID_DENIED, -67, BAD_ARGUMENT, "not authorized to use the transactional id")              \
    X(SECURITY_DISABLED, -68, BAD_ARGUMENT, "access control is off on this node")                            \
    X(INVALID_CREDENTIAL, -69, BAD_ARGUMENT, "invalid user name or SCRAM parameters")                        \
    X(NOT_READY, -70, RETRIABLE, "the node cannot check credentials yet")                                    \
    X(UNKNOWN_QUEUE, -71, BAD_ARGUMENT, "there is no such queue")                                            \
    X(UNKNOWN_EXCHANGE, -72, BAD_ARGUMENT, "there is no such exchange")                                      \
    X(UNKNOWN_VHOST, -73, BAD_ARGUMENT, "there is no such virtual host")                                     \
    X(QUEUE_DENIED, -74, BAD_ARGUMENT, "not authorized for this operation on the queue")                     \
    X(EXCHANGE_DENIED, -75, BAD_ARGUMENT, "not authorized for this operation on the exchange")               \
    X(RESERVED_NAME, -76, BAD_ARGUMENT, "the name is reserved")                                              \
    X(DEFINITION_DIFFERS, -77, BAD_ARGUMENT, "already exists with other settings")                           \
    X(QUEUE_LOCKED, -78, BAD_ARGUMENT, "the queue is exclusive to another connection")                       \
    X(EXCLUSIVE_CONSUMER, -79, BAD_ARGUMENT, "the queue is in exclusive use")                                \
    X(IN_USE, -80, BAD_ARGUMENT, "still in use")                                                             \
    X(QUEUE_NOT_EMPTY, -81, BAD_ARGUMENT, "the queue is not empty")                                          \
    X(QUEUE_FULL, -82, RETRIABLE, "the queue has reached its length limit")                                  \
    X(NO_ROUTE, -83, BAD_ARGUMENT, "no queue is bound for the message")                                      \
    X(LEASE_LOST, -84, BAD_ARGUMENT, "the lease on the message has ended")                                   \
    X(INVALID_SELECTOR, -85, BAD_ARGUMENT, "invalid filter expression")                                      \
    X(QUEUE_STATE_FULL, -86, RETRIABLE, "the queue tracks too many unsettled messages")                      \
    X(QUEUE_LOADING, -87, RETRIABLE, "the queue's leader is still loading")                                  \
    X(INVALID_TRANSACTION_STATE, -88, BAD_ARGUMENT, "the transaction's state does not allow this")           \
    X(UNKNOWN_PRODUCER, -89, FENCED, "the transactional id does not belong to this producer")                \
    X(INVALID_TRANSACTION_TIMEOUT, -90, BAD_ARGUMENT, "the transaction timeout is out of range")             \
    X(TRANSACTION_ENDING, -91, RETRIABLE, "the previous transaction is still ending")                        \
    X(UNKNOWN_TRANSACTION, -92, BAD_ARGUMENT, "unknown transactional id")                                    \
    X(TRANSACTION_UNVERIFIED, -93, RETRIABLE, "the transaction's coordinator did not respond")               \
    X(TOO_MANY_TRANSACTIONS, -94, RETRIABLE, "the limit on transactional ids is reached")                    \
    X(TRANSACTION_FAILED, -95, BAD_ARGUMENT, "the transaction has failed and must be aborted")               \
    X(UNSTABLE_OFFSET, -96, RETRIABLE, "an open transaction has committed an offset")                        \
    X(INSTANCE_IN_USE, -97, BAD_ARGUMENT, "another member still uses the instance id")                       \
    X(UNSUPPORTED_ASSIGNOR, -98, BAD_ARGUMENT, "there is no such assignor")                                  \
    X(INVALID_PATTERN, -99, BAD_ARGUMENT, "invalid regular expression")                                      \
    X(OFFSET_NOT_AVAILABLE, -100, RETRIABLE, "this replica has not reached the offset yet")                  \
    X(CONFLICT, -101, BAD_ARGUMENT, "another operation has changed the object or is still changing it")      \
    X(NODE_RETIRED, -102, BAD_ARGUMENT, "the node has been removed from the cluster")                        \
    X(NO_MOVE, -103, BAD_ARGUMENT, "the partition is not being moved")                                       \
    X(UNSAFE, -104, BAD_ARGUMENT, "the operation would break a replication factor or a quorum")              \
    X(SUBJECT_DENIED, -105, BAD_ARGUMENT, "not authorized for this operation on the subject")                \
    X(UNKNOWN_SCHEMA_SUBJECT, -106, BAD_ARGUMENT, "the schema registry has no such subject")                 \
    X(UNKNOWN_SCHEMA_VERSION, -107, BAD_ARGUMENT, "the subject has no such version")                         \
    X(UNKNOWN_SCHEMA, -108, BAD_ARGUMENT, "there is no such schema")                                         \
    X(INVALID_SCHEMA, -109, BAD_ARGUMENT, "invalid schema")                                                  \
    X(INCOMPATIBLE_SCHEMA, -110, BAD_ARGUMENT, "the schema is incompatible with an earlier version")         \
    X(SCHEMA_DENIED, -111, BAD_ARGUMENT, "not authorized for this operation on the schema subject")          \
    X(CONTRACT_VIOLATED, -112, BAD_ARGUMENT, "the message does not match the required schema")               \
    X(STORAGE_QUOTA_EXCEEDED, -113, BAD_ARGUMENT,                                                            \
      "the owner of the topic or queue has reached its storage quota")                                       \
    X(NOT_PRIMARY, -114, BAD_ARGUMENT, "this cluster accepts no writes, because it is not the primary")      \
    X(WRONG_KEY, -115, BAD_ARGUMENT, "the archive is encrypted with another key")                            \
    X(MIGRATING, -116, BAD_ARGUMENT, "the topic accepts no records until its migration is cut over")         \
    X(REMOTE_UNAVAILABLE, -117, RETRIABLE, "the records are in the bucket, which cannot deliver them now")   \
    X(LIMIT_REACHED, -118, BAD_ARGUMENT, "a limit of the node is reached")                                   \
    X(ID_REUSED, -400, BAD_ARGUMENT, "the id was sent before with another key or body")

enum error_code {
    ERROR_OK = 0,
#define X(name, number, cls, text) ERR_##name = number,
    ERROR_TABLE(X)
#undef X
};

/* Returns the stable name used in logs, JSON and metrics, such as "not_leader", or "unknown" for a code that
 * is not in the table. */
const char *error_name(int code);
/* Returns a description without a final period. Never returns NULL. */
const char *error_text(int code);
/* Returns the class of a code, also of one from a later version. Any other number is ERROR_FATAL. */
enum error_class error_class_of(int code);
/* Returns the error code for a positive errno value or a negative libuv error, and 0 for 0. */
int error_from_errno(int errnum);

/* ---- an error with its details ---- */

enum { ERROR_MESSAGE_SIZE = 1500 };

/* A function that can explain its failure takes `struct error *error` as its last parameter, fills it only
 * when it fails, and returns the same code. The pointer may be NULL. Callers decide by the code and the
 * flags, never by the text.
 *
 * A zeroed struct is no error. It owns no memory, but it is large: an object that exists for each message,
 * partition or connection keeps a pointer from error_clone instead. */
struct error {
    int code;
    bool may_quote_secret;  /* The message may contain a password, a key or a URL with either. */
    bool may_quote_message; /* It may contain a part of a client's message. */
    /* What failed, why, and what to do next; or "". Read it with error_describe. */
    char message[ERROR_MESSAGE_SIZE];
};

#define ERROR_FORMAT(position) __attribute__((format(printf, position, position + 1)))

/* The functions that take a format truncate a long message between two UTF-8 characters. Their arguments may
 * point into the error itself. */

/* Resets the code, the flags and the message, without touching the rest of the buffer. */
void error_clear(struct error *error);
/* Replaces the whole error, including its flags. Returns `code`, which must not be 0. */
ERROR_FORMAT(3) int error_set(struct error *error, int code, const char *format, ...);
__attribute__((format(printf, 3, 0))) int error_vset(struct error *error, int code, const char *format,
                                                     va_list arguments);
/* Like error_set, for a code that needs no details. */
int error_set_code(struct error *error, int code);
/* Turns the description into "CONTEXT: DESCRIPTION", and keeps the code and the flags. */
ERROR_FORMAT(2) void error_wrap(struct error *error, const char *format, ...);
/* Adds text, such as advice, to the end of the description. */
ERROR_FORMAT(2) void error_append(struct error *error, const char *format, ...);
/* Copies `from`, which must not be NULL, and returns its code. */
int error_copy(struct error *to, const struct error *from);
/* Returns a copy, which the caller frees with free(). Aborts if memory is exhausted. */
struct error *error_clone(const struct error *error);
/* Returns the message, or the code's text if there is none, so the result is never empty. */
const char *error_describe(const struct error *error);

#ifdef __cplusplus
}
#endif

#endif
