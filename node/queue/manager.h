/* The queue manager owns the queue engines of one node: one for each replica of a topic, and one for each
 * transient queue that this process owns. It passes them the frames of the queue link and the changes of the
 * cluster, carries out their requests to change definitions, and exports their metrics.
 *
 * All functions run on the event loop. */
#ifndef QUEUE_MANAGER_H
#define QUEUE_MANAGER_H

#include "node/base/metrics.h"
#include "node/queue/engine.h"
#include "proto/queue/stream_record.h"

struct broker;
struct cluster;
struct disk_reserve;
struct metrics;
struct queue_manager;
struct rpc;

struct queue_manager_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct rpc *rpc;
    struct broker *broker;        /* Must not have opened a replica yet. */
    struct disk_reserve *reserve; /* May be NULL. */
    const char *data_dir;
    uint32_t node_id;
    size_t cache_bytes;     /* Memory for parsed records. */
    size_t index_bytes;     /* Memory for the indexes by subject. */
    size_t transient_bytes; /* Memory for the messages of transient queues. */
    uint64_t transaction_max_timeout_ms;
    batch_admit_fn *admit; /* For transient queues and for moves. May be NULL. */
    void *admit_data;
    republish_fn *republish;
    void *republish_data;
    /* Reports that the cluster has deleted an exclusive queue of this process, whose session has not ended.
     */
    void (*exclusive_queue_lost)(void *data, uint64_t session_id);
    /* Works like `delete_unused` of struct queue_engine_manager. */
    void (*queue_unused)(void *data, uint64_t queue_id, uint64_t cause_version);
    void *data;
};

struct queue_manager *queue_manager_create(const struct queue_manager_options *options);
/* Sets the cluster, which is created after the manager. */
void queue_manager_set_cluster(struct queue_manager *manager, struct cluster *cluster);
/* Ends the transient queues and stops using the cluster and the RPC layer. Later frames are dropped. */
void queue_manager_stop(struct queue_manager *manager);
/* All replicas must have closed. */
void queue_manager_destroy(struct queue_manager *manager);

struct queue_link *queue_manager_link(struct queue_manager *manager);
/* Returns the leader of a queue log, as far as this node knows. */
struct queue_log_leader queue_manager_leader(const struct queue_manager *manager, uint64_t log_id);
/* Returns false while a node with a routing lease may know a queue of this log but not the log, so that its
 * scans and counts would omit a message. The manager then completes the definitions, and the caller retries.
 */
bool queue_manager_takes_messages(struct queue_manager *manager, uint64_t log_id);
/* Calls queue_engine_fate on the engine of that log. */
struct message_fate queue_manager_fate(const struct queue_manager *manager, uint64_t log_id,
                                       uint64_t queue_id, const struct record *record);
/* Returns the log of a transient queue of this process, or NULL. It is valid until control returns to the
 * event loop. */
struct queue_log *queue_manager_transient_log(const struct queue_manager *manager, uint64_t log_id);
/* Reports that metadata_queues_version, or the partitions of a topic, may have changed. */
void queue_manager_definitions_changed(struct queue_manager *manager);

/* These three report that queues of this process are about to be deleted: an exclusive one, those of a
 * session, or all transient ones. A declaration then replaces the queue. */
void queue_manager_end_queue(struct queue_manager *manager, uint64_t queue_id);
void queue_manager_end_session(struct queue_manager *manager, uint64_t session_id);
void queue_manager_drain(struct queue_manager *manager);
/* Sets whether this process has submitted the queue's deletion, which `exclusive_queue_lost` then omits. */
void queue_manager_expect_deletion(struct queue_manager *manager, uint64_t queue_id, bool is_expected);
/* Reports that the deletion which `queue_unused` started at `reported_ns` has found the queue in use. */
void queue_manager_note_in_use(struct queue_manager *manager, uint64_t queue_id, uint64_t reported_ns);
/* Calls `each` with the counts of the session's exclusive queues. `session_id` must not be 0. */
void queue_manager_each_of_session(const struct queue_manager *manager, uint64_t session_id,
                                   void (*each)(void *data, uint64_t queue_id,
                                                const struct queue_stats *stats),
                                   void *data);

/* Visits some of the queues that have dropped a message within the last `window_ms`, at `max-attempts` or for
 * lack of a route. `cause` completes "messages that". */
void queue_manager_each_drop(const struct queue_manager *manager, uint64_t window_ms,
                             void (*each)(void *data, const char *vhost, const char *name, const char *cause),
                             void *data);
/* Appends to `text` a clause that names the topics and queues which use most of this node's disk. */
void queue_manager_describe_space(const struct queue_manager *manager, char *text, size_t size);
/* Returns the messages that this node's transient queues have stored. */
struct traffic queue_manager_transient_traffic(const struct queue_manager *manager);

/* Returns the size of a transient queue's files, or -1 if its log is not on this node. */
int64_t queue_manager_spilled_bytes(const struct queue_manager *manager, uint64_t log_id);

#endif
