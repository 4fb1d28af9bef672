/* The table of the Kafka APIs and versions that Flotilla supports. It drives both the ApiVersions response
 * and request dispatch. */
#ifndef PROTO_KAFKA_APIS_H
#define PROTO_KAFKA_APIS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { KAFKA_NEVER = INT8_MAX }; /* A version number greater than every real version. */

/* Each row is X(ENUM, message, name, key, oldest version, newest version, first flexible version). Rows are
 * sorted by key. */
#define KAFKA_API_TABLE(X)                                                                                   \
    X(PRODUCE, produce, "Produce", 0, 0, 12, 9)                                                              \
    X(FETCH, fetch, "Fetch", 1, 4, 17, 12)                                                                   \
    X(LIST_OFFSETS, list_offsets, "ListOffsets", 2, 1, 10, 6)                                                \
    X(METADATA, metadata, "Metadata", 3, 0, 12, 9)                                                           \
    X(OFFSET_COMMIT, offset_commit, "OffsetCommit", 8, 2, 9, 8)                                              \
    X(OFFSET_FETCH, offset_fetch, "OffsetFetch", 9, 1, 9, 6)                                                 \
    X(FIND_COORDINATOR, find_coordinator, "FindCoordinator", 10, 0, 4, 3)                                    \
    X(JOIN_GROUP, join_group, "JoinGroup", 11, 0, 9, 6)                                                      \
    X(HEARTBEAT, heartbeat, "Heartbeat", 12, 0, 4, 4)                                                        \
    X(LEAVE_GROUP, leave_group, "LeaveGroup", 13, 0, 5, 4)                                                   \
    X(SYNC_GROUP, sync_group, "SyncGroup", 14, 0, 5, 4)                                                      \
    X(DESCRIBE_GROUPS, describe_groups, "DescribeGroups", 15, 0, 5, 5)                                       \
    X(LIST_GROUPS, list_groups, "ListGroups", 16, 0, 5, 3)                                                   \
    X(SASL_HANDSHAKE, sasl_handshake, "SaslHandshake", 17, 0, 1, KAFKA_NEVER)                                \
    X(API_VERSIONS, api_versions, "ApiVersions", 18, 0, 4, 3)                                                \
    X(CREATE_TOPICS, create_topics, "CreateTopics", 19, 2, 7, 5)                                             \
    X(DELETE_TOPICS, delete_topics, "DeleteTopics", 20, 1, 6, 4)                                             \
    X(DELETE_RECORDS, delete_records, "DeleteRecords", 21, 0, 2, 2)                                          \
    X(INIT_PRODUCER_ID, init_producer_id, "InitProducerId", 22, 0, 5, 2)                                     \
    X(OFFSET_FOR_LEADER_EPOCH, offset_for_leader_epoch, "OffsetForLeaderEpoch", 23, 2, 4, 4)                 \
    X(ADD_PARTITIONS_TO_TXN, add_partitions_to_txn, "AddPartitionsToTxn", 24, 0, 3, 3)                       \
    X(ADD_OFFSETS_TO_TXN, add_offsets_to_txn, "AddOffsetsToTxn", 25, 0, 4, 3)                                \
    X(END_TXN, end_txn, "EndTxn", 26, 0, 5, 3)                                                               \
    X(WRITE_TXN_MARKERS, write_txn_markers, "WriteTxnMarkers", 27, 1, 1, 1)                                  \
    X(TXN_OFFSET_COMMIT, txn_offset_commit, "TxnOffsetCommit", 28, 0, 5, 3)                                  \
    X(DESCRIBE_ACLS, describe_acls, "DescribeAcls", 29, 1, 3, 2)                                             \
    X(CREATE_ACLS, create_acls, "CreateAcls", 30, 1, 3, 2)                                                   \
    X(DELETE_ACLS, delete_acls, "DeleteAcls", 31, 1, 3, 2)                                                   \
    X(DESCRIBE_CONFIGS, describe_configs, "DescribeConfigs", 32, 1, 4, 4)                                    \
    X(ALTER_CONFIGS, alter_configs, "AlterConfigs", 33, 0, 2, 2)                                             \
    X(DESCRIBE_LOG_DIRS, describe_log_dirs, "DescribeLogDirs", 35, 1, 4, 2)                                  \
    X(SASL_AUTHENTICATE, sasl_authenticate, "SaslAuthenticate", 36, 0, 2, 2)                                 \
    X(CREATE_PARTITIONS, create_partitions, "CreatePartitions", 37, 0, 3, 2)                                 \
    X(DESCRIBE_TOKENS, describe_tokens, "DescribeDelegationToken", 41, 1, 3, 2)                              \
    X(DELETE_GROUPS, delete_groups, "DeleteGroups", 42, 0, 2, 2)                                             \
    X(ELECT_LEADERS, elect_leaders, "ElectLeaders", 43, 0, 2, 2)                                             \
    X(INCREMENTAL_ALTER_CONFIGS, incremental_alter_configs, "IncrementalAlterConfigs", 44, 0, 1, 1)          \
    X(ALTER_REASSIGNMENTS, alter_reassignments, "AlterPartitionReassignments", 45, 0, 1, 0)                  \
    X(LIST_REASSIGNMENTS, list_reassignments, "ListPartitionReassignments", 46, 0, 0, 0)                     \
    X(OFFSET_DELETE, offset_delete, "OffsetDelete", 47, 0, 0, KAFKA_NEVER)                                   \
    X(DESCRIBE_CLIENT_QUOTAS, describe_client_quotas, "DescribeClientQuotas", 48, 0, 1, 1)                   \
    X(ALTER_CLIENT_QUOTAS, alter_client_quotas, "AlterClientQuotas", 49, 0, 1, 1)                            \
    X(DESCRIBE_USERS, describe_users, "DescribeUserScramCredentials", 50, 0, 0, 0)                           \
    X(ALTER_USERS, alter_users, "AlterUserScramCredentials", 51, 0, 0, 0)                                    \
    X(DESCRIBE_QUORUM, describe_quorum, "DescribeQuorum", 55, 0, 1, 0)                                       \
    X(DESCRIBE_CLUSTER, describe_cluster, "DescribeCluster", 60, 0, 2, 0)                                    \
    X(DESCRIBE_PRODUCERS, describe_producers, "DescribeProducers", 61, 0, 0, 0)                              \
    X(UNREGISTER_BROKER, unregister_broker, "UnregisterBroker", 64, 0, 0, 0)                                 \
    X(DESCRIBE_TRANSACTIONS, describe_transactions, "DescribeTransactions", 65, 0, 0, 0)                     \
    X(LIST_TRANSACTIONS, list_transactions, "ListTransactions", 66, 0, 2, 0)                                 \
    X(CONSUMER_GROUP_HEARTBEAT, consumer_heartbeat, "ConsumerGroupHeartbeat", 68, 0, 1, 0)                   \
    X(CONSUMER_GROUP_DESCRIBE, consumer_describe, "ConsumerGroupDescribe", 69, 0, 1, 0)                      \
    X(LIST_CONFIG_RESOURCES, list_config_resources, "ListConfigResources", 74, 0, 1, 0)                      \
    X(DESCRIBE_TOPIC_PARTITIONS, describe_topic_partitions, "DescribeTopicPartitions", 75, 0, 0, 0)          \
    X(SHARE_GROUP_HEARTBEAT, share_heartbeat, "ShareGroupHeartbeat", 76, 1, 1, 0)                            \
    X(SHARE_GROUP_DESCRIBE, share_describe, "ShareGroupDescribe", 77, 1, 1, 0)                               \
    X(SHARE_FETCH, share_fetch, "ShareFetch", 78, 1, 2, 0)                                                   \
    X(SHARE_ACKNOWLEDGE, share_acknowledge, "ShareAcknowledge", 79, 1, 2, 0)                                 \
    X(STREAMS_GROUP_DESCRIBE, streams_describe, "StreamsGroupDescribe", 89, 0, 0, 0)                         \
    X(DESCRIBE_SHARE_OFFSETS, describe_share_offsets, "DescribeShareGroupOffsets", 90, 0, 1, 0)              \
    X(ALTER_SHARE_OFFSETS, alter_share_offsets, "AlterShareGroupOffsets", 91, 0, 0, 0)                       \
    X(DELETE_SHARE_OFFSETS, delete_share_offsets, "DeleteShareGroupOffsets", 92, 0, 0, 0)

enum kafka_api_key {
#define X(ENUM, message, name, key, oldest, newest, flexible) KAFKA_API_##ENUM = key,
    KAFKA_API_TABLE(X)
#undef X
};

struct kafka_type;

struct kafka_api {
    int16_t key;
    int16_t oldest_version;
    int16_t newest_version;
    int16_t flexible_since; /* KAFKA_NEVER if no version is flexible. */
    const char *name;       /* Kafka's name for the API, such as "ListOffsets". */
    const struct kafka_type *(*request_type)(void);
    const struct kafka_type *(*response_type)(void);
};

/* Returns the API with this key, or NULL if it is not supported. */
const struct kafka_api *kafka_api_find(int16_t key);
/* These two functions enumerate the supported APIs in key order. */
size_t kafka_api_count(void);
const struct kafka_api *kafka_api_at(size_t index);

static inline bool kafka_api_has_version(const struct kafka_api *api, int16_t version)
{
    return version >= api->oldest_version && version <= api->newest_version;
}
static inline bool kafka_api_is_flexible(const struct kafka_api *api, int16_t version)
{
    return version >= api->flexible_since;
}

#endif
