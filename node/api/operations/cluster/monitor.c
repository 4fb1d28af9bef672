/* The operations on the nodes' figures, the history, the alerts, the events and the client connections. */
#include "node/monitor/monitor.h"
#include "node/api/operations.h"
#include "node/api/times.h"
#include "node/api/values.h"
#include "node/monitor/events/event_log.h"
#include "node/service/admin/clients.h"
#include "node/service/timestamps.h"
#include "proto/schema/monitor_peer.pb-c.h"
#include <string.h>

static void respond_with_items(struct api_call *call, int error, json_t *items)
{
    if (error != 0)
        api_fail(call, error, NULL);
    else
        api_respond(call, json_pack("{sO}", "items", items));
}

/* Omits the member if the value is 0, which stands for unknown. */
static void set_known(json_t *object, const char *name, uint64_t value)
{
    if (value != 0)
        json_object_set_new(object, name, json_integer((json_int_t)value));
}

/* ---- nodes ---- */

static const struct field node_fields[] = {
    INTEGER("id", REQUIRED, "The node's id."),
    BOOLEAN("reachable", REQUIRED,
            "True if the responding node can reach it. The figures are up to 5 s old."),
    INTEGER("uptime_ms", OPTIONAL, "The time since its start."),
    INTEGER("cores", REQUIRED, "The number of its cores that run and can be reached."),
    INTEGER("wanted_cores", OPTIONAL, "The number that its setting cores asks for."),
    NUMBER("utilization", OPTIONAL,
           "The share of the last 5 s, from 0 to 1, in which its busiest core was busy."),
    INTEGER("disk_bytes", OPTIONAL, "The size of the file system of its data directory."),
    INTEGER("disk_used_bytes", OPTIONAL, "The used part of that file system."),
    INTEGER("memory_bytes", OPTIONAL, "Its resident memory, without the page cache."),
    INTEGER("memory_budget_bytes", OPTIONAL, "Its setting memory-bytes."),
    INTEGER("connections", OPTIONAL, "The number of its client connections, except those over HTTP."),
    NAMED("Node"),
};
static const struct field nodes_result[] = {OBJECT("items", REQUIRED | LIST, node_fields, "All nodes."), {0}};

static void add_node(void *items, const struct node_figures *node)
{
    json_t *item = json_pack("{sI sb}", "id", (json_int_t)node->id, "reachable", node->is_reachable);
    set_known(item, "uptime_ms", node->uptime_ms);
    json_object_set_new(item, "cores", json_integer(node->cores));
    set_known(item, "wanted_cores", node->wanted_cores);
    if (node->utilization_permille != 0)
        json_object_set_new(item, "utilization", json_real(node->utilization_permille / 1000.0));
    set_known(item, "disk_bytes", node->disk_bytes);
    set_known(item, "disk_used_bytes", node->disk_used_bytes);
    set_known(item, "memory_bytes", node->memory_bytes);
    if (node->has_reported) {
        set_known(item, "memory_budget_bytes", node->memory_limit_bytes);
        json_object_set_new(item, "connections", json_integer(node->connections));
    }
    json_array_append_new(items, item);
}

static void list_nodes(struct api_call *call)
{
    json_t *items = api_keep(call, json_array());
    respond_with_items(call, monitor_each_node(call->monitoring->monitor, call->session, add_node, items),
                       items);
}

/* ---- history ---- */

static const struct field history_parameters[] = {
    INTEGER("since_ms", OPTIONAL, "Returns only the samples after this time."),
    {0},
};
static const struct field sample_fields[] = {
    INTEGER("time_ms", REQUIRED | CLUSTER_TIME, "The end of the interval, in milliseconds since 1970."),
    NUMBER("records_in_per_s", OPTIONAL, "The records and messages stored."),
    NUMBER("records_out_per_s", OPTIONAL, "The records read and messages delivered."),
    NUMBER("bytes_in_per_s", OPTIONAL, "The bytes stored, without replication."),
    NUMBER("bytes_out_per_s", OPTIONAL, "The bytes read and delivered."),
    INTEGER("produce_p50_us", OPTIONAL, "The median time of an append on its leader, if there was one."),
    INTEGER("produce_p99_us", OPTIONAL, "The 99th percentile of that time."),
    INTEGER("lag_records", OPTIONAL, "The lag of all consumer groups."),
    INTEGER("queue_ready", OPTIONAL, "The ready messages of all durable queues, without dead letters."),
    NAMED("ClusterSample"),
};
static const struct field history_result[] = {
    INTEGER("interval_ms", REQUIRED, "The time between samples."),
    OBJECT("samples", REQUIRED | LIST, sample_fields,
           "Up to an hour of samples, oldest first. They may have gaps. A value is absent if a node's report "
           "or a leader is missing."),
    {0},
};

static void add_sample(void *items, const struct sample *s)
{
    static const char *const names[] = {
        [SAMPLE_RECORDS_IN] = "records_in_per_s",   [SAMPLE_RECORDS_OUT] = "records_out_per_s",
        [SAMPLE_BYTES_IN] = "bytes_in_per_s",       [SAMPLE_BYTES_OUT] = "bytes_out_per_s",
        [SAMPLE_LAG_RECORDS] = "lag_records",       [SAMPLE_QUEUE_READY] = "queue_ready",
        [SAMPLE_PRODUCE_P50_US] = "produce_p50_us", [SAMPLE_PRODUCE_P99_US] = "produce_p99_us",
    };
    json_t *item = json_pack("{sI}", "time_ms", (json_int_t)s->time_ms);
    for (enum sample_value v = 0; v <= SAMPLE_PRODUCE_P99_US; v++) {
        if (!sample_is_complete(s, v))
            continue;
        if (v < SAMPLE_COUNTS)
            json_object_set_new(item, names[v], json_real((double)s->values[v] * 1000 / HISTORY_INTERVAL_MS));
        else if (v < SAMPLE_PRODUCE_P50_US)
            json_object_set_new(item, names[v], json_integer((json_int_t)s->values[v]));
        else
            set_known(item, names[v], s->values[v]);
    }
    json_array_append_new(items, item);
}

static void get_history(struct api_call *call)
{
    json_t *samples = api_keep(call, json_array());
    int error = monitor_each_sample(call->monitoring->monitor, call->session, api_history_since_ms(call),
                                    add_sample, samples);
    if (error != 0)
        api_fail(call, error, NULL);
    else
        api_respond(call, json_pack("{si sO}", "interval_ms", HISTORY_INTERVAL_MS, "samples", samples));
}

/* ---- alerts ---- */

static const struct field alert_fields[] = {
    STRING("code", REQUIRED, "The rule's stable name."),
    STRING("severity", REQUIRED, "warning or error."),
    STRING("subject", REQUIRED,
           "The affected object, such as node 2. With the code, it identifies the alert."),
    STRING("message", REQUIRED, "A description."),
    STRING("advice", REQUIRED, "The next step."),
    STRING("runbook", REQUIRED, "A path in the documentation, with an optional anchor."),
    INTEGER("since_ms", REQUIRED, "When the responding node learned of it, in milliseconds since 1970."),
    INTEGER("node", OPTIONAL, "The affected node."),
    STRING("queue", OPTIONAL, "The affected queue. For dead letters, it is their source."),
    STRING("vhost", OPTIONAL, "That queue's virtual host."),
    STRING("group", OPTIONAL, "The affected consumer group."),
    NAMED("Alert"),
};
static const struct field alerts_result[] = {
    OBJECT("items", REQUIRED | LIST, alert_fields, "The errors and then the warnings, each oldest first."),
    {0},
};

static void add_alert(void *items, const struct alert *alert)
{
    json_array_append_new(items, alert_to_json(alert));
}

static void list_alerts(struct api_call *call)
{
    json_t *items = api_keep(call, json_array());
    respond_with_items(call, monitor_each_alert(call->monitoring->monitor, call->session, add_alert, items),
                       items);
}

/* ---- events ---- */

#define EVENT_TYPE_NAMES                                                                                     \
    "node_left, node_returned, node_isolated, leaders_moved, replicas_caught_up, group_rebalanced, "         \
    "records_missed or alert"

static const struct field events_parameters[] = {
    INTEGER_IN("since_ms", OPTIONAL, 0, INT64_MAX / 2,
               "Returns only the events that have appeared or changed since this time. To follow the log, "
               "pass the last now_ms."),
    STRING("type", OPTIONAL, "Returns only the events of this type."),
    INTEGER_IN("limit", OPTIONAL, 1, INT32_MAX,
               "Returns only this many of the newest events. The default is all."),
    {0},
};
static const struct field event_fields[] = {
    STRING("id", REQUIRED, "The same on every node. A summary keeps it while it grows."),
    STRING("type", REQUIRED, "So far " EVENT_TYPE_NAMES ". Show other types by their message."),
    INTEGER("time_ms", REQUIRED | CLUSTER_TIME,
            "When it began, in milliseconds since 1970. A failure begins at the last contact."),
    STRING("severity", REQUIRED, "info, warning or error. Only a firing alert can be an error."),
    STRING("message", REQUIRED, "A sentence that describes it."),
    INTEGER("duration_ms", OPTIONAL,
            "The longest time without a leader, the absence of a node that returned, or the length of a "
            "catch-up or rebalance."),
    INTEGER("node", OPTIONAL,
            "The node that left, returned, lost leaderships or caught up, or that an alert concerns."),
    INTEGER("partitions", OPTIONAL, "The number of leaders that moved, or of replicas that caught up."),
    STRING("group", OPTIONAL, "The consumer group that rebalanced, or that missed records."),
    INTEGER("records", OPTIONAL, "The number of records that it missed."),
    INTEGER("members", OPTIONAL, "The number of its members afterwards."),
    STRING("code", OPTIONAL, "The rule of an alert."),
    STRING("state", OPTIONAL, "firing or resolved."),
    STRING("subject", OPTIONAL, "The object of an alert, such as node 2."),
    NAMED("ClusterEvent"),
};
static const struct field events_result[] = {
    INTEGER("now_ms", REQUIRED, "The cluster's time, in milliseconds since 1970."),
    OBJECT("items", REQUIRED | LIST, event_fields, "The events, oldest first."),
    {0},
};

static bool is_event_type(const char *name)
{
    for (unsigned type = 0; type < EVENT_TYPES; type++)
        if (strcmp(name, event_type_name(type)) == 0)
            return true;
    return false;
}

static void list_events(struct api_call *call)
{
    const struct event_log *log;
    const char *type = api_string(call, "type", NULL);
    const int64_t since_ms = api_integer(call, "since_ms", 0),
                  limit = api_integer(call, "limit", EVENTS_KEPT);
    int error = monitor_events(call->monitoring->monitor, call->session, &log);
    if (error != 0) {
        api_fail(call, error, NULL);
        return;
    }
    if (type != NULL && !is_event_type(type)) {
        api_fail(call, ERR_INVALID_ARGUMENT, "the type of event is unknown; use " EVENT_TYPE_NAMES);
        return;
    }

    json_t *items = json_array();
    for (size_t i = log->count; i-- > 0 && (int64_t)json_array_size(items) < limit;) {
        const struct logged_event *entry = &log->entries[i];
        if (service_timestamp_of(call->service, entry->changed_ms) >= since_ms &&
            (type == NULL || strcmp(type, event_type_name(entry->event->type)) == 0))
            json_array_insert_new(items, 0, event_to_json(entry->event));
    }
    api_respond(call,
                json_pack("{sI so}", "now_ms", (json_int_t)service_wall_ms(call->service), "items", items));
}

/* ---- connections ---- */

static const struct field connections_parameters[] = {
    INTEGER_IN("skip", OPTIONAL, 0, CLIENTS_SKIP_MAX, "The number of items to skip."),
    INTEGER_IN("limit", OPTIONAL, 1, CLIENTS_PAGE_MAX, "The most items to return. The default is 100."),
    STRING_IN("search", OPTIONAL, 0, CLIENTS_TEXT_MAX,
              "A part of the protocol, listener, peer, user or client id."),
    {0},
};
static const struct field connection_fields[] = {
    STRING("id", REQUIRED, "An id that is not used again."),
    INTEGER("node", REQUIRED, "The node to which the client is connected."),
    STRING("protocol", REQUIRED, "The client's protocol, such as native, kafka or amqp (0-9-1)."),
    STRING("listener", REQUIRED, "The listener's name."),
    STRING("peer", REQUIRED, "The client's host and port."),
    STRING("user", REQUIRED, "The client's user."),
    STRING("client_id", REQUIRED, "The name that the client has chosen; may be empty."),
    BOOLEAN("encrypted", REQUIRED, "True if the connection uses TLS."),
    INTEGER("connected_ms", REQUIRED, "When it was accepted, in milliseconds since 1970."),
    INTEGER("bytes_in", REQUIRED, "The bytes received from the client."),
    INTEGER("bytes_out", REQUIRED, "The bytes sent to the client."),
    NAMED("Connection"),
};
static const struct field connections_result[] = {
    PAGE_RESULT(connection_fields),
    INTEGER("missing_nodes", REQUIRED | LIST, "The nodes that did not respond."),
    {0},
};
static const struct field connection_parameters[] = {
    STRING_IN("id", REQUIRED, 1, CLIENTS_TEXT_MAX, "The connection's id."),
    {0},
};

static json_t *describe_connection(const Flotilla__Monitor__Connection *c)
{
    return json_pack("{so sI so so so so so sb sI sI sI}", "id", value_of_text(c->id), "node",
                     (json_int_t)c->node_id, "protocol", value_of_text(c->protocol), "listener",
                     value_of_text(c->listener), "peer", value_of_text(c->peer), "user",
                     value_of_text(c->user), "client_id", value_of_text(c->client_id), "encrypted",
                     c->encrypted, "connected_ms", (json_int_t)c->connected_ms, "bytes_in",
                     (json_int_t)c->bytes_in, "bytes_out", (json_int_t)c->bytes_out);
}

static void on_connections(struct clients_req *req, int error)
{
    struct api_call *call = req->data;
    const Flotilla__Monitor__ConnectionsResponse *page = req->page;
    if (error != 0) {
        api_fail(call, error, NULL);
        return;
    }
    json_t *items = json_array();
    for (size_t i = 0; i < page->n_connections; i++)
        json_array_append_new(items, describe_connection(page->connections[i]));
    api_respond(call, json_pack("{so sI so}", "items", items, "total", (json_int_t)page->total,
                                "missing_nodes", value_of_ids(page->missing_nodes, page->n_missing_nodes)));
}

static void list_connections(struct api_call *call)
{
    struct clients_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    clients_list(call->session, req, api_string(call, "search", ""), (uint32_t)api_integer(call, "skip", 0),
                 (uint32_t)api_integer(call, "limit", API_PAGE_DEFAULT), on_connections);
}

static void on_closed(struct clients_req *req, int error)
{
    api_finish_from(req->data, error, req->error);
}

static void close_connection(struct api_call *call)
{
    struct clients_req *req = api_allocate(call, sizeof(*req));
    req->data = call;
    clients_disconnect(call->session, req, api_string(call, "id", ""), on_closed);
}

const struct api_operation monitor_operations[] = {
    {"listNodes", "GET", "/v1/nodes", "List the disk, memory and connections of each node",
     "monitor on the cluster", .result = nodes_result, .gate = API_GATE_NONE, .run = list_nodes},
    {"getHistory", "GET", "/v1/history", "Get the cluster's rates, latency and lag over the last hour",
     "monitor on the cluster", history_parameters, .result = history_result, .gate = API_GATE_NONE,
     .run = get_history},
    {"listAlerts", "GET", "/v1/alerts", "List the alerts that fire", "monitor on the cluster",
     .result = alerts_result, .gate = API_GATE_NONE, .run = list_alerts},
    {"listEvents", "GET", "/v1/events", "List what has happened to nodes, leaders, groups and alerts",
     "monitor on the cluster", events_parameters, .result = events_result, .gate = API_GATE_NONE,
     .run = list_events},
    {"listConnections", "GET", "/v1/connections", "List the client connections of all nodes",
     "describe on the cluster", connections_parameters, .result = connections_result, .gate = API_GATE_NONE,
     .run = list_connections},
    {"closeConnection", "DELETE", "/v1/connections/{id}", "Close a client connection",
     "operate on the cluster", connection_parameters, .error_if_done = ERR_NOT_FOUND, .gate = API_GATE_NONE,
     .run = close_connection},
    {0},
};
