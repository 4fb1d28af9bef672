/* The routes that describe the cluster: the overview, the nodes, the feature flags and the client itself. */
#include "node/api/values.h"
#include "node/config/config.h"
#include "node/frontend/management/resources.h"
#include "node/session/authorize.h"
#include "proto/version.h"

static const char *cluster_name(const struct api_call *call)
{
    return call->service->config->cluster_id;
}

const char *management_protocol_name(const char *protocol, bool is_encrypted)
{
    return strcmp(protocol, "amqp") == 0         ? (is_encrypted ? "amqp/ssl" : "amqp")
           : strcmp(protocol, "management") == 0 ? (is_encrypted ? "https" : "http")
           : strcmp(protocol, "http") == 0       ? "http/prometheus"
                                                 : protocol;
}

/* ---- the overview. Applications read it at their start, so it needs no right. It omits what the client may
 * not describe. ---- */

/* The steps use the call's `state`, so the result grows among its arguments. */
static json_t *overview_of(const struct api_call *call)
{
    return json_object_get(call->arguments, "(overview)");
}

static void on_queues_summed(struct api_call *call, json_t *sums)
{
    json_object_update(overview_of(call), sums);
    management_respond_item(call, json_incref(overview_of(call)));
}

static json_int_t count_of(const json_t *counts, const char *name)
{
    return json_integer_value(json_object_get(counts, name));
}

static void on_clients_counted(struct api_call *call, json_t *counts)
{
    json_t *totals = json_object_get(overview_of(call), "object_totals");
    management_copy(totals, "connections", counts, "connections");
    management_copy(totals, "channels", counts, "channels");
    management_copy(totals, "consumers", counts, "consumers");
    if (counts != NULL) {
        json_int_t connections = count_of(counts, "connections_opened"),
                   channels = count_of(counts, "channels_opened");
        json_int_t queues = (json_int_t)view_created_queues(call->service);
        json_object_set_new(
            overview_of(call), "churn_rates",
            json_pack("{sI sI sI sI sI sI sI}", "connection_created", connections, "connection_closed",
                      connections - count_of(counts, "connections_with_channels"), "channel_created",
                      channels, "channel_closed", channels - count_of(counts, "channels"), "queue_declared",
                      count_of(counts, "queues_declared"), "queue_created", queues, "queue_deleted",
                      queues - count_of(totals, "queues")));
    }
    if (api_boolean(call, "disable_stats"))
        on_queues_summed(call, NULL);
    else
        management_sum_queues(call, on_queues_summed);
}

static void on_cluster_for_overview(struct api_call *call, json_t *cluster)
{
    const json_t *nodes = json_object_get(cluster, "nodes"), *node, *l;
    json_t *listeners = json_array();
    for (size_t i = 0; (node = json_array_get(nodes, i)) != NULL; i++)
        for (size_t k = 0; (l = json_array_get(json_object_get(node, "listeners"), k)) != NULL; k++)
            json_array_append_new(
                listeners,
                json_pack("{so ss ss sI}", "node", management_node_name(count_of(node, "id")), "protocol",
                          management_protocol_name(management_text(l, "protocol"),
                                                   strcmp(management_text(l, "security"), "plaintext") != 0),
                          "ip_address", management_text(l, "host"), "port", count_of(l, "port")));
    if (nodes != NULL)
        json_object_set(overview_of(call), "listeners", listeners);
    json_decref(listeners);
    management_count_clients(call, on_clients_counted);
}

struct definition_totals {
    const struct session *session;
    json_int_t queues, exchanges;
};

static void count_queue(void *totals, const struct queue_meta *q)
{
    (void)q;
    ((struct definition_totals *)totals)->queues++;
}

static void count_exchange(void *totals, const struct exchange_meta *e)
{
    (void)e;
    ((struct definition_totals *)totals)->exchanges++;
}

static void count_definitions(void *data, const char *vhost)
{
    struct definition_totals *totals = data;
    json_int_t before = totals->exchanges;
    view_each_queue(totals->session, vhost, count_queue, totals);
    view_each_exchange(totals->session, vhost, count_exchange, totals);
    totals->exchanges += totals->exchanges > before; /* The default exchange. */
}

static json_t *describe_exchange_types(void)
{
    json_t *types = json_pack("[{ss sb}]", "name", "x-delayed-message", "enabled", true);
    for (enum exchange_type type = EXCHANGE_DIRECT; exchange_type_name(type) != NULL; type++)
        json_array_append_new(types, json_pack("{ss sb}", "name", exchange_type_name(type), "enabled", true));
    return types;
}

/* Clients require the members about Erlang. No statistics wait in a queue, because they are computed here. */
static void get_overview(struct api_call *call)
{
    struct definition_totals totals = {.session = call->session};
    view_each_vhost_name(call->service, count_definitions, &totals);
    json_object_set_new(call->arguments, "(overview)",
                        json_pack("{ss ss ss ss ss ss so so ss sb si so s{sI sI}}", "product_name",
                                  "Flotilla", "product_version", version_text, "rabbitmq_version",
                                  AMQP_RABBITMQ_VERSION, "management_version", AMQP_RABBITMQ_VERSION,
                                  "erlang_version", "", "erlang_full_version", "", "cluster_name",
                                  value_of_text(cluster_name(call)), "node",
                                  management_node_name(call->service->config->node_id), "rates_mode", "basic",
                                  "disable_stats", false, "statistics_db_event_queue", 0, "exchange_types",
                                  describe_exchange_types(), "object_totals", "queues", totals.queues,
                                  "exchanges", totals.exchanges));
    /* A denial would be an event in the audit log. */
    if (authorize_permits(call->session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME))
        management_try(call, "getCluster", NULL, on_cluster_for_overview);
    else
        on_clients_counted(call, NULL);
}

/* ---- nodes ---- */

static bool has_problem(const json_t *cluster, json_int_t node_id, const char *code)
{
    const json_t *problems = json_object_get(cluster, "problems"), *p;
    for (size_t i = 0; (p = json_array_get(problems, i)) != NULL; i++)
        if (count_of(p, "node") == node_id && strcmp(management_text(p, "code"), code) == 0)
            return true;
    return false;
}

static json_t *describe_node(const json_t *cluster, const json_t *node, const json_t *all_figures)
{
    json_int_t id = count_of(node, "id");
    bool is_running = json_is_true(json_object_get(node, "alive"));
    json_t *object =
        json_pack("{so ss sb sb s[]}", "name", management_node_name(id), "type", "disc", "running",
                  is_running, "being_drained", json_is_true(json_object_get(node, "draining")), "partitions");
    const json_t *figures;
    for (size_t i = 0; (figures = json_array_get(all_figures, i)) != NULL && count_of(figures, "id") != id;)
        i++;
    if (!is_running)
        return object;
    /* A node limits the memory of each user instead of blocking all. */
    json_object_set_new(object, "mem_alarm", json_false());
    management_copy(object, "uptime", node, "uptime_ms");
    management_copy(object, "mem_used", figures, "memory_bytes");
    management_copy(object, "mem_limit", figures, "memory_budget_bytes");
    management_copy(object, "sockets_used", figures, "connections");
    if (json_object_get(figures, "disk_bytes") != NULL)
        json_object_set_new(
            object, "disk_free",
            json_integer(count_of(figures, "disk_bytes") - count_of(figures, "disk_used_bytes")));
    if (json_is_true(json_object_get(node, "answered")))
        json_object_set_new(object, "disk_free_alarm", json_boolean(has_problem(cluster, id, "disk_full")));
    return object;
}

static void on_node_figures(struct api_call *call, json_t *result)
{
    const json_t *nodes = json_object_get(call->state, "nodes");
    const char *wanted = api_string(call, "node", NULL);
    json_t *items = api_keep(call, json_array()), *found = NULL;
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        json_t *object =
            describe_node(call->state, json_array_get(nodes, i), json_object_get(result, "items"));
        json_array_append_new(items, object);
        if (wanted != NULL && strcmp(wanted, management_text(object, "name")) == 0)
            found = object;
    }
    if (wanted != NULL)
        management_respond_item(call, json_incref(found));
    else
        management_respond_list(call, json_incref(items), NULL);
}

static void on_cluster_for_nodes(struct api_call *call, json_t *cluster)
{
    call->state = cluster;
    management_run(call, "listNodes", NULL, on_node_figures);
}

static void list_nodes(struct api_call *call)
{
    management_run(call, "getCluster", NULL, on_cluster_for_nodes);
}

/* ---- names and features ---- */

static void get_cluster_name(struct api_call *call)
{
    management_respond_item(call, json_pack("{so}", "name", value_of_text(cluster_name(call))));
}

/* A result that is a string becomes the body unchanged, so it needs JSON's quotes. */
static void get_version(struct api_call *call)
{
    api_respond_with(call, 200, json_string("\"" AMQP_RABBITMQ_VERSION "\""));
}

/* The question is whether the web pages log in with OAuth. */
static void get_auth(struct api_call *call)
{
    management_respond_item(call, json_pack("{sb}", "oauth_enabled", false));
}

static void get_memory(struct api_call *call)
{
    management_respond_item(call, json_pack("{ss}", "memory", "not_available"));
}

static void put_cluster_name(struct api_call *call)
{
    api_fail(call, ERR_INVALID_ARGUMENT, "the cluster's name is the setting cluster-id, which cannot change");
}

/* Flotilla has no tags. These two describe the rights that come closest. */
static void whoami(struct api_call *call)
{
    const char *tag =
        authorize_permits(call->session, ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME)     ? "administrator"
        : authorize_permits(call->session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME) ? "monitoring"
                                                                                       : "management";
    management_respond_item(call,
                            json_pack("{so s[s]}", "name", value_of_text(call->session->user), "tags", tag));
}

/* The flags of RabbitMQ that stand for a feature which applications use. Frameworks check them. */
static const char *const features[] = {"implicit_default_bindings", "quorum_queue", "stream_queue", NULL};

static void list_features(struct api_call *call)
{
    json_t *items = json_array();
    for (size_t i = 0; features[i] != NULL; i++)
        json_array_append_new(items, json_pack("{ss ss ss ss ss ss}", "name", features[i], "state", "enabled",
                                               "stability", "required", "desc", "", "doc_url", "",
                                               "provided_by", "flotilla"));
    management_respond_list(call, items, NULL);
}

static void enable_feature(struct api_call *call)
{
    size_t i = 0;
    while (features[i] != NULL && strcmp(features[i], api_string(call, "feature", "")) != 0)
        i++;
    api_finish(call, features[i] != NULL ? 0 : ERR_INVALID_ARGUMENT, "Flotilla has no such feature flag");
}

static void list_nothing(struct api_call *call)
{
    management_respond_list(call, json_array(), NULL);
}

static const struct field parameters[] = {
    PATH_NAME("node"), PATH_NAME("feature"), BOOLEAN("disable_stats", OPTIONAL, ""), LIST_PARAMETERS, {0}};

const struct api_operation management_cluster_routes[] = {
    ROUTE("GET", "/overview", .parameters = parameters, .run = get_overview),
    ROUTE("GET", "/nodes", .parameters = parameters, .run = list_nodes),
    ROUTE("GET", "/nodes/{node}", .parameters = parameters, .run = list_nodes),
    ROUTE("GET", "/cluster-name", .run = get_cluster_name),
    ROUTE("PUT", "/cluster-name", .run = put_cluster_name),
    ROUTE("GET", "/version", .run = get_version),
    ROUTE("GET", "/auth", .run = get_auth),
    ROUTE("GET", "/nodes/{node}/memory", .parameters = parameters, .run = get_memory),
    ROUTE("GET", "/nodes/{node}/memory/relative", .parameters = parameters, .run = get_memory),
    ROUTE("GET", "/whoami", .run = whoami),
    ROUTE("GET", "/feature-flags", .parameters = parameters, .run = list_features),
    ROUTE("PUT", "/feature-flags/{feature}/enable", .parameters = parameters, .run = enable_feature),
    ROUTE("GET", "/deprecated-features", .parameters = parameters, .run = list_nothing),
    ROUTE("GET", "/deprecated-features/used", .parameters = parameters, .run = list_nothing),
    ROUTE("GET", "/extensions", .parameters = parameters, .run = list_nothing),
    {0},
};
