/* The queue host owns the queue engines of one node: one for each replica of a topic, and one for each
 * transient queue that this process owns. It passes them the frames of the queue link and the changes of the
 * cluster, carries out their requests to change definitions, and exports their metrics.
 *
 * All functions run on the event loop. */
#ifndef QUEUE_HOST_H
#define QUEUE_HOST_H

#include "node/base/metrics.h"
#include "node/queue/engine.h"

struct broker;
struct cluster;
struct metrics;
struct queue_host;
struct rpc;

struct queue_host_options {
    struct env *env;
    struct logger *logger;
    struct metrics *metrics;
    struct rpc *rpc;
    struct broker *broker; /* Must not have opened a replica yet. */
    uint32_t node_id;
    size_t cache_bytes;     /* Memory for parsed records. */
    size_t transient_bytes; /* Memory for the messages of transient queues. */
};

struct queue_host *queue_host_create(const struct queue_host_options *options);
/* Sets the cluster, which is created after the host. */
void queue_host_set_cluster(struct queue_host *host, struct cluster *cluster);
/* Ends the transient queues and stops using the cluster and the RPC layer. Later frames are dropped. */
void queue_host_stop(struct queue_host *host);
/* All replicas must have closed. */
void queue_host_destroy(struct queue_host *host);

struct queue_link *queue_host_link(struct queue_host *host);
/* Returns the leader of a queue log, as far as this node knows. */
struct queue_log_leader queue_host_leader(const struct queue_host *host, uint64_t log_id);
/* Calls queue_engine_fate on the engine of that log. */
struct message_fate queue_host_fate(const struct queue_host *host, uint64_t log_id, uint64_t queue_id,
                                    const struct record *record);
/* Returns the log of a transient queue of this process, or NULL. It is valid until control returns to the
 * event loop. */
const struct queue_log *queue_host_transient_log(const struct queue_host *host, uint64_t log_id);
/* Reports that metadata_queues_version, or the partitions of a topic, may have changed. */
void queue_host_definitions_changed(struct queue_host *host);

/* Visits the queue partitions in this node's metrics that have ready messages, or in which messages have
 * become dead letters within the last `window_ms`. The messages in a dead-letter queue do not count as
 * ready. */
void queue_host_each_backlog(const struct queue_host *host, uint64_t window_ms,
                             void (*each)(void *data, const struct queue_meta *q, uint64_t ready,
                                          bool has_dead_letters),
                             void *data);
/* Returns the messages that this node's transient queues have stored. */
struct traffic queue_host_transient_traffic(const struct queue_host *host);

#endif
