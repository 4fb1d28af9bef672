/* The rows of the table of limits; see limit_table.h. */
#include "node/env/limit_table.h"

#define KIB UINT64_C(1024)
#define MIB (1024 * KIB)

#define SHARED_CORE "core, shared among users"
#define MEMORY      "a share of `memory-bytes`"
#define RETRY       "retry later, or use another node"
#define MORE_FILES  "retry later, or raise the hard limit of open files (ulimit -Hn) and max-connections"

/* clang-format off */
/* ID, name, unit, scope, effect, value or its source, least and greatest tiny value, remedy */
#define FIXED(id, name, unit, scope, effect, value, tiny_min, tiny_max, remedy) \
    [LIMIT_##id] = {name, unit, scope, AT_LIMIT_##effect, value, {tiny_min, tiny_max}, remedy, ""}
#define CONFIGURED(id, name, unit, scope, effect, source, tiny_min, tiny_max, remedy) \
    [LIMIT_##id] = {name, unit, scope, AT_LIMIT_##effect, 0, {tiny_min, tiny_max}, remedy, source}

static const struct limit_spec table[LIMIT_IDS] = {
    /* Storage and replication. */

    /* Cluster metadata. */
    /* Applying a command checks most of these, so a different value changes the format. */
    FIXED(METADATA_BYTES, "metadata_bytes", "bytes of metadata", "cluster", REJECTS, 36 * MIB, 0, 0,
          "delete unused topics, queues, schemas or ACLs"),
    FIXED(NODES, "nodes", "nodes", "cluster", REJECTS, 128, 0, 0, "use larger nodes"),
    FIXED(CORES, "cores", "cores", "cluster", REJECTS, 2048, 0, 0, "lower the setting cores on a node"),
    FIXED(PARTITIONS, "partitions", "partitions", "cluster", REJECTS, 100000, 0, 0,
          "delete unused topics or queues"),
    FIXED(VHOSTS, "vhosts", "virtual hosts", "cluster", REJECTS, 1000, 2, 4, "delete unused virtual hosts"),
    FIXED(QUEUES, "queues", "queues", "cluster", REJECTS, 100000, 16, 64, "delete unused queues"),
    FIXED(TOPIC_QUEUES, "topic_queues", "queues and consumers", "topic", REJECTS, 1024, 4, 16,
          "delete unused ones"),
    FIXED(EXCHANGES, "exchanges", "exchanges", "cluster", REJECTS, 50000, 4, 16, "delete unused exchanges"),
    FIXED(BINDINGS, "bindings", "bindings", "cluster", REJECTS, 200000, 16, 64, "delete unused bindings"),
    FIXED(GROUP_SETTINGS, "group_settings", "share groups with settings", "cluster", REJECTS, 50000, 1, 4,
          "delete the settings of unused groups"),
    FIXED(STORED_DEFINITION_BYTES, "stored_definition_bytes",
          "bytes of queues, exchanges, bindings and policies", "cluster", REJECTS, 16 * MIB,
          8 * KIB, 64 * KIB, "delete unused ones"),
    FIXED(VHOST_POLICIES, "vhost_policies", "policies", "virtual host", REJECTS, 1000, 1, 4,
          "delete or combine policies"),
    FIXED(SAVED_CURSORS, "saved_cursors", "saved positions of Pulsar consumers", "cluster", REJECTS, 32768,
          2, 8, "close consumers that have read nothing, or start readers at a message id"),
    FIXED(USER_SAVED_CURSORS, "user_saved_cursors", "saved positions of Pulsar consumers", "user", REJECTS,
          2048, 1, 4, "close consumers that have read nothing, or start readers at a message id"),
    FIXED(USERS, "users", "users", "cluster", REJECTS, 10000, 8, 32, "delete unused users"),
    FIXED(ACCESS_KEYS, "access_keys", "access keys", "cluster", REJECTS, 10000, 2, 8, "delete unused keys"),
    FIXED(ACLS, "acls", "ACLs", "cluster", REJECTS, 100000, 32, 128,
          "delete unused rules, or replace literal rules with prefixed ones"),
    FIXED(ACL_BYTES, "acl_bytes", "bytes of names in ACLs", "cluster", REJECTS, 8 * MIB, 1 * KIB, 8 * KIB,
          "delete unused rules, or replace literal rules with prefixed ones"),
    FIXED(PERMISSION_BYTES, "permission_bytes", "bytes of permissions", "cluster", REJECTS, 16 * MIB,
          1 * KIB, 8 * KIB, "delete unused permissions"),
    FIXED(USER_PERMISSIONS, "user_permissions", "permissions", "user", REJECTS, 1024, 1, 4,
          "delete unused permissions"),
    FIXED(QUOTAS, "quotas", "quotas", "cluster", REJECTS, 10000, 1, 8,
          "delete quotas, or use a default quota"),
    FIXED(REGISTRY_BYTES, "registry_bytes", "bytes of schemas", "cluster", REJECTS, 16 * MIB,
          4 * KIB, 64 * KIB, "delete unused versions permanently"),
    FIXED(SUBJECT_VERSIONS, "subject_versions", "versions", "subject", REJECTS, 10000, 2, 8,
          "delete unused versions permanently"),
    FIXED(TOPIC_LABEL_BYTES, "topic_label_bytes", "bytes of labels, attributes and subjects of topics",
          "cluster", REJECTS, 4 * MIB, 1 * KIB, 8 * KIB, "remove some labels"),

    /* Producers and transactions. */

    /* Duplicate detection. */

    /* Streams. */

    /* Queues. */

    /* Delivery. */
    CONFIGURED(OPEN_RANGES, "open_ranges", "ranges of open messages", "core", DEGRADES,
               "a share of `memory-bytes`", 8, 64,
               "repair the consumers whose messages wait for a retry, or raise memory-bytes"),
    FIXED(PARTITION_RANGES, "partition_ranges", "ranges of open messages", "partition", DEGRADES, 524288,
          0, 0, "repair the consumers whose messages wait for a retry, or use more partitions"),
    FIXED(BLOCKED_MESSAGES, "blocked_messages", "messages that wait for their key", "partition of a queue",
          DEGRADES, 65536, 32, 128, "consume the key that describe names, or use more keys or partitions"),
    FIXED(SKIPPED_RANGES, "skipped_ranges", "ranges taken out of order", "partition of a queue", REJECTS,
          32768, 0, 0, "consume, redrive or purge the oldest messages"),
    FIXED(PARKED_MESSAGES, "parked_messages", "messages that wait for their key's consumer",
          "partition of a queue", WAITS, 32768, 1, 32, "speed up or cancel the slowest consumer"),

    /* Consumer groups. */

    /* Backup and remote storage. */

    /* Connections and requests. */

    /* Pools that users share. */
    CONFIGURED(CONNECTIONS, "connections", "client connections", "node, shared among users", REJECTS,
               "`max-connections`", 0, 0,
               "close idle connections, use another node, or raise max-connections"),
    CONFIGURED(INPUT_BYTES, "input_bytes", "bytes of partly received frames", SHARED_CORE, WAITS, MEMORY,
               0, 0, "raise memory-bytes"),
    CONFIGURED(OUTPUT_BYTES, "output_bytes", "bytes of unsent responses", SHARED_CORE, WAITS, MEMORY, 0, 0,
               "read responses promptly, or raise memory-bytes"),
    CONFIGURED(REQUEST_BYTES, "request_bytes", "bytes of pending requests", SHARED_CORE, WAITS, MEMORY,
               64 * KIB, 1 * MIB, "retry later, or raise memory-bytes"),
    CONFIGURED(PUBLISH_BYTES, "publish_bytes", "bytes of unconfirmed publishes", SHARED_CORE, WAITS, MEMORY,
               4 * KIB, 64 * KIB, "publish more slowly, or raise memory-bytes"),
    CONFIGURED(COMMIT_BYTES, "commit_bytes", "bytes of pending commits to queues", SHARED_CORE, WAITS, MEMORY,
               4 * KIB, 64 * KIB, "retry later, or raise memory-bytes"),
    CONFIGURED(HTTP_REQUESTS, "http_requests", "HTTP requests in progress", SHARED_CORE, WAITS,
               "13/16 of the listener's connections", 2, 16, MORE_FILES),
    CONFIGURED(HTTP_WAITS, "http_waits", "long polls and event streams", SHARED_CORE, WAITS,
               "11/16 of the listener's connections", 1, 8, MORE_FILES),
    CONFIGURED(HTTP_BODY_BYTES, "http_body_bytes", "bytes of large HTTP bodies and their JSON values",
               SHARED_CORE, WAITS, MEMORY, 32 * KIB, 256 * KIB, "retry later, or raise memory-bytes"),
    CONFIGURED(HTTP_RESPONSE_BYTES, "http_response_bytes", "bytes of unread HTTP responses", SHARED_CORE,
               WAITS, "64 MiB, or 32 MiB for each of several cores", 0, 0,
               "read responses promptly, or use another node"),
    CONFIGURED(SQS_REQUESTS, "sqs_requests", "SQS requests in progress", SHARED_CORE, WAITS,
               "13/16 of the listener's connections", 2, 16, MORE_FILES),
    CONFIGURED(SQS_RECEIVES, "sqs_receives", "SQS long polls", SHARED_CORE, WAITS,
               "11/16 of the listener's connections", 1, 8, MORE_FILES),
    CONFIGURED(SQS_UNVERIFIED_BYTES, "sqs_unverified_bytes",
               "bytes of SQS bodies with an unchecked signature", SHARED_CORE, WAITS, MEMORY,
               32 * KIB, 256 * KIB, RETRY),
    FIXED(CONSUMERS, "consumers", "consumers", SHARED_CORE, REJECTS, 65536, 2, 16,
          "cancel unused consumers, or use another node"),
    CONFIGURED(CLIENT_STATE_BYTES, "client_state_bytes",
               "bytes of consumers, subscriptions, channels and open transactions", SHARED_CORE, REJECTS,
               MEMORY, 64 * KIB, 1 * MIB, "close unused ones, commit more often, or raise memory-bytes"),
    FIXED(RECEIVES, "receives", "pending receives", SHARED_CORE, WAITS, 16384, 1, 8, RETRY),
    FIXED(SETTLEMENT_BYTES, "settlement_bytes", "bytes of uncommitted settlements", SHARED_CORE, WAITS,
          16 * MIB, 256, 4 * KIB, RETRY),
    CONFIGURED(SUBSCRIPTION_BYTES, "subscription_bytes", "bytes of NATS subscriptions", SHARED_CORE, REJECTS,
               MEMORY, 4 * KIB, 64 * KIB, "unsubscribe, or use another node"),
    FIXED(JETSTREAM_REQUESTS, "jetstream_requests", "pending JetStream requests", SHARED_CORE, WAITS, 1024,
          1, 8, RETRY),
    FIXED(JETSTREAM_PULLS, "jetstream_pulls", "pending JetStream pulls", SHARED_CORE, WAITS, 16384, 1, 8,
          RETRY),
    FIXED(JETSTREAM_ACKS, "jetstream_acks", "pending replies to JetStream acknowledgements", SHARED_CORE,
          WAITS, 32768, 1, 8, RETRY),
    FIXED(SHARE_SESSIONS, "share_sessions", "sessions of share consumers", SHARED_CORE, REJECTS, 16384, 1, 8,
          "close unused consumers, or add a node"),
    FIXED(SHARE_PARTITIONS, "share_partitions", "partitions in share sessions", SHARED_CORE, REJECTS, 131072,
          4, 32, "close unused consumers, or add a node"),
    CONFIGURED(SHARE_MEMBER_BYTES, "share_member_bytes", "bytes of members of share groups", SHARED_CORE,
               REJECTS, MEMORY, 1 * KIB, 16 * KIB, "close unused consumers, or add a node"),
    /* This is below peer_request_bytes, which the node's own requests need too. */
    FIXED(RELAYED_BYTES, "relayed_bytes", "bytes of requests that another node executes", SHARED_CORE, WAITS,
          28 * MIB, 8 * KIB, 64 * KIB, RETRY),
    FIXED(PARTITION_QUERIES, "partition_queries", "pending queries and reads of streams", SHARED_CORE, WAITS,
          4096, 1, 8, RETRY),
    CONFIGURED(STREAM_BYTES, "stream_bytes", "bytes read ahead for consumers of streams", SHARED_CORE, EVICTS,
               MEMORY, 1 * KIB, 64 * KIB, "use another node"),
    FIXED(SCHEMA_BYTES, "schema_bytes", "bytes of waiting registry operations", SHARED_CORE, WAITS, 32 * MIB,
          32 * KIB, 128 * KIB, RETRY),
    CONFIGURED(DECODER_BYTES, "decoder_bytes", "bytes of messages that wait to be decoded", SHARED_CORE,
               WAITS, "64 MiB, divided among the cores down to 16 MiB", 4 * KIB, 64 * KIB, RETRY),
    CONFIGURED(WEBHOOK_REQUESTS, "webhook_requests", "requests of webhooks", SHARED_CORE, WAITS,
               "the limit of open files", 0, 0, "make the endpoints faster, or add a node"),
    FIXED(CONTROLLER_REQUESTS, "controller_requests", "changes of topics and schemas in flight", SHARED_CORE,
          WAITS, 8, 1, 2, RETRY),
    FIXED(DEFINITION_BYTES, "definition_bytes", "bytes of waiting changes of queues, exchanges and bindings",
          SHARED_CORE, WAITS, 32 * MIB, 1 * KIB, 16 * KIB, RETRY),
    FIXED(DEFINITION_JOBS, "definition_jobs", "running plans, applications and exports of definitions",
          SHARED_CORE, WAITS, 4, 1, 2, RETRY),
    FIXED(TRACES, "traces", "running traces", SHARED_CORE, WAITS, 4, 1, 2, RETRY),

    /* Protocols. */

    /* Monitoring. */
};
/* clang-format on */

const struct limit_spec *limit_spec(enum limit_id id)
{
    return &table[id];
}

const char *limit_effect_name(enum limit_effect effect)
{
    static const char *const names[] = {"rejects", "degrades", "waits", "evicts"};
    return names[effect];
}
