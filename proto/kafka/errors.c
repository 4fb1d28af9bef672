/* Maps Flotilla's error codes to Kafka's. */
#include "proto/kafka/errors.h"
#include "proto/error.h"
#include <stddef.h>

/* Each row is X(Flotilla error, Kafka error). */
#define MAPPING(X)                                                                                           \
    X(INVALID_ARGUMENT, INVALID_REQUEST)                                                                     \
    X(OUT_OF_MEMORY, REQUEST_TIMED_OUT)                                                                      \
    X(CANCELED, REQUEST_TIMED_OUT)                                                                           \
    X(TIMED_OUT, REQUEST_TIMED_OUT)                                                                          \
    X(IO, KAFKA_STORAGE_ERROR)                                                                               \
    X(NO_SPACE, KAFKA_STORAGE_ERROR)                                                                         \
    X(CORRUPT, CORRUPT_MESSAGE)                                                                              \
    X(CLOSED, NETWORK_EXCEPTION)                                                                             \
    X(CONNECTION_REFUSED, NETWORK_EXCEPTION)                                                                 \
    X(CONNECTION_LOST, NETWORK_EXCEPTION)                                                                    \
    X(UNREACHABLE, NETWORK_EXCEPTION)                                                                        \
    X(NOT_FOUND, RESOURCE_NOT_FOUND)                                                                         \
    X(EXISTS, DUPLICATE_RESOURCE)                                                                            \
    X(LOCKED, KAFKA_STORAGE_ERROR)                                                                           \
    X(TOO_MANY_FILES, KAFKA_STORAGE_ERROR)                                                                   \
    X(TOO_LARGE, MESSAGE_TOO_LARGE)                                                                          \
    X(PROTOCOL, INVALID_REQUEST)                                                                             \
    X(UNSUPPORTED_VERSION, UNSUPPORTED_VERSION)                                                              \
    X(UNSUPPORTED, UNSUPPORTED_VERSION)                                                                      \
    X(CLUSTER_MISMATCH, POLICY_VIOLATION)                                                                    \
    X(NOT_LEADER, NOT_LEADER_OR_FOLLOWER)                                                                    \
    X(LEADER_NOT_AVAILABLE, LEADER_NOT_AVAILABLE)                                                            \
    X(NOT_REPLICA, NOT_LEADER_OR_FOLLOWER)                                                                   \
    X(OUTCOME_UNKNOWN, REQUEST_TIMED_OUT)                                                                    \
    X(UNKNOWN_TOPIC, UNKNOWN_TOPIC_OR_PARTITION)                                                             \
    X(UNKNOWN_PARTITION, UNKNOWN_TOPIC_OR_PARTITION)                                                         \
    X(TOPIC_EXISTS, TOPIC_ALREADY_EXISTS)                                                                    \
    X(INVALID_TOPIC, INVALID_TOPIC_EXCEPTION)                                                                \
    X(INVALID_PARTITIONS, INVALID_PARTITIONS)                                                                \
    X(INVALID_REPLICATION, INVALID_REPLICATION_FACTOR)                                                       \
    X(INVALID_CONFIG, INVALID_CONFIG)                                                                        \
    X(OFFSET_OUT_OF_RANGE, OFFSET_OUT_OF_RANGE)                                                              \
    X(OUT_OF_ORDER_SEQUENCE, OUT_OF_ORDER_SEQUENCE_NUMBER)                                                   \
    X(DUPLICATE_SEQUENCE, DUPLICATE_SEQUENCE_NUMBER)                                                         \
    X(EARLIER_BATCH_MISSING, NOT_LEADER_OR_FOLLOWER)                                                         \
    X(TOO_MANY_PRODUCERS, REQUEST_TIMED_OUT)                                                                 \
    X(FENCED_PRODUCER, INVALID_PRODUCER_EPOCH)                                                               \
    X(FENCED_EPOCH, FENCED_LEADER_EPOCH)                                                                     \
    X(READ_ONLY, KAFKA_STORAGE_ERROR)                                                                        \
    X(NOT_ENOUGH_REPLICAS, NOT_ENOUGH_REPLICAS)                                                              \
    X(OVERLOADED, REQUEST_TIMED_OUT)                                                                         \
    X(SHUTTING_DOWN, LEADER_NOT_AVAILABLE)                                                                   \
    X(INVALID_TIMESTAMP, INVALID_TIMESTAMP)                                                                  \
    X(REPLICA_FAILED, KAFKA_STORAGE_ERROR)                                                                   \
    X(COORDINATOR_LOADING, COORDINATOR_LOAD_IN_PROGRESS)                                                     \
    X(UNKNOWN_GROUP, GROUP_ID_NOT_FOUND)                                                                     \
    X(INTERRUPTED, REQUEST_TIMED_OUT)                                                                        \
    X(UNKNOWN_MEMBER, UNKNOWN_MEMBER_ID)                                                                     \
    X(FENCED_MEMBER, FENCED_INSTANCE_ID)                                                                     \
    X(GROUP_NOT_EMPTY, NON_EMPTY_GROUP)                                                                      \
    X(INVALID_GROUP, INVALID_GROUP_ID)                                                                       \
    X(MIXED_PROTOCOLS, INCONSISTENT_GROUP_PROTOCOL)                                                          \
    X(GROUP_FULL, GROUP_MAX_SIZE_REACHED)                                                                    \
    X(AUTHENTICATION_FAILED, SASL_AUTHENTICATION_FAILED)                                                     \
    X(LOGIN_REQUIRED, ILLEGAL_SASL_STATE)                                                                    \
    X(UNSUPPORTED_MECHANISM, UNSUPPORTED_SASL_MECHANISM)                                                     \
    X(TLS, NETWORK_EXCEPTION)                                                                                \
    X(TOPIC_DENIED, TOPIC_AUTHORIZATION_FAILED)                                                              \
    X(GROUP_DENIED, GROUP_AUTHORIZATION_FAILED)                                                              \
    X(CLUSTER_DENIED, CLUSTER_AUTHORIZATION_FAILED)                                                          \
    X(TRANSACTIONAL_ID_DENIED, TRANSACTIONAL_ID_AUTHORIZATION_FAILED)                                        \
    X(SECURITY_DISABLED, SECURITY_DISABLED)                                                                  \
    X(INVALID_CREDENTIAL, UNACCEPTABLE_CREDENTIAL)                                                           \
    X(NOT_READY, REQUEST_TIMED_OUT)                                                                          \
    X(UNKNOWN_QUEUE, INVALID_REQUEST)                                                                        \
    X(UNKNOWN_EXCHANGE, INVALID_REQUEST)                                                                     \
    X(UNKNOWN_VHOST, INVALID_REQUEST)                                                                        \
    X(QUEUE_DENIED, INVALID_REQUEST)                                                                         \
    X(EXCHANGE_DENIED, INVALID_REQUEST)                                                                      \
    X(SUBJECT_DENIED, TOPIC_AUTHORIZATION_FAILED)                                                            \
    X(UNKNOWN_SCHEMA_SUBJECT, INVALID_REQUEST)                                                               \
    X(UNKNOWN_SCHEMA_VERSION, INVALID_REQUEST)                                                               \
    X(UNKNOWN_SCHEMA, INVALID_REQUEST)                                                                       \
    X(INVALID_SCHEMA, INVALID_REQUEST)                                                                       \
    X(INCOMPATIBLE_SCHEMA, INVALID_REQUEST)                                                                  \
    X(SCHEMA_DENIED, INVALID_REQUEST)                                                                        \
    X(CONTRACT_VIOLATED, INVALID_RECORD)                                                                     \
    X(ID_REUSED, INVALID_RECORD)                                                                             \
    X(STORAGE_QUOTA_EXCEEDED, POLICY_VIOLATION)                                                              \
    X(MIGRATING, POLICY_VIOLATION)                                                                           \
    X(NOT_PRIMARY, REQUEST_TIMED_OUT)                                                                        \
    X(RESERVED_NAME, INVALID_REQUEST)                                                                        \
    X(DEFINITION_DIFFERS, INVALID_REQUEST)                                                                   \
    X(QUEUE_LOCKED, INVALID_REQUEST)                                                                         \
    X(EXCLUSIVE_CONSUMER, INVALID_REQUEST)                                                                   \
    X(IN_USE, INVALID_REQUEST)                                                                               \
    X(QUEUE_NOT_EMPTY, INVALID_REQUEST)                                                                      \
    X(QUEUE_FULL, REQUEST_TIMED_OUT)                                                                         \
    X(NO_ROUTE, INVALID_REQUEST)                                                                             \
    X(LEASE_LOST, INVALID_RECORD_STATE)                                                                      \
    X(INVALID_SELECTOR, INVALID_REQUEST)                                                                     \
    X(QUEUE_STATE_FULL, REQUEST_TIMED_OUT)                                                                   \
    X(QUEUE_LOADING, REQUEST_TIMED_OUT)                                                                      \
    X(INVALID_TRANSACTION_STATE, INVALID_TXN_STATE)                                                          \
    X(UNKNOWN_PRODUCER, INVALID_PRODUCER_ID_MAPPING)                                                         \
    X(INVALID_TRANSACTION_TIMEOUT, INVALID_TRANSACTION_TIMEOUT)                                              \
    X(TRANSACTION_ENDING, CONCURRENT_TRANSACTIONS)                                                           \
    X(UNKNOWN_TRANSACTION, TRANSACTIONAL_ID_NOT_FOUND)                                                       \
    X(TRANSACTION_UNVERIFIED, NOT_ENOUGH_REPLICAS)                                                           \
    X(TOO_MANY_TRANSACTIONS, COORDINATOR_NOT_AVAILABLE)                                                      \
    X(TRANSACTION_FAILED, TRANSACTION_ABORTABLE)                                                             \
    X(UNSTABLE_OFFSET, UNSTABLE_OFFSET_COMMIT)                                                               \
    X(INSTANCE_IN_USE, UNRELEASED_INSTANCE_ID)                                                               \
    X(UNSUPPORTED_ASSIGNOR, UNSUPPORTED_ASSIGNOR)                                                            \
    X(INVALID_PATTERN, INVALID_REGULAR_EXPRESSION)                                                           \
    X(OFFSET_NOT_AVAILABLE, OFFSET_NOT_AVAILABLE)                                                            \
    X(CONFLICT, INVALID_REQUEST)                                                                             \
    X(NODE_RETIRED, INVALID_REQUEST)                                                                         \
    X(NO_MOVE, NO_REASSIGNMENT_IN_PROGRESS)                                                                  \
    X(LIMIT_REACHED, POLICY_VIOLATION)                                                                       \
    X(REMOTE_UNAVAILABLE, KAFKA_STORAGE_ERROR)                                                               \
    X(UNSAFE, INVALID_REPLICA_ASSIGNMENT)

int16_t kafka_error_from(int error)
{
    switch (error) {
    case ERROR_OK:
        return KAFKA_ERR_NONE;
#define X(ours, theirs)                                                                                      \
    case ERR_##ours:                                                                                         \
        return KAFKA_ERR_##theirs;
        MAPPING(X)
#undef X
    default:
        return KAFKA_ERR_UNKNOWN_SERVER_ERROR;
    }
}

const char *kafka_error_name(int16_t code)
{
    switch (code) {
#define X(name, number)                                                                                      \
    case number:                                                                                             \
        return #name;
        KAFKA_ERROR_TABLE(X)
#undef X
    default:
        return "UNKNOWN_SERVER_ERROR";
    }
}
