/* The state of the cluster and of one topic, as far as the answering node knows. */
#include "node/cluster/health.h"
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/lookup.h"
#include "node/frontend/native/node_info.h"
#include "node/service/addresses.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <string.h>

/* ---- cluster ---- */

struct cluster_count {
    struct server *server;
    Flotilla__ClusterStatusResponse *response;
};

static Flotilla__NodeStatus *node_status(Flotilla__ClusterStatusResponse *response, uint32_t id)
{
    for (size_t i = 0; i < response->n_nodes; i++)
        if (response->nodes[i]->node->id == id)
            return response->nodes[i];
    return NULL;
}

static bool under_replicated(struct server *s, const struct partition_meta *p)
{
    uint32_t in_sync[PARTITION_REPLICAS_MAX];
    return cluster_in_sync(s->cluster, p, in_sync) < p->replica_count;
}

static void count_partition(struct cluster_count *count, const struct partition_meta *p)
{
    Flotilla__ClusterStatusResponse *response = count->response;
    int32_t epoch;
    uint32_t leader = cluster_leader(count->server->cluster, p->raft_group_id, &epoch);
    response->partitions++;
    if (!cluster_node_alive(count->server->cluster, leader))
        leader = 0;
    Flotilla__NodeStatus *node = node_status(response, leader);
    response->leaderless += leader == 0;
    if (node != NULL)
        node->leads++;
    if (leader == cluster_self(count->server->cluster) && under_replicated(count->server, p))
        response->under_replicated++;
    for (unsigned i = 0; i < p->replica_count; i++) {
        node = node_status(response, p->replicas[i]);
        if (node == NULL)
            continue;
        node->replicas++;
        node->preferred += i == 0;
    }
}

static void count_topic(void *data, const struct topic_meta *topic)
{
    struct cluster_count *count = data;
    count->response->topics++;
    for (uint32_t i = 0; i < topic->partition_count; i++)
        count_partition(count, &topic->partitions[i]);
}

static bool fill_listeners(struct request *r, Flotilla__NodeStatus *node)
{
    unsigned count;
    const struct endpoint *listeners =
        service_node_listeners(&r->connection->session, node->node->id, &count);
    if (count == 0)
        return true;
    Flotilla__ListenerInfo *infos = request_array(r, count, sizeof(*infos));
    node->listeners = request_array(r, count, sizeof(*node->listeners));
    if (infos == NULL || node->listeners == NULL)
        return false;
    for (unsigned i = 0; i < count; i++) {
        flotilla__listener_info__init(&infos[i]);
        infos[i].name = (char *)(uintptr_t)listeners[i].name;
        infos[i].protocol = (char *)(uintptr_t)listener_protocol_name(listeners[i].protocol);
        infos[i].security = (char *)(uintptr_t)listener_security_name(listeners[i].security);
        infos[i].host = (char *)(uintptr_t)listeners[i].address.host;
        infos[i].port = listeners[i].address.port;
        node->listeners[node->n_listeners++] = &infos[i];
    }
    return true;
}

static bool fill_nodes(struct request *r, Flotilla__ClusterStatusResponse *response)
{
    const struct metadata *tables = cluster_metadata(r->server->cluster);
    size_t count;
    Flotilla__NodeInfo **infos = node_info_all(r, &count);
    Flotilla__NodeStatus *nodes = request_array(r, count, sizeof(*nodes));
    response->nodes = request_array(r, count, sizeof(*response->nodes));
    if (infos == NULL || nodes == NULL || response->nodes == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        const struct node_meta *meta = metadata_node(tables, infos[i]->id);
        flotilla__node_status__init(&nodes[i]);
        nodes[i].node = infos[i];
        if (!fill_listeners(r, &nodes[i]))
            return false;
        if (meta != NULL && meta->software != NULL)
            nodes[i].software = meta->software;
        if (infos[i]->id == cluster_self(r->server->cluster))
            nodes[i].uptime_ms = (env_now_ns(r->server->env) - r->server->started_ns) / NS_PER_MS;
        response->nodes[i] = &nodes[i];
    }
    response->n_nodes = count;
    return true;
}

/* The response points into `list`. */
static bool fill_problems(struct request *r, struct problem_list *list,
                          Flotilla__ClusterStatusResponse *response)
{
    Flotilla__NodeProblem *problems = request_array(r, PROBLEM_KINDS, sizeof(*problems));
    response->problems = request_array(r, PROBLEM_KINDS, sizeof(*response->problems));
    if (problems == NULL || response->problems == NULL)
        return false;
    cluster_problems(r->server->cluster, list);
    for (unsigned i = 0; i < list->count; i++) {
        flotilla__node_problem__init(&problems[i]);
        problems[i].code = (char *)(uintptr_t)list->items[i].code;
        problems[i].message = list->items[i].message;
        problems[i].advice = (char *)(uintptr_t)list->items[i].advice;
        problems[i].warning = list->items[i].severity == SEVERITY_WARNING;
        response->problems[response->n_problems++] = &problems[i];
    }
    return true;
}

void native_cluster_status(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    struct server *s = r->server;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ClusterStatusResponse response = FLOTILLA__CLUSTER_STATUS_RESPONSE__INIT;
    struct cluster_count count = {s, &response};
    struct problem_list problems;
    if (!fill_nodes(r, &response) || !fill_problems(r, &problems, &response)) {
        request_fail(r, ERR_TOO_LARGE, NULL);
        return;
    }
    response.metadata_missing = !cluster_metadata_loaded(s->cluster);
    if (!response.metadata_missing)
        metadata_each_topic(cluster_metadata(s->cluster), count_topic, &count);
    response.status = &status;
    response.cluster_id = (char *)(uintptr_t)cluster_id(s->cluster);
    uint32_t controller = cluster_controller(s->cluster);
    response.controller_id = cluster_node_alive(s->cluster, controller) ? controller : 0;
    response.answered_by = cluster_self(s->cluster);
    request_respond(r, &response.base);
}

/* ---- one topic ---- */

/* Lists the settings that have an effect, and any others that were set for the topic. */
static bool fill_config(struct request *r, const struct topic_meta *topic,
                        Flotilla__DescribeTopicResponse *response)
{
    size_t count;
    const struct topic_config_key *keys = topic_config_keys(&count);
    Flotilla__ConfigEntry *entries = request_array(r, count, sizeof(*entries));
    response->config = request_array(r, count, sizeof(*response->config));
    if (entries == NULL || response->config == NULL)
        return false;
    for (size_t i = 0; i < count; i++) {
        const char *value = topic_setting(topic, keys[i].name);
        if (value == NULL && keys[i].support != TOPIC_CONFIG_OBEYED)
            continue;
        flotilla__config_entry__init(&entries[i]);
        entries[i].name = (char *)(uintptr_t)keys[i].name;
        entries[i].is_default = value == NULL;
        entries[i].value = (char *)(uintptr_t)(value != NULL ? value : keys[i].default_value);
        response->config[response->n_config++] = &entries[i];
    }
    return true;
}

/* Describes the replica on this node. */
static void fill_replica(Flotilla__PartitionStatus *status, const struct partition *p)
{
    const struct raft_group *group = partition_group(p);
    status->log_start_offset = partition_start_offset(p);
    status->high_watermark = partition_high_watermark(p);
    status->end_offset = partition_end_offset(p);
    status->size_bytes = log_size_bytes(raft_group_log(group));
}

static Flotilla__PartitionStatus *partition_status(struct request *r, const struct partition_meta *meta)
{
    Flotilla__PartitionStatus *status = request_array(r, 1, sizeof(*status));
    uint32_t *ids = request_array(r, 2 * meta->replica_count, sizeof(*ids));
    if (status == NULL || ids == NULL)
        return NULL;
    flotilla__partition_status__init(status);
    status->index = meta->index;
    status->leader_id = cluster_leader(r->server->cluster, meta->raft_group_id, &status->leader_epoch);
    memcpy(ids, meta->replicas, meta->replica_count * sizeof(*ids));
    status->replicas = ids;
    status->n_replicas = meta->replica_count;
    status->in_sync = ids + meta->replica_count;
    status->n_in_sync = cluster_in_sync(r->server->cluster, meta, status->in_sync);
    status->log_start_offset = status->high_watermark = status->end_offset = -1;
    const struct partition *p = broker_partition(r->server->broker, meta->raft_group_id);
    if (p != NULL)
        fill_replica(status, p);
    return status;
}

static bool fill_partitions(struct request *r, const struct topic_meta *topic,
                            Flotilla__DescribeTopicResponse *response)
{
    response->partitions = request_array(r, topic->partition_count, sizeof(response->partitions[0]));
    if (response->partitions == NULL)
        return false;
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        response->partitions[i] = partition_status(r, &topic->partitions[i]);
        if (response->partitions[i] == NULL)
            return false;
    }
    response->n_partitions = topic->partition_count;
    return true;
}

void native_describe_topic(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DescribeTopicRequest *m = (const Flotilla__DescribeTopicRequest *)message;
    const struct topic_meta *topic = lookup_topic(r->server, m->name);
    if (topic == NULL) {
        char text[300];
        bool invalid = topic_name_check(m->name) != 0;
        snprintf(text, sizeof(text), "there is no topic %.249s", m->name);
        int error = invalid ? ERR_INVALID_TOPIC : lookup_missing(r->server, ERR_UNKNOWN_TOPIC);
        request_fail(r, error, error == ERR_UNKNOWN_TOPIC ? text : NULL);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__DescribeTopicResponse response = FLOTILLA__DESCRIBE_TOPIC_RESPONSE__INIT;
    if (!fill_config(r, topic, &response) || !fill_partitions(r, topic, &response)) {
        request_fail(r, ERR_TOO_LARGE, NULL);
        return;
    }
    response.status = &status;
    response.name = (char *)(uintptr_t)topic->name;
    response.id.data = (uint8_t *)(uintptr_t)topic->id;
    response.id.len = TOPIC_ID_SIZE;
    request_respond(r, &response.base);
}
