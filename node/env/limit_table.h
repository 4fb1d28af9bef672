/* The table of all limits on tables and pools (decision 28). docs/reference/limits.md, the metrics, the
 * alert limit_near and the simulator's tiny values follow from it. limit_usage.h has the functions that
 * enforce a limit. The largest size of one field or request is not a row, because nothing accumulates there.
 *
 * To add a limit, add its id here and its row in limit_table.c. Include this file from .c files if you can,
 * so that a new row recompiles little. */
#ifndef ENV_LIMIT_TABLE_H
#define ENV_LIMIT_TABLE_H

#include <stdbool.h>
#include <stdint.h>

enum limit_id {
    /* Storage and replication. */
    LIMIT_REPLICAS,
    LIMIT_READ_CURSORS,
    LIMIT_LOG_PATCHES,
    LIMIT_SNAPSHOT_FETCH_BYTES,

    /* Cluster metadata. */
    LIMIT_METADATA_BYTES, /* The first that cluster_metrics.c watches. */
    LIMIT_NODES,
    LIMIT_CORES,
    LIMIT_PARTITIONS,
    LIMIT_VHOSTS,
    LIMIT_QUEUES,
    LIMIT_TOPIC_QUEUES,
    LIMIT_EXCHANGES,
    LIMIT_BINDINGS,
    LIMIT_GROUP_SETTINGS,
    LIMIT_STORED_DEFINITION_BYTES,
    LIMIT_VHOST_POLICIES,
    LIMIT_ROUTING_COST,
    LIMIT_SAVED_CURSORS,
    LIMIT_USER_SAVED_CURSORS,
    LIMIT_USERS,
    LIMIT_ACCESS_KEYS,
    LIMIT_ACLS,
    LIMIT_ACL_BYTES,
    LIMIT_PERMISSION_BYTES,
    LIMIT_USER_PERMISSIONS,
    LIMIT_USER_ROLES,
    LIMIT_QUOTAS,
    LIMIT_REGISTRY_BYTES,
    LIMIT_SUBJECT_VERSIONS,
    LIMIT_LOSSES,
    LIMIT_LOSS_BYTES,
    LIMIT_TOPIC_LABEL_BYTES, /* The last of those. */

    /* Producers and transactions. */
    LIMIT_TRANSACTIONAL_IDS, /* The first that transaction/runtime.c watches. */
    LIMIT_TRANSACTIONAL_ID_BYTES,
    LIMIT_OPEN_TRANSACTIONS,
    LIMIT_TRANSACTION_PARTITION_BYTES,
    LIMIT_TRANSACTION_TABLE_BYTES, /* The last of those. */
    LIMIT_TRANSACTION_PARTITIONS,
    LIMIT_VERIFICATIONS,
    LIMIT_VERIFICATION_WAITERS,
    LIMIT_QUEUE_COMMITS,
    LIMIT_QUEUE_TRANSACTION_BYTES,
    LIMIT_PRODUCERS,
    LIMIT_PARTITION_PRODUCERS,

    /* Duplicate detection. */
    LIMIT_IDS_IN_MEMORY,

    /* Streams. */
    LIMIT_REMOVED_RUNS,

    /* Queues. */
    LIMIT_WAITING_DEAD_LETTERS,
    LIMIT_WAITING_RUNS,
    LIMIT_MOVE_LEGS,
    LIMIT_MESSAGE_COPIES,

    /* Delivery. */
    LIMIT_OPEN_RANGES,
    LIMIT_PARTITION_RANGES,
    LIMIT_BLOCKED_MESSAGES,
    LIMIT_SKIPPED_RANGES,
    LIMIT_UNACKNOWLEDGED_MESSAGES,
    LIMIT_PARKED_MESSAGES,
    LIMIT_QUEUE_WORKING_SET,

    /* Consumer groups. */
    LIMIT_GROUPS, /* The first that coordinator/space.c watches. */
    LIMIT_GROUP_MEMBERS,
    LIMIT_OFFSET_BYTES,
    LIMIT_MEMBER_BYTES,
    LIMIT_CLASSIC_GROUP_BYTES,
    LIMIT_CLASSIC_TABLE_BYTES,
    LIMIT_CLASSIC_MEMBER_BYTES,
    LIMIT_PENDING_OFFSET_BYTES, /* The last of those. */
    LIMIT_SHARE_GROUPS,
    LIMIT_SHARE_GROUP_MEMBERS,

    /* Backup and remote storage. */

    /* Connections and requests. */
    LIMIT_PRELOGIN_CONNECTIONS,
    LIMIT_OAUTH_GRANTS,
    LIMIT_LOGOUTS,
    LIMIT_USER_LOGOUTS,
    LIMIT_PEER_HANDSHAKES,
    LIMIT_PEER_QUEUE_BYTES,
    LIMIT_PEER_REQUESTS,
    LIMIT_PEER_REQUEST_BYTES,
    LIMIT_REPLY_BYTES,
    LIMIT_PRODUCE_BYTES,
    LIMIT_PROPOSAL_BYTES,
    LIMIT_PUBLISHER_BYTES,
    LIMIT_QUERY_EXECUTIONS,
    LIMIT_REMOTE_LOADS,
    LIMIT_ARCHIVE_LISTINGS,
    LIMIT_TRACE_SEARCHES,
    LIMIT_PLACEMENTS,
    LIMIT_BALANCE_REPORTS,
    LIMIT_JOINS,
    LIMIT_QUEUE_CONSUMERS,
    LIMIT_QUEUE_RECEIVES,
    LIMIT_QUEUE_REQUESTS,
    LIMIT_CONSUMER_SETTLEMENTS,
    LIMIT_DELIVERY_BYTES,
    LIMIT_UNSETTLED_BYTES,
    LIMIT_TRANSIT_BYTES,
    LIMIT_QUERY_BYTES,
    LIMIT_TRANSIENT_BYTES,
    LIMIT_REPUBLISH_BYTES,

    /* Pools that users share. */
    LIMIT_CONNECTIONS,
    LIMIT_USER_BYTES,
    LIMIT_USER_ENTRY_BYTES,
    LIMIT_INPUT_BYTES,
    LIMIT_OUTPUT_BYTES,
    LIMIT_REQUEST_BYTES,
    LIMIT_PUBLISH_BYTES,
    LIMIT_COMMIT_BYTES,
    LIMIT_HTTP_REQUESTS,
    LIMIT_HTTP_WAITS,
    LIMIT_HTTP_BODY_BYTES,
    LIMIT_HTTP_RESPONSE_BYTES,
    LIMIT_SQS_REQUESTS,
    LIMIT_SQS_RECEIVES,
    LIMIT_SQS_UNVERIFIED_BYTES,
    LIMIT_CONSUMERS,
    LIMIT_CLIENT_STATE_BYTES,
    LIMIT_RECEIVES,
    LIMIT_SETTLEMENT_BYTES,
    LIMIT_SUBSCRIPTION_BYTES,
    LIMIT_JETSTREAM_REQUESTS,
    LIMIT_JETSTREAM_PULLS,
    LIMIT_JETSTREAM_ACKS,
    LIMIT_SHARE_SESSIONS,
    LIMIT_SHARE_PARTITIONS,
    LIMIT_SHARE_MEMBER_BYTES,
    LIMIT_RELAYED_BYTES,
    LIMIT_PARTITION_QUERIES,
    LIMIT_STREAM_BYTES,
    LIMIT_SCHEMA_BYTES,
    LIMIT_DECODER_BYTES,
    LIMIT_WEBHOOK_REQUESTS,
    LIMIT_CONTROLLER_REQUESTS,
    LIMIT_DEFINITION_BYTES,
    LIMIT_DEFINITION_JOBS,
    LIMIT_PLAN_BYTES,
    LIMIT_API_READ_BYTES,
    LIMIT_TRACES,

    /* Protocols. */
    LIMIT_NATIVE_SENDERS,
    LIMIT_NATIVE_RECEIVERS,
    LIMIT_NATIVE_SUBSCRIPTIONS,
    LIMIT_FETCH_SESSIONS,
    LIMIT_FETCH_SESSION_BYTES,
    LIMIT_CONNECTION_SHARE_SESSIONS,
    LIMIT_SESSION_SHARE_PARTITIONS,
    LIMIT_AMQP_CONSUMERS,
    LIMIT_AMQP_UNACKED,
    LIMIT_AMQP_BUFFERED_BYTES,
    LIMIT_AMQP1_LINKS,
    LIMIT_AMQP1_DELIVERIES,
    LIMIT_AMQP1_TRANSACTIONS,
    LIMIT_DESTINATION_REQUESTS,
    LIMIT_TEMPORARY_TOPICS,
    LIMIT_STOMP_SUBSCRIPTIONS,
    LIMIT_STOMP_UNACKED,
    LIMIT_STOMP_TRANSACTIONS,
    LIMIT_STOMP_TEMPORARIES,
    LIMIT_NATS_SUBSCRIPTIONS,
    LIMIT_SUBJECT_SUBSCRIPTIONS,
    LIMIT_SUBJECT_OVERLAPS,
    LIMIT_INBOX_BYTES,
    LIMIT_USER_INBOX_BYTES,
    LIMIT_CONNECTION_JETSTREAM_REQUESTS,
    LIMIT_CONNECTION_JETSTREAM_PULLS,
    LIMIT_PULSAR_PRODUCERS,

    /* Monitoring. */
    LIMIT_OBJECT_ALERTS,
    LIMIT_REPORTED_CONDITIONS,
    LIMIT_LAG_SERIES,
    LIMIT_FETCH_ORIGINS,
    LIMIT_HISTORY_SERIES,
    LIMIT_HISTORY_REPORT_BYTES,

    /* The audit log. */
    LIMIT_AUDIT_RATE_BYTES,
    LIMIT_AUDIT_DAILY_BYTES,
    LIMIT_AUDIT_BUFFER_BYTES,
    LIMIT_AUDIT_SOURCES,

    LIMIT_IDS
};

/* What happens at the limit. */
enum limit_effect {
    AT_LIMIT_REJECTS,  /* Requests fail until something is removed. Raises the alert. */
    AT_LIMIT_DEGRADES, /* No request fails, but work stops or is omitted until then. Raises the alert. */
    AT_LIMIT_WAITS,    /* Requests wait or get a retriable error. This passes by itself. */
    AT_LIMIT_EVICTS,   /* An entry is dropped, which costs only time or detail. */
};

/* What keeps one user from taking all of it. tests/style/test_limits.py checks each claim. */
enum limit_sharing {
    SHARING_USER,    /* Each user has a share of security/fair_pool.h. */
    SHARING_CREATOR, /* The stored creator of the entries has a share, as in session/creators.h. */
    SHARING_PRIVATE, /* Each connection or user has its own. */
    SHARING_OBJECT,  /* Each queue, topic or group has its own, which only its clients fill. */
    SHARING_EXEMPT,  /* It needs no share, for a reason that the test lists. */
};

struct limit_spec {
    const char *name;  /* The id in lower case. */
    const char *unit;  /* A plural that follows the value: "queues", "bytes of pending publishes". */
    const char *scope; /* The limit applies per "cluster", "node", "core", "partition" and so on. */
    enum limit_effect effect;
    enum limit_sharing sharing;
    uint64_t value; /* 0 if limit_configure supplies it. */
    /* The range from which the simulator draws. {0, 0} if the simulator must keep the value. */
    struct {
        uint64_t min, max;
    } tiny;
    const char *remedy; /* An imperative in lower case, without a period. */
    const char *source; /* The setting or share that gives the value, if that is 0. */
};

const struct limit_spec *limit_spec(enum limit_id id);
/* Returns the effect in lower case, such as "rejects". */
const char *limit_effect_name(enum limit_effect effect);

#endif
