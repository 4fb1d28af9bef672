/* The operations on the cluster as a whole. */
#include "node/api/operations.h"
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/service/monitor/monitor.h"

static const struct field node_fields[] = {
    INTEGER("id", REQUIRED, "The node's id."),
    STRING("state", REQUIRED, "active, joining or leaving."),
    BOOLEAN("alive", REQUIRED, "True if the responding node can reach it."),
    BOOLEAN("voter", REQUIRED, "True if it votes on the cluster metadata."),
    BOOLEAN("draining", REQUIRED, "True if it gives up its leaderships."),
    STRING("host", REQUIRED, "Its advertised host."),
    STRING("rack", REQUIRED, "Its rack; may be empty."),
    STRING("version", REQUIRED, "Its software version; empty before its first start."),
    INTEGER("replicas", REQUIRED, "The number of replicas that it holds."),
    INTEGER("leaders", REQUIRED, "The number of partitions that it leads."),
    {0},
};

static const struct field health_fields[] = {
    STRING("code", REQUIRED, "The problem's stable name."),
    STRING("severity", REQUIRED, "warning, unhealthy or not_ready."),
    STRING("message", REQUIRED, "A description."),
    STRING("advice", REQUIRED, "The next step."),
    {0},
};

static const struct field cluster_fields[] = {
    STRING("id", REQUIRED, "The cluster's id."),
    INTEGER("node", REQUIRED, "The responding node."),
    INTEGER("controller", REQUIRED, "The node that leads the metadata log, or 0."),
    INTEGER("feature_level", REQUIRED, "The cluster's feature level."),
    INTEGER("topics", REQUIRED, "The number of topics."),
    INTEGER("partitions", REQUIRED, "The number of partitions."),
    INTEGER("leaderless", REQUIRED, "The number of partitions without a leader."),
    INTEGER("moving", REQUIRED, "The number of partitions that are moving."),
    OBJECT("nodes", REQUIRED | LIST, node_fields, "All nodes."),
    OBJECT("problems", REQUIRED | LIST, health_fields, "The problems of the responding node."),
    {0},
};

static json_t *text_or_empty(const char *text)
{
    return value_of_text(text != NULL ? text : "");
}

static json_t *describe_node(const struct node_view *node)
{
    static const char *const states[NODE_STATES] = {"active", "joining", "leaving"};
    static const struct node_meta unregistered = {.state = NODE_JOINING};
    const struct node_meta *meta = node->meta != NULL ? node->meta : &unregistered;
    return json_pack("{sI ss sb sb sb so so so sI sI}", "id", (json_int_t)node->id, "state",
                     states[meta->state], "alive", node->is_alive, "voter", !node->is_learner, "draining",
                     meta->draining, "host",
                     text_or_empty(node->meta != NULL ? meta->client_host : node->peer_host), "rack",
                     text_or_empty(meta->rack), "version", text_or_empty(meta->software), "replicas",
                     (json_int_t)node->replicas, "leaders", (json_int_t)node->leaders);
}

static json_t *describe_problems(const struct problem_list *problems)
{
    static const char *const severities[] = {"warning", "unhealthy", "not_ready"};
    json_t *list = json_array();
    for (const struct problem *p = problems->items; p < problems->items + problems->count; p++)
        json_array_append_new(list,
                              json_pack("{ss ss so ss}", "code", p->code, "severity", severities[p->severity],
                                        "message", value_of_text(p->message), "advice", p->advice));
    return list;
}

static void get_cluster(struct api_call *call)
{
    struct service *s = call->service;
    struct node_view *nodes = api_allocate(call, view_max_nodes(s) * sizeof(*nodes));
    struct cluster_status *status = api_allocate(call, sizeof(*status));
    size_t count = view_nodes(s, nodes);
    int rv = monitor_cluster_status(call->session, status, nodes, count);
    if (rv != 0) {
        api_fail(call, rv, NULL);
        return;
    }
    json_t *list = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(list, describe_node(&nodes[i]));
    api_respond(call,
                json_pack("{so sI sI sI sI sI sI sI so so}", "id", value_of_text(s->config->cluster_id),
                          "node", (json_int_t)s->config->node_id, "controller",
                          (json_int_t)view_controller(s), "feature_level", (json_int_t)view_feature_level(s),
                          "topics", (json_int_t)status->topics, "partitions", (json_int_t)status->partitions,
                          "leaderless", (json_int_t)status->leaderless, "moving", (json_int_t)status->moving,
                          "nodes", list, "problems", describe_problems(&status->problems)));
}

const struct api_operation cluster_operations[] = {
    {"getCluster", "GET", "/v1/cluster", "Describe the nodes and their health", "describe on the cluster",
     .result = cluster_fields, .run = get_cluster},
    {0},
};
