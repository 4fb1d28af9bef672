/* The queue runtime owns the queue engines of one node: one for each replica of a topic, and one for each
 * transient queue that this process owns. It passes them the frames of the queue link and the changes of the
 * cluster, carries out their requests to change definitions, and exports their metrics.
 *
 * All functions run on the event loop. */
#ifndef QUEUE_RUNTIME_H
#define QUEUE_RUNTIME_H

#include "node/base/metrics.h"
#include "node/queue/engine.h"
#include "proto/queue/stream_record.h"

struct broker;
struct cluster;
struct disk_reserve;
struct event_store;
struct metrics;
struct queue_runtime;
struct rpc;
struct span_exporter;

struct queue_runtime_options {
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
    uint64_t history_bytes; /* The limits of history/event_store.h. */
    uint64_t history_ms;
    struct span_exporter *exporter; /* May be NULL. It must stay open until queue_runtime_stop. */
    uint64_t transaction_max_timeout_ms;
    batch_admit_fn *admit; /* For transient queues and for moves. May be NULL. */
    void *admit_data;
    /* See struct queue_engine_runtime. It receives `admit_data`, and may be NULL. */
    bool (*hold_yields)(void *data, uint64_t log_id, uint64_t queue_id, bool delays_erasure);
    bool (*may_read_schema)(void *data, const Flotilla__Author *author,
                            int32_t id); /* Likewise, but required. */
    struct schema_compiler *compiler;
    republish_fn *republish;
    void *republish_data;
    struct forwarding_guard guard;
    /* Reports that the cluster has deleted an exclusive queue of this process, whose session has not ended.
     */
    void (*exclusive_queue_lost)(void *data, uint64_t session_id);
    /* Works like `delete_unused` of struct queue_engine_runtime. */
    void (*queue_unused)(void *data, uint64_t queue_id, uint64_t cause_version);
    /* These work like the callbacks of that struct, and may be NULL. */
    void (*declined)(void *data, uint64_t queue_id, const char *reason);
    const struct record *(*notify)(void *data, const struct subscription *s, const struct queue_meta *q,
                                   const struct record *letter, bool *has_envelope);
    void *data;
};

struct queue_runtime *queue_runtime_create(const struct queue_runtime_options *options);
/* Sets the cluster, which is created after the runtime. */
void queue_runtime_set_cluster(struct queue_runtime *runtime, struct cluster *cluster);
/* Ends the transient queues and stops using the cluster and the RPC layer. Later frames are dropped. */
void queue_runtime_stop(struct queue_runtime *runtime);
/* Writes the last events, after queue_runtime_stop. `closed` may run before this returns. */
void queue_runtime_close(struct queue_runtime *runtime, void (*closed)(void *data), void *data);
/* The runtime and all replicas must have closed. */
void queue_runtime_destroy(struct queue_runtime *runtime);

struct event_store *queue_runtime_events(struct queue_runtime *runtime);
struct queue_link *queue_runtime_link(struct queue_runtime *runtime);
/* Returns the leader of a queue log, as far as this node knows. */
struct queue_log_leader queue_runtime_leader(const struct queue_runtime *runtime, uint64_t log_id);
/* Returns false while a node with a routing lease may know a queue of this log but not the log, so that its
 * scans and counts would omit a message. The runtime then completes the definitions, and the caller retries.
 */
bool queue_runtime_takes_messages(struct queue_runtime *runtime, uint64_t log_id);
/* Calls queue_engine_fate on the engine of that log. */
struct message_fate queue_runtime_fate(const struct queue_runtime *runtime, uint64_t log_id,
                                       uint64_t queue_id, const struct record *record);
/* Returns the log of a transient queue of this process, or NULL. It is valid until control returns to the
 * event loop. */
struct queue_log *queue_runtime_transient_log(const struct queue_runtime *runtime, uint64_t log_id);
/* Reports that metadata_queues_version, or the partitions of a topic, may have changed. */
void queue_runtime_definitions_changed(struct queue_runtime *runtime);

/* These three report that queues of this process are about to be deleted: an exclusive one, those of a
 * session, or all transient ones. A declaration then replaces the queue. */
void queue_runtime_end_queue(struct queue_runtime *runtime, uint64_t queue_id);
void queue_runtime_end_session(struct queue_runtime *runtime, uint64_t session_id);
void queue_runtime_drain(struct queue_runtime *runtime);
/* Sets whether this process has submitted the queue's deletion, which `exclusive_queue_lost` then omits. */
void queue_runtime_expect_deletion(struct queue_runtime *runtime, uint64_t queue_id, bool is_expected);
/* Reports that the deletion which `queue_unused` started at `reported_ns` has found the queue in use. */
void queue_runtime_note_in_use(struct queue_runtime *runtime, uint64_t queue_id, uint64_t reported_ns);
/* Calls `each` with the counts of the session's exclusive queues. `session_id` must not be 0. */
void queue_runtime_each_of_session(const struct queue_runtime *runtime, uint64_t session_id,
                                   void (*each)(void *data, uint64_t queue_id,
                                                const struct queue_stats *stats),
                                   void *data);

/* Visits some of the queues that have dropped a message within the last `window_ms`, at `max-attempts` or for
 * lack of a route. `cause` completes "messages that". */
void queue_runtime_each_drop(const struct queue_runtime *runtime, uint64_t window_ms,
                             void (*each)(void *data, const char *vhost, const char *name, const char *cause),
                             void *data);
/* Appends to `text` a clause that names the topics and queues which use most of this node's disk, with a
 * command that deletes the data of one. */
void queue_runtime_describe_space(const struct queue_runtime *runtime, char *text, size_t size);
/* Returns the messages that this node's transient queues have stored. */
struct traffic queue_runtime_transient_traffic(const struct queue_runtime *runtime);

/* Returns the size of a transient queue's files, or -1 if its log is not on this node. */
int64_t queue_runtime_spilled_bytes(const struct queue_runtime *runtime, uint64_t log_id);

#endif
