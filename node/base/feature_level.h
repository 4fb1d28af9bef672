/* Feature levels: the versions of everything that the nodes of a cluster must interpret in the same way
 * (metadata commands and fields, log entry types, peer frames).
 *
 * A binary supports a range of levels. The cluster has one level, which is stored in the cluster metadata
 * (metadata_feature_level) and only rises. Invariants:
 *
 * - No node writes or sends anything whose level is above the cluster's, so a cluster can run a mix of
 *   binaries, and each node can return to its previous binary until the level is raised.
 * - The cluster's level is never above the maximum of any of its nodes (cluster/upgrade.c).
 *
 * To put something new behind a level, see docs/internals/feature-levels.md. */
#ifndef BASE_FEATURE_LEVEL_H
#define BASE_FEATURE_LEVEL_H

#include <stdint.h>

/* Each feature and the level that enables it. Use: `metadata_feature_level(m) >= FEATURE_LISTENER_LISTS`.
 * The meaning of a level never changes once a binary that supports it has been released. */
enum feature_level {
    /* Level 1: all features of the binaries that predate feature levels (up to commit 0c35afb). */
    FEATURE_BASE = 1,

    /* Level 2. */
    FEATURE_NODE_LEVEL_RANGES = 2, /* Node records hold the range of levels that the node supports. */
    FEATURE_LISTENER_LISTS = 2,    /* Node records hold a list of listeners. */
    FEATURE_METADATA_TRIMMING = 2, /* The metadata log is trimmed up to its snapshot. */

    /* Level 3. */
    FEATURE_ACCESS_CONTROL = 3, /* The metadata holds users, ACLs and quotas. */
    FEATURE_TLS_LISTENERS = 3,  /* A listener record may have a security other than plaintext. */

    /* Level 4. */
    FEATURE_QUEUES = 4,         /* Queues and exchanges, state entries in partitions, FRAME_PEER_QUEUE. */
    FEATURE_AMQP_LISTENERS = 4, /* A listener record may have the protocol AMQP. */

    /* Level 5. */
    FEATURE_COMPACTION = 5,   /* Compacted topics: COMPACT commands, gaps in logs, the cleaner's reports. */
    FEATURE_TRANSACTIONS = 5, /* Markers, open transactions in snapshots, __transaction_state. */
    FEATURE_CONSUMER_PROTOCOL = 5, /* Groups have members that use Kafka's consumer protocol (KIP-848). */
    FEATURE_CLUSTER_SETTINGS = 5,  /* The metadata holds cluster-wide defaults. */
    FEATURE_FOLLOWER_READS = 5,    /* Followers serve fetches, and subscribe to their leader's commits. */

    /* Level 6. */
    FEATURE_WAL = 6,        /* Small appends become durable through the node's write-ahead log. */
    FEATURE_QUIESCENCE = 6, /* An idle Raft group sends no heartbeats. */

    /* Level 7. */
    FEATURE_MEMBERSHIP = 7, /* Nodes join and leave, and Raft groups change their members. */

    /* Level 8. */
    FEATURE_WEBHOOKS = 8, /* Queues can push their messages to a URL. */
    FEATURE_EVENTS = 8,   /* Alerts are events in the topic __events. */

    FEATURE_IDEMPOTENCY_KEYS = 8, /* Partitions keep idempotency keys, and have EXPIRE_KEYS commands. */

    /* Level 9. */
    FEATURE_SHARE_GROUPS = 9,    /* Kafka share groups, their settings and their queues. */
    FEATURE_DETACHED_LEASES = 9, /* Leases that have no holder, which any node can settle. */
    FEATURE_SQS = 9,             /* SQS listeners, access keys, and the queue settings that SQS needs. */
    FEATURE_NATS = 9,            /* NATS listeners, subjects between nodes, and streams. */
    FEATURE_JMS_SELECTORS = 9,   /* Exchanges whose bindings have selectors. */

    FEATURE_TOPIC_PUBLISHERS = 9,  /* Publishes to topics, dedup.window.ms and HEADER_DEDUP_ID. */
    FEATURE_PARTITION_QUERIES = 9, /* Any node passes a query to a partition's leader. */
    FEATURE_QUEUE_POSITIONS = 9,   /* Attached queues can seek, and queues count their deliveries. */
    FEATURE_LABELS = 9,            /* Queues and topics have labels, and queues the times of their changes. */

    /* Level 10. */
    FEATURE_SCHEMAS = 10, /* The metadata holds the schema registry, and ACLs for its subjects. */

    /* The range that this binary supports. */
    FEATURE_LEVEL_MIN = 1,
    FEATURE_LEVEL_MAX = 10,
};

/* An inclusive range of levels. */
struct feature_range {
    uint32_t min;
    uint32_t max;
};

/* Returns the feature level in a protobuf field. Level 1 binaries omit such fields, so 0 means level 1. */
static inline uint32_t feature_level_decode(uint32_t field)
{
    return field == 0 ? FEATURE_BASE : field;
}

#endif
