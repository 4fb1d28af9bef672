/* Counts partitions and collects the problems of all layers; see node_health.h. */
#include "node/monitor/node_health.h"
#include "node/cluster/cluster.h"
#include "node/cluster/nodes/leave.h"
#include "node/config/config.h"
#include "node/monitor/limit_gauges.h"
#include "node/monitor/monitor.h"
#include "node/security/keyring.h"
#include "node/service/backup/backup_state.h"
#include "node/service/backup/restore.h"
#include "node/service/topic_figures.h"
#include "node/session/authorize.h"
#include "proto/util/units.h"

struct partition_counter {
    const struct service *service;
    struct cluster_status *status;
    struct node_view *hosts;
    size_t host_count;
};

/* Counts the partition if a move or a retired node affects it. */
static void count_membership(const struct metadata *m, const struct partition_meta *partition,
                             struct cluster_status *status)
{
    struct node_set target = partition_target(partition);
    bool names_retired = false;
    for (unsigned i = 0; i < target.count; i++)
        names_retired |= metadata_node_is_retired(m, target.ids[i]);
    status->moving += partition_is_moving(m, partition);
    if (partition_lost_majority(m, partition))
        status->without_majority++;
    else
        status->on_retired_nodes += names_retired;
}

static void count_partition(struct partition_counter *counter, const struct partition_meta *partition)
{
    const struct service *s = counter->service;
    uint32_t in_sync[PARTITION_NODES_MAX];
    uint32_t leader_id = view_live_leader(s, partition);
    counter->status->partitions++;
    counter->status->leaderless += leader_id == 0;
    if (leader_id == s->config->node_id &&
        cluster_in_sync(s->cluster, partition, in_sync) < view_expected_in_sync(partition))
        counter->status->under_replicated++;
    count_membership(view_metadata(s), partition, counter->status);

    struct node_view *node = view_find_host(counter->hosts, counter->host_count, leader_id);
    if (node != NULL)
        node->leaders++;
    for (unsigned i = 0; i < partition->replica_count; i++) {
        node = view_find_host(counter->hosts, counter->host_count, partition->replicas[i]);
        if (node == NULL)
            continue;
        node->replicas++;
        node->preferred_leaders += i == 0;
    }
}

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct partition_counter *counter = data;
    counter->status->topics += topic->queue_id == 0;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        count_partition(counter, &topic->partitions[i]);
}

void node_health_measure(const struct monitoring *monitoring, struct cluster_status *status,
                         struct node_view *nodes, size_t node_count)
{
    const struct service *s = monitoring->service;
    struct partition_counter counter = {s, status, nodes, node_count};
    *status = (struct cluster_status){.uptime_ms = (env_now_ns(s->env) - s->started_ns) / NS_PER_MS};
    if (view_is_loaded(s))
        metadata_each_stored_topic(view_metadata(s), count_topic, &counter);
    node_health_problems(monitoring, &status->problems);
}

int node_health_describe(const struct monitoring *monitoring, const struct session *session,
                         struct cluster_status *status, struct node_view *nodes, size_t node_count)
{
    int denial = authorize(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial == 0)
        node_health_measure(monitoring, status, nodes, node_count);
    return denial;
}

static void add_key_finding(void *list, enum key_finding finding, const char *message)
{
    static const enum problem_kind kinds[KEY_FINDINGS] = {
        [KEY_EXPIRING] = PROBLEM_CERTIFICATE_EXPIRING,
        [KEY_EXPIRY_IMMINENT] = PROBLEM_CERTIFICATE_EXPIRY_IMMINENT,
        [KEY_EXPIRED] = PROBLEM_CERTIFICATE_EXPIRED,
        [KEY_CRL_DUE] = PROBLEM_REVOCATION_LIST_DUE,
        [KEY_REVOKED] = PROBLEM_CERTIFICATE_REVOKED,
        [KEY_RELOAD_FAILING] = PROBLEM_CERTIFICATE_RELOAD_FAILING,
    };
    problem_add(list, kinds[finding], "%s", message);
}

void node_health_problems(const struct monitoring *monitoring, struct problem_list *list)
{
    const struct service *s = monitoring->service;
    cluster_problems(s->cluster, list);
    backup_add_problems(s, list);
    restore_add_problems(s, list);
    if (monitoring->keyring != NULL)
        keyring_each_finding(monitoring->keyring, add_key_finding, list);
    monitor_add_problems(monitoring->monitor, list);
}

void node_health_hide_users(struct problem_list *list)
{
    for (unsigned i = 0; i < list->count; i++)
        limit_gauges_hide_user(list->items[i].code, list->items[i].message, sizeof(list->items[i].message));
}
