/* Administration in libflotilla: the cluster, topics, consumer groups, and any other operation. Include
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
    /* flotilla_topic_describe fills these for a topic with remote storage. Otherwise they are -1. */
    int64_t local_start_offset;   /* Earlier records are only in the bucket. */
    int64_t remote_bytes;         /* The size of the records in the bucket. `size_bytes` is that on a disk. */
    int64_t upload_backlog_bytes; /* Records that exceed the local retention, and await their upload. */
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
struct flotilla_group_offset {
    const char *topic; /* Empty if the topic no longer exists. */
    uint32_t partition;
    int64_t offset; /* Negative in a result if a Kafka client has discarded the group's position. */
    const char *metadata;
    int64_t commit_time_ms; /* 0 if unknown. */
};
struct flotilla_offsets {
    const struct flotilla_group_offset *const *offsets; /* Sorted by topic and partition. */
    size_t count;
};

struct flotilla_topic {
    size_t struct_size;
    const char *name;
    uint32_t partitions; /* 0 selects the cluster's default, and likewise for `replicas`. */
    uint32_t replicas;
    const char *const *settings; /* Pairs: name, value, name, value, ... */
    size_t setting_count;        /* The number of pairs. */
};
#define FLOTILLA_TOPIC(...) FLOTILLA_INIT(flotilla_topic, __VA_ARGS__)

/* Creates a topic, and returns once every partition has a leader that accepts records.
 *
 * If the call retries after a lost response and finds that the topic exists, it succeeds. Likewise,
 * flotilla_topic_delete succeeds if its retry finds that the topic is gone. */
int flotilla_topic_create(struct flotilla_client *client, const struct flotilla_topic *topic, int timeout_ms,
                          char *error, size_t error_size);
int flotilla_topic_list(struct flotilla_client *client, int timeout_ms, const struct flotilla_topics **list,
                        char *error, size_t error_size);
/* A leader that does not respond delays the call by a second, and the values of its partitions are -1. */
int flotilla_topic_describe(struct flotilla_client *client, const char *topic, int timeout_ms,
                            const struct flotilla_topic_info **info, char *error, size_t error_size);
/* Changes a topic. The partition count can only grow; 0 leaves it unchanged. `replicas` must be 0. A
 * setting with a NULL value returns to its default. */
int flotilla_topic_alter(struct flotilla_client *client, const struct flotilla_topic *topic, int timeout_ms,
                         char *error, size_t error_size);
/* Also deletes the topic's queues. Fails with FLOTILLA_ERR_QUEUE_NOT_EMPTY if one of them holds messages; to
 * lose those, use flotilla_call with "deleteTopic" and `discard_messages`. */
int flotilla_topic_delete(struct flotilla_client *client, const char *topic, int timeout_ms, char *error,
                          size_t error_size);
/* Deletes a partition's records below `offset`, which may be FLOTILLA_OFFSET_END. `log_start_offset`
 * (may be NULL) receives the first offset that remains. Fails with FLOTILLA_ERR_OFFSET_OUT_OF_RANGE beyond
 * the high watermark, and with FLOTILLA_ERR_INVALID_ARGUMENT if cleanup.policy is compact alone. */
int flotilla_topic_trim(struct flotilla_client *client, const char *topic, int32_t partition, int64_t offset,
                        int timeout_ms, int64_t *log_start_offset, char *error, size_t error_size);

/* Returns the same JSON text as flotilla_call does for "getCluster", but queries each node directly. It
 * therefore also sees nodes that cannot reach each other, and those that only this client cannot reach. */
int flotilla_cluster_status(struct flotilla_client *client, int timeout_ms, const char **result, char *error,
                            size_t error_size);

struct flotilla_surviving_replica {
    uint32_t node_id;
    int64_t end_offset; /* -1 if the node cannot open the replica before the metadata log is recovered. */
    int intact;         /* Zero if the replica is corrupt, or was still being filled. */
};
/* A log that may have lost records, and whose offsets therefore jump: a partition of a topic or of a queue
 * or, if both names are empty, the metadata. */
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
    int64_t offset_jump; /* The setting unsafe-offset-jump if all survivors have the same; otherwise 0. */
};
/* Retires nodes that are lost for good, and continues each log that has lost its majority from its best
 * surviving replica. Records that only those nodes had are lost, and the log skips their offsets. If
 * `accept_data_loss` is zero, the call changes nothing and reports what it would do. It needs no controller,
 * and is safe to repeat.
 *
 * It returns FLOTILLA_ERR_UNSAFE if a node in `lost` is reachable, or if another node does not respond. */
int flotilla_cluster_recover(struct flotilla_client *client, const uint32_t *lost, size_t lost_count,
                             int accept_data_loss, int timeout_ms, const struct flotilla_recovery **out,
                             char *error, size_t error_size);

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

struct flotilla_commit {
    size_t struct_size;
    const char *topic;
    int32_t partition;
    int64_t offset;       /* The next offset to read. */
    const char *metadata; /* At most 4096 bytes, which `flotilla group describe` shows. */
};
#define FLOTILLA_COMMIT(...) FLOTILLA_INIT(flotilla_commit, __VA_ARGS__)

/* Sets a group's committed offset. Returns FLOTILLA_ERR_GROUP_NOT_EMPTY while the group has members, because
 * they commit their own offsets. */
int flotilla_group_commit(struct flotilla_client *client, const char *group,
                          const struct flotilla_commit *commit, int timeout_ms, char *error,
                          size_t error_size);
/* Returns the partition of __consumer_offsets whose leader coordinates the group. */
int32_t flotilla_group_partition(const char *group, int32_t partition_count);

#ifdef __cplusplus
}
#endif

#endif
