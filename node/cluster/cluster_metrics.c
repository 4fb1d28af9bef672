/* Exports the cluster's metrics to /metrics. Gauges are computed at scrape time. */
#include "node/cluster/cluster_metrics.h"
#include "node/base/assert.h"
#include "node/cluster/clock/cluster_time.h"
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/metadata/metadata_limits.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/shares/usage.h"
#include "node/cluster/peers/slow_disk.h"
#include "node/cluster/readiness.h"
#include "node/cluster/recovery/recovery.h"
#include "node/cluster/replicas/reconciler.h"
#include "node/cluster/upgrade/feature_levels.h"
#include "node/env/limit_usage.h"
#include <stdlib.h>

struct gauge_entry {
    const char *name;
    const char *help;
    double (*read)(void *data);
};

static double read_is_controller(void *data)
{
    const struct cluster *c = data;
    return cluster_metadata_log(c)->is_ready ? 1 : 0;
}

static double read_controller(void *data)
{
    return cluster_controller(data);
}

static double read_version(void *data)
{
    const struct cluster *c = data;
    return (double)metadata_version(cluster_metadata(c));
}

static double read_metadata_bytes(void *data)
{
    const struct cluster *c = data;
    return (double)(cluster_metadata_log(c)->space.measured_bytes +
                    cluster_metadata_log(c)->space.applied_bytes);
}

static double read_feature_level(void *data)
{
    const struct cluster *c = data;
    return metadata_feature_level(cluster_metadata(c));
}

static double read_feature_level_available(void *data)
{
    return cluster_available_feature_level(data);
}

static double read_feature_level_supported(void *data)
{
    const struct cluster *c = data;
    return cluster_self_node(c)->max_feature_level;
}

static double read_nodes(void *data)
{
    const struct cluster *c = data;
    return (double)metadata_host_count(cluster_metadata(c));
}

struct alive_count {
    const struct cluster *cluster;
    unsigned alive;
};

static void count_alive(void *data, const Flotilla__NodeRecord *node)
{
    struct alive_count *count = data;
    count->alive += cluster_host_alive(count->cluster, node->id) ? 1 : 0;
}

static double read_nodes_alive(void *data)
{
    const struct cluster *c = data;
    struct alive_count count = {.cluster = c};
    metadata_each_host(cluster_metadata(c), count_alive, &count);
    return count.alive;
}

struct role_count {
    const struct cluster *cluster;
    unsigned in_state[NODE_STATES];
    unsigned voters;
    unsigned voters_alive;
};

static void count_role(void *data, const Flotilla__NodeRecord *node)
{
    struct role_count *count = data;
    bool votes = cluster_node_votes(count->cluster, node->id);
    count->in_state[node->state]++;
    count->voters += votes;
    count->voters_alive += votes && cluster_node_alive(count->cluster, node->id);
}

static struct role_count count_roles(const struct cluster *c)
{
    struct role_count count = {.cluster = c};
    metadata_each_host(cluster_metadata(c), count_role, &count);
    return count;
}

static double read_nodes_joining(void *data)
{
    return count_roles(data).in_state[NODE_JOINING];
}

static double read_nodes_leaving(void *data)
{
    return count_roles(data).in_state[NODE_LEAVING];
}

static double read_voters(void *data)
{
    return count_roles(data).voters;
}

static double read_voters_alive(void *data)
{
    return count_roles(data).voters_alive;
}

static double read_users(void *data)
{
    return (double)metadata_user_count(cluster_metadata(data));
}

static double read_acls(void *data)
{
    return (double)acl_table_count(metadata_acls(cluster_metadata(data)));
}

static double read_quotas(void *data)
{
    return (double)metadata_quota_count(cluster_metadata(data));
}

static double read_queues(void *data)
{
    return (double)metadata_definition_counts(cluster_metadata(data)).queues;
}

static double read_exchanges(void *data)
{
    return (double)metadata_definition_counts(cluster_metadata(data)).exchanges;
}

static double read_policies(void *data)
{
    return (double)metadata_policy_count(cluster_metadata(data));
}

static double read_policy_conflicts(void *data)
{
    return (double)metadata_policy_conflicts(cluster_metadata(data));
}

static double read_bindings(void *data)
{
    return (double)metadata_definition_counts(cluster_metadata(data)).bindings;
}

static double read_topics(void *data)
{
    const struct cluster *c = data;
    return (double)metadata_topic_count(cluster_metadata(c));
}

static double read_partitions(void *data)
{
    const struct cluster *c = data;
    return (double)metadata_partition_count(cluster_metadata(c));
}

struct leaderless_count {
    const struct cluster *cluster;
    unsigned leaderless;
};

static void count_leaderless(void *data, const struct topic_meta *topic)
{
    struct leaderless_count *count = data;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        uint32_t leader_id = cluster_leader(count->cluster, topic->partitions[i].raft_group_id, NULL);
        count->leaderless += leader_id == 0 || !cluster_node_alive(count->cluster, leader_id);
    }
}

static double read_leaderless(void *data)
{
    const struct cluster *c = data;
    struct leaderless_count count = {.cluster = c};
    metadata_each_stored_topic(cluster_metadata(c), count_leaderless, &count);
    return count.leaderless;
}

static double count_replicas(const struct cluster *c, enum replica_state state)
{
    unsigned count = 0;
    for (const struct replica *r = reconciler_of(c)->replicas; r != NULL; r = r->hh.next) {
        count += r->state == state ? 1 : 0;
    }
    return count;
}

static double read_replicas_running(void *data)
{
    return count_replicas(data, REPLICA_RUNNING);
}

static double read_replicas_starting(void *data)
{
    return count_replicas(data, REPLICA_WAITING) + count_replicas(data, REPLICA_STARTING);
}

static double read_replicas_failed(void *data)
{
    return readiness_failed(data);
}

static double read_replicas_disk_full(void *data)
{
    return readiness_disk_full(data);
}

static double read_replica_capacity(void *data)
{
    const struct cluster *c = data;
    return cluster_self_node(c)->replica_capacity;
}

static double read_replicas_contradicted(void *data)
{
    return readiness_contradicted(data);
}

static double read_bootstrap_waiting(void *data)
{
    char peers[256];
    return readiness_awaits_bootstrap(data, peers, sizeof peers) ? 1 : 0;
}

static double read_transfers_in_flight(void *data)
{
    const struct cluster *c = data;
    return leadership_of(c)->transfer_count;
}

static double read_clock_offset(void *data)
{
    return (double)cluster_clock_offset_ms(data) / 1000;
}

static double read_clock_skewed(void *data)
{
    return cluster_clock_skewed(data) ? 1 : 0;
}

static double read_clock_trusted(void *data)
{
    return cluster_clock_trusted(data) ? 1 : 0;
}

static double read_disk_slow(void *data)
{
    const struct cluster *c = data;
    return slow_disk_of(c)->check.is_slow ? 1 : 0;
}

static double read_disk_latency(void *data)
{
    const struct cluster *c = data;
    return (double)slow_disk_of(c)->latency_us / 1e6;
}

static const struct gauge_entry gauges[] = {
    {"flotilla_controller_is_self", "1 when this node is the controller", read_is_controller},
    {"flotilla_controller_id", "Node that leads the metadata log, or 0 if none is known", read_controller},
    {"flotilla_metadata_bytes", "Estimated size of the metadata, which accepts no additions beyond 36 MiB",
     read_metadata_bytes},
    {"flotilla_metadata_version", "Changes applied to the metadata", read_version},
    {"flotilla_feature_level", "The cluster's feature level", read_feature_level},
    {"flotilla_feature_level_available",
     "Feature level that an upgrade would reach now; above the cluster's while one is pending",
     read_feature_level_available},
    {"flotilla_feature_level_supported", "Highest feature level that this node's binary supports",
     read_feature_level_supported},
    {"flotilla_nodes", "Nodes in the metadata", read_nodes},
    {"flotilla_nodes_alive", "Nodes that this node reaches, itself included", read_nodes_alive},
    {"flotilla_nodes_joining", "Nodes that have not caught up with the metadata since they joined",
     read_nodes_joining},
    {"flotilla_nodes_leaving", "Nodes that are being decommissioned", read_nodes_leaving},
    {"flotilla_metadata_voters", "Nodes that vote on the metadata", read_voters},
    {"flotilla_metadata_voters_alive", "Voting nodes that this node reaches, itself included",
     read_voters_alive},
    {"flotilla_users", "Users with SCRAM credentials in the metadata", read_users},
    {"flotilla_acls", "ACLs in the metadata", read_acls},
    {"flotilla_quotas", "Quotas in the metadata", read_quotas},
    {"flotilla_queues", "Queues in the metadata", read_queues},
    {"flotilla_exchanges", "Exchanges in the metadata, without the predefined ones", read_exchanges},
    {"flotilla_bindings", "Bindings in the metadata", read_bindings},
    {"flotilla_policies", "Policies and operator policies in the metadata", read_policies},
    {"flotilla_policy_conflicts", "Queues for which a value of their policy is not in effect",
     read_policy_conflicts},
    {"flotilla_topics", "Topics in the metadata", read_topics},
    {"flotilla_partitions", "Partitions in the metadata", read_partitions},
    {"flotilla_partitions_leaderless", "Partitions without a leader, as far as this node knows",
     read_leaderless},
    {"flotilla_replicas_running", "Replicas that run on this node", read_replicas_running},
    {"flotilla_replicas_starting", "Replicas of this node that are starting or queued to start",
     read_replicas_starting},
    {"flotilla_replicas_failed", "Replicas of this node that could not be started, or whose disk failed",
     read_replicas_failed},
    {"flotilla_replicas_disk_full", "Replicas of this node that cannot write because the disk is full",
     read_replicas_disk_full},
    {"flotilla_replica_capacity", "Replicas that may be placed on this node", read_replica_capacity},
    {"flotilla_replicas_contradicted",
     "Replicas of this node that are stopped because a leader contradicts their committed entries",
     read_replicas_contradicted},
    {"flotilla_bootstrap_waiting", "1 while this node is empty and a peer holds data or does not respond",
     read_bootstrap_waiting},
    {"flotilla_leadership_transfers_in_flight", "Leadership transfers from this node that are in progress",
     read_transfers_in_flight},
    {"flotilla_disk_slow", "1 while this node avoids leading because its disk is far slower than its peers'",
     read_disk_slow},
    {"flotilla_disk_probe_seconds",
     "Duration of the latest test write and sync; 0 if it failed or the node has no peers",
     read_disk_latency},
    {"flotilla_clock_offset_seconds", "How far this node's wall clock is ahead of the majority's",
     read_clock_offset},
    {"flotilla_clock_skewed", "1 when this node's wall clock is more than 5 s from the majority's",
     read_clock_skewed},
    {"flotilla_clock_trusted", "1 once this node has learned the cluster time; 0: it is not ready",
     read_clock_trusted},
};

enum { GAUGES = sizeof gauges / sizeof gauges[0] };

struct cluster_metrics {
    struct metric gauges[GAUGES];
    struct metric transfers;
    struct metric transfers_failed;
    struct metric joins;
    struct metric recoveries;
};

static uint64_t read_usage(const void *data, enum limit_id id)
{
    const struct cluster *c = data;
    const struct metadata_log *log = cluster_metadata_log(c);
    if (id == LIMIT_METADATA_BYTES)
        return log->space.measured_bytes + log->space.applied_bytes;
    return id == LIMIT_TOPIC_LABEL_BYTES ? plan_label_bytes(log->metadata)
                                         : metadata_usage(log->metadata, id, cluster_time_ms(c));
}

static void watch_limits(struct cluster *c)
{
    /* These constants are also the sizes of arrays and messages. */
    ASSERT(limit_value(NULL, LIMIT_NODES) == CLUSTER_HOSTS_MAX &&
           limit_value(NULL, LIMIT_CORES) == CLUSTER_NODES_MAX &&
           limit_value(NULL, LIMIT_PARTITIONS) == CLUSTER_PARTITIONS_MAX);
    for (enum limit_id id = LIMIT_METADATA_BYTES; id <= LIMIT_TOPIC_LABEL_BYTES; id++)
        limit_watch(cluster_env(c), id, read_usage, c);
}

struct cluster_metrics *cluster_metrics_add(struct cluster *c)
{
    struct metrics *registry = cluster_options(c)->metrics;
    if (registry == NULL) {
        return NULL;
    }
    watch_limits(c);
    struct cluster_metrics *metrics = memory_zalloc(sizeof *metrics);
    for (size_t i = 0; i < GAUGES; i++) {
        metrics_add_gauge(registry, &metrics->gauges[i], gauges[i].name, gauges[i].help, "", gauges[i].read,
                          c);
    }
    metrics_add_counter(registry, &metrics->transfers, "flotilla_leadership_transfers_total",
                        "Leadership transfers that this node started", "",
                        &leadership_of(c)->transfers_total);
    metrics_add_counter(registry, &metrics->transfers_failed, "flotilla_leadership_transfers_failed_total",
                        "Leadership transfers that failed", "", &leadership_of(c)->transfers_failed_total);
    metrics_add_counter(registry, &metrics->joins, "flotilla_joins_total",
                        "Nodes that this node admitted as the controller, new or with an empty disk", "",
                        &controller_state_of(c)->joins_total);
    metrics_add_counter(registry, &metrics->recoveries, "flotilla_recoveries_total",
                        "Recoveries from a lost majority that this node completed", "",
                        &recoveries_of(c)->total);
    return metrics;
}

void cluster_metrics_remove(struct cluster *c)
{
    struct cluster_metrics *metrics = cluster_parts(c)->metrics;
    if (metrics == NULL) {
        return;
    }
    for (size_t i = 0; i < GAUGES; i++) {
        metrics_remove(&metrics->gauges[i]);
    }
    metrics_remove(&metrics->transfers);
    metrics_remove(&metrics->transfers_failed);
    metrics_remove(&metrics->joins);
    metrics_remove(&metrics->recoveries);
    limit_unwatch(cluster_env(c), c);
    free(metrics);
}
