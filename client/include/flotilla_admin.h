/* Administration in libflotilla: the cluster, topics, consumer groups, users, ACLs and quotas. Include
 * flotilla.h, which includes this header and describes the conventions and the errors. */
#ifndef FLOTILLA_ADMIN_H
#define FLOTILLA_ADMIN_H

#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

struct flotilla_client;

/* ---- administration ----
 *
 * Each call waits up to timeout_ms, and retries after node failures and leader changes. The caller owns each
 * result and frees it with flotilla_result_free. */

/* Runs an operation of the HTTP API, such as "getGroup", over the native protocol. `arguments` is a JSON
 * object with the operation's parameters and the members of its body, or NULL for none. `result` (may be
 * NULL) receives the JSON text that HTTP would return, or "{}" if there is none. `flotilla api` lists the
 * operations.
 *
 * After a lost response, the call repeats the operation if that is safe. A repeated deletion that finds its
 * object gone succeeds. If a repetition is not safe, the call returns FLOTILLA_ERR_OUTCOME_UNKNOWN. */
int flotilla_call(struct flotilla_client *client, const char *operation, const char *arguments,
                  int timeout_ms, const char **result, char *error, size_t error_size);
/* Works like flotilla_call for an operation with `skip` and `limit`, and returns the `items` of all pages.
 * The timeout applies to each page. */
int flotilla_call_all(struct flotilla_client *client, const char *operation, const char *arguments,
                      int timeout_ms, const char **result, char *error, size_t error_size);

struct flotilla_config_entry {
    const char *name;
    const char *value;
    int is_default;
    int is_cluster_default; /* With `is_default`: a topic's value is a cluster-wide default, not built in. */
};
struct flotilla_partition_info {
    uint32_t index;
    uint32_t leader_id; /* 0 while the partition has no leader. */
    int32_t leader_epoch;
    const uint32_t *replicas; /* Node ids. */
    size_t replica_count;
    const uint32_t *in_sync;
    size_t in_sync_count;
    /* flotilla_topic_describe fills these six fields, from the leader. They are -1 if unknown. */
    int64_t log_start_offset;
    int64_t high_watermark;
    int64_t end_offset;
    int64_t size_bytes;
    /* There is at most one record per key below this offset; -1 if unknown, or if the topic is not compacted.
     */
    int64_t cleaned_offset;
    /* The first offset of the oldest open transaction, or else the high watermark; -1 if that is unknown. */
    int64_t last_stable_offset;
    /* The first `replication_factor` of `replicas` are the wanted ones. A move is removing the others. */
    size_t replication_factor;
    const uint32_t
        *adding; /* The nodes that a move is adding. flotilla_topic_list omits this and `pinned`. */
    size_t adding_count;
    int pinned; /* Nonzero if an operator chose the nodes, so that the balancer leaves them. */
};
struct flotilla_topic_info {
    const char *name;
    uint8_t id[16];
    int internal;
    const struct flotilla_partition_info *const *partitions;
    size_t partition_count;
    const struct flotilla_config_entry *const *config; /* Only flotilla_topic_describe fills this. */
    size_t config_count;
};
struct flotilla_topics {
    const struct flotilla_topic_info *const *topics; /* Sorted by name. */
    size_t count;
};
/* A port on which a node accepts clients, with the address that the node advertises for it. */
struct flotilla_listener_info {
    const char *name;
    const char *protocol; /* One of "native", "kafka" and "http". */
    const char *security; /* Always "plaintext". */
    const char *host;
    uint16_t port;
};
struct flotilla_node_info {
    uint32_t id;
    const char *host;
    uint16_t port;
    uint16_t http_port;
    uint16_t kafka_port;
    const char *rack;
    int alive;
    int draining;
    /* Number of partitions that the node leads. Only flotilla_cluster_status fills this and the later
     * fields. */
    uint32_t leads;
    uint32_t replicas;
    uint32_t preferred;
    uint64_t uptime_ms; /* 0 if unknown. */
    const char *software;
    /* Nonzero if the node responded to this client. `alive` is the view of the other nodes. */
    int answered;
    const struct flotilla_listener_info *const *listeners; /* Empty if not reported yet. */
    size_t listener_count;
    uint32_t max_feature_level; /* Highest feature level that the node supports; 0 if unknown. */
    int joining;                /* Nonzero until a new node has caught up with the metadata. */
    int leaving;                /* Nonzero while the node is being decommissioned. */
    int voter; /* Nonzero if the node votes on the metadata. The other nodes only follow it. */
};
struct flotilla_problem {
    uint32_t node_id;    /* 0 for a problem of the whole cluster. */
    const char *code;    /* A stable code such as "disk_full". See docs/reference/problems.md. */
    const char *message; /* Describes the cause. */
    const char *advice;  /* Describes the next step for the operator. */
    int warning; /* Nonzero if the problem has no effect yet and does not make the cluster unhealthy. */
};
struct flotilla_cluster_info {
    const char *cluster_id;
    uint32_t controller_id; /* 0 while there is no controller. */
    uint32_t topics;
    uint32_t partitions;
    uint32_t leaderless;
    uint32_t under_replicated;                     /* Sum over the nodes that responded. */
    const struct flotilla_node_info *const *nodes; /* Sorted by id. */
    size_t node_count;
    /* Nonzero if no responding node has loaded the metadata. The counts above are then invalid. */
    int metadata_missing;
    int healthy; /* Nonzero if there are no problems other than warnings. */
    /* Problems of nodes come first, by node id, then those of the cluster. */
    const struct flotilla_problem *const *problems;
    size_t problem_count;
    uint32_t feature_level; /* See flotilla_cluster_upgrade. */
    uint32_t moving;        /* Partitions whose replicas are being moved. */
};
struct flotilla_group_offset {
    const char *topic; /* Empty if the topic no longer exists. */
    uint32_t partition;
    int64_t offset; /* Negative in a result if a Kafka client has discarded the group's position. */
    const char *metadata;
    int64_t commit_time_ms; /* 0 if unknown. Ignored in a commit request. */
};
struct flotilla_offsets {
    const struct flotilla_group_offset *const *offsets; /* Sorted by topic and partition. */
    size_t count;
};

/* Creates a topic, and returns once every partition has a leader that accepts records. `config` holds
 * `config_count` pairs: name, value, name, value, ... A `partitions` or `replicas` of 0 selects the cluster's
 * default.
 *
 * If the call retries after a lost response and finds that the topic exists, it succeeds. Likewise,
 * flotilla_topic_delete succeeds if its retry finds that the topic is gone. */
int flotilla_topic_create(struct flotilla_client *client, const char *topic, uint32_t partitions,
                          uint32_t replicas, const char *const *config, size_t config_count, int timeout_ms,
                          char *error, size_t error_size);
int flotilla_topic_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_topics **list,
                        char *error, size_t error_size);
/* Works like flotilla_topic_list, and adds the offsets that flotilla_group_lags needs. */
int flotilla_topic_measure(struct flotilla_client *client, int timeout_ms,
                           const struct flotilla_topics **list, char *error, size_t error_size);
/* A leader that does not respond delays the call by a second, and the values of its partitions are -1. */
int flotilla_topic_describe(struct flotilla_client *client, const char *topic, int timeout_ms,
                            const struct flotilla_topic_info **info, char *error, size_t error_size);
/* Changes a topic. The partition count can only grow; 0 leaves it unchanged. `config` holds name and value
 * pairs. `reset` names the settings that return to their defaults. */
int flotilla_topic_alter(struct flotilla_client *client, const char *topic, uint32_t partitions,
                         const char *const *config, size_t config_count, const char *const *reset,
                         size_t reset_count, int timeout_ms, char *error, size_t error_size);
int flotilla_topic_delete(struct flotilla_client *client, const char *topic, int timeout_ms, char *error,
                          size_t error_size);
/* Deletes a partition's records below `offset`, which may be FLOTILLA_OFFSET_END. `log_start_offset`
 * (may be NULL) receives the first offset that remains. Fails with FLOTILLA_ERR_OFFSET_OUT_OF_RANGE beyond
 * the high watermark, and with FLOTILLA_ERR_INVALID_ARGUMENT if cleanup.policy is compact alone. */
int flotilla_topic_trim(struct flotilla_client *client, const char *topic, int32_t partition, int64_t offset,
                        int timeout_ms, int64_t *log_start_offset, char *error, size_t error_size);

int flotilla_cluster_status(struct flotilla_client *client, int timeout_ms,
                            const struct flotilla_cluster_info **info, char *error, size_t error_size);

struct flotilla_surviving_replica {
    uint32_t node_id;
    int64_t end_offset; /* -1 if the node cannot open the replica before the metadata log is recovered. */
    int intact;         /* Zero if the replica is corrupt, or was still being filled. */
};
/* A log that has lost its majority: a partition of a topic or of a queue or, if both names are empty, the
 * metadata. */
struct flotilla_recovered_log {
    const char *topic;
    const char *vhost;
    const char *queue;
    uint32_t partition;
    const struct flotilla_surviving_replica *const *survivors; /* None if it restarts without records. */
    size_t survivor_count;
    uint32_t chosen; /* The node that continues the log; 0 if that is not known yet. */
};
struct flotilla_recovery {
    const struct flotilla_recovered_log *const *logs;
    size_t count;
};
/* Retires nodes that are lost for good, and continues each log that has lost its majority from its best
 * surviving replica. Records that only those nodes had are lost, and their offsets are reused. If
 * `accept_data_loss` is zero, the call changes nothing and reports what it would do. It needs no controller,
 * and is safe to repeat.
 *
 * It returns FLOTILLA_ERR_UNSAFE if a node in `lost` is reachable, or if another node does not respond. */
int flotilla_cluster_recover(struct flotilla_client *client, const uint32_t *lost, size_t lost_count,
                             int accept_data_loss, int timeout_ms, const struct flotilla_recovery **out,
                             char *error, size_t error_size);
/* Changes a node's log level or injects a network partition. The node accepts this call only over loopback.
 * If `log_level` or `blocked` is NULL, that setting is unchanged. The node drops all traffic from and to the
 * nodes in `blocked`; this requires allow-fault-injection. */
int flotilla_node_control(struct flotilla_client *client, uint32_t node_id, const char *log_level,
                          const uint32_t *blocked, size_t blocked_count, int timeout_ms, char *error,
                          size_t error_size);

/* flotilla_offset_list finds the offset of the first record at or after timestamp_ms, or -1 if there is none.
 * It also accepts these special timestamps. */
enum { FLOTILLA_OFFSET_END = -1, FLOTILLA_OFFSET_BEGINNING = -2, FLOTILLA_OFFSET_MAX_TIMESTAMP = -3 };
int flotilla_offset_list(struct flotilla_client *client, const char *topic, int32_t partition,
                         int64_t timestamp_ms, int timeout_ms, int64_t *offset, char *error,
                         size_t error_size);
/* Fetches a group's committed offsets for one topic, or for all topics if `topic` is NULL. */
int flotilla_group_offsets(struct flotilla_client *client, const char *group, const char *topic,
                           int timeout_ms, const struct flotilla_offsets **offsets, char *error,
                           size_t error_size);
/* Sets a group's committed offset. Returns FLOTILLA_ERR_GROUP_NOT_EMPTY while the group has members, because
 * they commit their own offsets. */
int flotilla_group_commit(struct flotilla_client *client, const char *group, const char *topic,
                          int32_t partition, int64_t offset, int timeout_ms, char *error, size_t error_size);
/* Sets several committed offsets atomically. Like flotilla_group_commit, it fails while the group has
 * members. */
int flotilla_group_commit_all(struct flotilla_client *client, const char *group,
                              const struct flotilla_group_offset *const *offsets, size_t count,
                              int timeout_ms, char *error, size_t error_size);

struct flotilla_group_info {
    const char *group;
    /* "empty", "reconciling" or "stable". Classic Kafka groups may also be "preparing-rebalance" or
     * "completing-rebalance". */
    const char *state;
    const char *protocol; /* "flotilla", "classic", or "" if the group only has committed offsets. */
    const char *assignor;
    int64_t epoch;
    uint32_t members;
};
struct flotilla_groups {
    const struct flotilla_group_info *const *groups; /* Sorted by name. */
    size_t count;
};
struct flotilla_group_member {
    const char *member_id;
    const char *instance_id; /* Empty for a dynamic member. */
    const char *client_id;
    const char *host;
    const char *rack;
    int64_t epoch;
    const char *const *topics;
    size_t topic_count;
    const char *pattern;
    const struct flotilla_partition *const *assigned; /* Partitions that the member may read now. */
    size_t assigned_count;
    /* Partitions that the member will own after the rebalance. */
    const struct flotilla_partition *const *target;
    size_t target_count;
    uint64_t heartbeat_age_ms;
};
struct flotilla_group_description {
    const struct flotilla_group_info *info;
    const struct flotilla_group_member *const *members;
    size_t member_count;
    const struct flotilla_group_offset *const *offsets; /* Sorted by topic and partition. */
    size_t offset_count;
};
/* Returns the partition of __consumer_offsets whose leader coordinates the group. */
int32_t flotilla_group_partition(const char *group, int32_t partition_count);
/* Lists the groups of all coordinators. If a coordinator is unavailable, the call waits for it and fails
 * instead of returning an incomplete list. */
int flotilla_group_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_groups **groups,
                        char *error, size_t error_size);
/* Stores the lag of each of `groups` in `lags`, which has groups->count entries. The lag is the number of
 * offsets after the committed ones, in all partitions that the group has committed or owns. `topics` is a
 * result of flotilla_topic_measure. A lag is -1 if the coordinator did not respond, or if a partition's end
 * is unknown. */
int flotilla_group_lags(struct flotilla_client *client, const struct flotilla_groups *groups,
                        const struct flotilla_topics *topics, int timeout_ms, int64_t *lags, char *error,
                        size_t error_size);
int flotilla_group_describe(struct flotilla_client *client, const char *group, int timeout_ms,
                            const struct flotilla_group_description **description, char *error,
                            size_t error_size);
/* Removes a static member, so that its partitions are reassigned without waiting for its session timeout. If
 * the member is running, it gets FLOTILLA_ERR_FENCED_MEMBER. Returns FLOTILLA_ERR_UNKNOWN_MEMBER if no member
 * has that instance id. */
int flotilla_group_remove(struct flotilla_client *client, const char *group, const char *instance_id,
                          int timeout_ms, char *error, size_t error_size);
/* Deletes an empty group and its offsets. If `topic` is not NULL, deletes only the group's offsets for that
 * topic. */
int flotilla_group_delete(struct flotilla_client *client, const char *group, const char *topic,
                          int timeout_ms, char *error, size_t error_size);

/* ---- users, ACLs and quotas ----
 *
 * These are administration calls too. They return FLOTILLA_ERR_CLUSTER_DENIED without the necessary right.
 * The calls for users and ACLs return FLOTILLA_ERR_SECURITY_DISABLED if the node's access-control is off.
 *
 * A successful change is durable, and in effect on every live node: the call waits up to two more seconds for
 * each node to apply it. If a node does not confirm this, the call still returns 0, and `error` names the
 * node. Otherwise `error` is empty after success. */

/* The SCRAM mechanisms of a user, as a bit mask. */
enum { FLOTILLA_SCRAM_SHA_256 = 1, FLOTILLA_SCRAM_SHA_512 = 2, FLOTILLA_SCRAM_BOTH = 3 };

struct flotilla_access_key_info {
    const char *id;
    int64_t created_ms; /* Since the epoch. */
};
struct flotilla_access_key {
    const char *id;
    const char *secret;
};
struct flotilla_user_info {
    const char *name;
    int super_user;
    uint32_t sha256_iterations; /* 0 if the user cannot log in with this mechanism. */
    uint32_t sha512_iterations;
    const struct flotilla_access_key_info *const *access_keys; /* From oldest to newest. */
    size_t access_key_count;
};
struct flotilla_users {
    const struct flotilla_user_info *const *users; /* Sorted by name. */
    size_t count;
};
struct flotilla_session_info {
    const char *user; /* "ANONYMOUS" without a login. */
    int authenticated;
    int super_user;
    const char *host; /* This client's IP address as the node sees it. */
    const char *listener;
};

/* Creates a user, or returns FLOTILLA_ERR_EXISTS. The password has 1 to 1024 bytes. The library salts it, so
 * no node receives it. `iterations` is 4096 to 16384, or 0 for 4096. If a retry after a lost response finds
 * that the user exists, its password is uncertain, and the call returns FLOTILLA_ERR_OUTCOME_UNKNOWN. */
int flotilla_user_create(struct flotilla_client *client, const char *name, const char *password,
                         unsigned mechanisms, uint32_t iterations, int timeout_ms, char *error,
                         size_t error_size);
/* Replaces a user's password, or returns FLOTILLA_ERR_NOT_FOUND. A mechanism that is not in `mechanisms` is
 * removed, because it would still accept the old password. */
int flotilla_user_set_password(struct flotilla_client *client, const char *name, const char *password,
                               unsigned mechanisms, uint32_t iterations, int timeout_ms, char *error,
                               size_t error_size);
/* Deletes a user, or returns FLOTILLA_ERR_NOT_FOUND. The user's ACLs and quotas remain. */
int flotilla_user_delete(struct flotilla_client *client, const char *name, int timeout_ms, char *error,
                         size_t error_size);
/* Lists the users that have a password. If `name` is not NULL, lists only that user, or returns
 * FLOTILLA_ERR_NOT_FOUND. */
int flotilla_user_list(struct flotilla_client *client, const char *name, int timeout_ms,
                       const struct flotilla_users **users, char *error, size_t error_size);
/* Creates an access key, with which SQS clients act as `user`. No later call returns the secret. Returns
 * FLOTILLA_ERR_NOT_FOUND for an unknown user, and FLOTILLA_ERR_TOO_LARGE if the user has four keys. */
int flotilla_access_key_create(struct flotilla_client *client, const char *user, int timeout_ms,
                               const struct flotilla_access_key **key, char *error, size_t error_size);
/* Deletes one of the user's access keys, or returns FLOTILLA_ERR_NOT_FOUND. */
int flotilla_access_key_delete(struct flotilla_client *client, const char *user, const char *id,
                               int timeout_ms, char *error, size_t error_size);
/* Reports how a node identifies this client. Requires no right, and also works without access control. */
int flotilla_session_describe(struct flotilla_client *client, int timeout_ms,
                              const struct flotilla_session_info **session, char *error, size_t error_size);

/* ACLs follow Kafka's model. The values that end in _ANY or _MATCH are valid only in filters. */
enum flotilla_acl_resource {
    FLOTILLA_ACL_RESOURCE_ANY = 1,
    FLOTILLA_ACL_TOPIC,
    FLOTILLA_ACL_GROUP,
    FLOTILLA_ACL_CLUSTER, /* Its name is FLOTILLA_ACL_CLUSTER_NAME. */
    FLOTILLA_ACL_TRANSACTIONAL_ID,
    /* The name of a queue or an exchange outside the default virtual host is "@VHOST/NAME"
     * (docs/reference/permissions.md). */
    FLOTILLA_ACL_QUEUE = 64,
    FLOTILLA_ACL_EXCHANGE,
    FLOTILLA_ACL_SUBJECT, /* A NATS subject. */
    FLOTILLA_ACL_SCHEMA   /* A subject of the schema registry. */
};
#define FLOTILLA_ACL_CLUSTER_NAME "kafka-cluster"
enum flotilla_acl_pattern {
    FLOTILLA_ACL_PATTERN_ANY = 1,
    FLOTILLA_ACL_PATTERN_MATCH, /* Selects every rule that applies to the named resource. */
    FLOTILLA_ACL_LITERAL,
    FLOTILLA_ACL_PREFIXED
};
enum flotilla_acl_operation {
    FLOTILLA_ACL_OPERATION_ANY = 1,
    FLOTILLA_ACL_ALL,
    FLOTILLA_ACL_READ,
    FLOTILLA_ACL_WRITE,
    FLOTILLA_ACL_CREATE,
    FLOTILLA_ACL_DELETE,
    FLOTILLA_ACL_ALTER,
    FLOTILLA_ACL_DESCRIBE,
    FLOTILLA_ACL_CLUSTER_ACTION,
    FLOTILLA_ACL_DESCRIBE_CONFIGS,
    FLOTILLA_ACL_ALTER_CONFIGS,
    FLOTILLA_ACL_IDEMPOTENT_WRITE
};
enum flotilla_acl_permission { FLOTILLA_ACL_PERMISSION_ANY = 1, FLOTILLA_ACL_DENY, FLOTILLA_ACL_ALLOW };

/* A rule, or a filter that selects rules. In a filter, a NULL string matches every value. An empty string is
 * always invalid. */
struct flotilla_acl {
    enum flotilla_acl_resource resource;
    enum flotilla_acl_pattern pattern;
    const char *name;      /* A name, a prefix, or the literal "*" for all names. */
    const char *principal; /* "User:NAME", or "User:*" for all users. */
    const char *host;      /* The client's IP address, or "*". */
    enum flotilla_acl_operation operation;
    enum flotilla_acl_permission permission;
};
struct flotilla_acls {
    const struct flotilla_acl *const *rules;
    size_t count;
    size_t omitted; /* Number of further rules that flotilla_acl_delete has deleted; otherwise 0. */
};
struct flotilla_acl_explanation {
    int allowed;
    int denied_by_rule; /* Nonzero if a deny rule matches, in which case no allow rule can help. */
    const char *reason; /* Names the deciding rule, or the one that is missing. */
    const char *user;   /* The user and the address that were checked. */
    const char *host;
};

/* Creates up to 1000 rules, either all or none. A rule that exists already is not an error. */
int flotilla_acl_create(struct flotilla_client *client, const struct flotilla_acl *const *rules, size_t count,
                        int timeout_ms, char *error, size_t error_size);
/* Deletes the rules that `filter` selects, which may be none. `deleted` (may be NULL) receives up to 1000 of
 * them. It lacks the rules that an attempt whose response was lost has deleted. */
int flotilla_acl_delete(struct flotilla_client *client, const struct flotilla_acl *filter, int timeout_ms,
                        const struct flotilla_acls **deleted, char *error, size_t error_size);
/* Lists the rules that `filter` selects, or all rules if it is NULL. */
int flotilla_acl_list(struct flotilla_client *client, const struct flotilla_acl *filter, int timeout_ms,
                      const struct flotilla_acls **rules, char *error, size_t error_size);
/* Reports whether `user`, connecting from the IP address `host`, may perform an operation, and why. NULL
 * selects this client's user or address. Every user may ask about its own rights. */
int flotilla_acl_explain(struct flotilla_client *client, const char *user, const char *host,
                         enum flotilla_acl_operation operation, enum flotilla_acl_resource resource,
                         const char *name, int timeout_ms,
                         const struct flotilla_acl_explanation **explanation, char *error, size_t error_size);

enum flotilla_quota_scope {
    FLOTILLA_QUOTA_UNUSED,  /* The quota does not depend on this part of a client's identity. */
    FLOTILLA_QUOTA_DEFAULT, /* Applies separately to each user or client id without a more specific quota. */
    FLOTILLA_QUOTA_NAMED
};
enum { FLOTILLA_QUOTA_KEEP = -1 };

/* Limits the clients with a user, a client id, or both. A name is NULL unless its scope is
 * FLOTILLA_QUOTA_NAMED. */
struct flotilla_quota {
    enum flotilla_quota_scope user_scope;
    const char *user;
    enum flotilla_quota_scope client_id_scope;
    const char *client_id;
    int64_t produce_bytes_per_s; /* The limit on each node, or 0 for none. */
    int64_t fetch_bytes_per_s;
};
struct flotilla_quotas {
    const struct flotilla_quota *const *quotas;
    size_t count;
};

/* Sets a quota's limits. FLOTILLA_QUOTA_KEEP leaves a limit unchanged, and 0 removes it. A quota without
 * limits is deleted. The change also applies to open connections. */
int flotilla_quota_set(struct flotilla_client *client, const struct flotilla_quota *quota, int timeout_ms,
                       char *error, size_t error_size);
int flotilla_quota_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_quotas **quotas,
                        char *error, size_t error_size);

#ifdef __cplusplus
}
#endif

#endif
