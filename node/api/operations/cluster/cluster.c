/* The operations that describe the cluster: its health, from the reports of all reachable nodes, and the
 * addresses for clients. */
#include "node/api/operations.h"
#include "node/config/config.h"
#include "node/monitor/status_report.h"
#include "node/service/addresses.h"
#include "node/service/metadata_view.h"
#include "node/session/authorize.h"
#include "proto/cluster_health.h"
#include "proto/security/base64.h"
#include <stdio.h>
#include <string.h>

enum { REPORT_ARENA_BYTES = 1 << 20, REPORTS_ARENA_BYTES = 32 << 20 };

static const struct field listener_fields[] = {
    STRING("name", REQUIRED, "The listener's name."),
    STRING("protocol", REQUIRED, "Its protocol, such as native or kafka."),
    STRING("security", REQUIRED, "Its security setting."),
    STRING("host", REQUIRED, "Its advertised host."),
    INTEGER("port", REQUIRED, "Its advertised port."),
    NAMED("Listener"),
};

static const struct field node_fields[] = {
    INTEGER("id", REQUIRED, "The node's id."),
    STRING("state", REQUIRED, "active, joining or leaving."),
    STRING("host", REQUIRED, "Its advertised host."),
    INTEGER("port", REQUIRED, "Its port for the native protocol, or 0."),
    BOOLEAN("alive", REQUIRED, "True if the other nodes can reach it."),
    BOOLEAN("answered", REQUIRED, "True if it has sent its own report for this result."),
    BOOLEAN("voter", REQUIRED, "True if it votes on the cluster metadata."),
    BOOLEAN("draining", REQUIRED, "True if it gives up its leaderships."),
    STRING("rack", REQUIRED, "Its rack; may be empty."),
    STRING("version", REQUIRED, "Its software version; empty before its first start."),
    INTEGER("max_feature_level", OPTIONAL, "The highest feature level that it supports."),
    INTEGER("uptime_ms", OPTIONAL, "The time since its start."),
    INTEGER("cores", REQUIRED, "The number of its cores that run and can be reached."),
    INTEGER("wanted_cores", OPTIONAL, "The number that its setting cores asks for."),
    NUMBER("utilization", OPTIONAL,
           "The share of the last 5 s, from 0 to 1, in which its busiest core was busy."),
    INTEGER("replicas", OPTIONAL, "The number of replicas that it holds."),
    INTEGER("leaders", OPTIONAL, "The number of partitions that it leads."),
    INTEGER("preferred_leaders", OPTIONAL, "The number of partitions whose preferred leader it is."),
    OBJECT("listeners", REQUIRED | LIST, listener_fields, "Its listeners, once it has published them."),
    NAMED("ClusterNode"),
};

static const struct field problem_fields[] = {
    INTEGER("node", OPTIONAL, "The affected node, unless the problem concerns the whole cluster."),
    STRING("code", REQUIRED, "The problem's stable name."),
    STRING("severity", REQUIRED, "warning or error."),
    STRING("message", REQUIRED, "A description."),
    STRING("advice", REQUIRED, "The next step."),
    NAMED("HealthProblem"),
};

static const struct field cluster_fields[] = {
    STRING("id", REQUIRED, "The cluster's id."),
    INTEGER("node", REQUIRED, "The responding node."),
    INTEGER("controller", REQUIRED, "The node that leads the metadata log, or 0."),
    BOOLEAN("healthy", REQUIRED, "True if there are no problems other than warnings."),
    OBJECT("problems", REQUIRED | LIST, problem_fields, "The problems of each node, then of the cluster."),
    OBJECT("nodes", REQUIRED | LIST, node_fields, "All nodes, by id."),
    INTEGER("feature_level", OPTIONAL, "The feature level. Like the counts, it needs loaded metadata."),
    STRING("role", OPTIONAL,
           "primary, waiting, outdated, unassigned, demoted, resuming, superseded, restoring or standby."),
    INTEGER("topics", OPTIONAL, "The number of topics."),
    INTEGER("partitions", OPTIONAL, "The number of partitions."),
    INTEGER("leaderless", OPTIONAL, "The number of partitions without a leader."),
    INTEGER("under_replicated", OPTIONAL,
            "The partitions with a replica out of sync, if all leaders answered."),
    INTEGER("moving", OPTIONAL, "The number of partitions that are moving."),
    NAMED("Cluster"),
};

/* ---- one node's report ---- */

static enum status_report_kind kind_of(const struct api_call *call)
{
    return api_boolean(call, "brief") ? STATUS_REPORT_BRIEF : STATUS_REPORT_POLLED;
}

static void on_prepared(void *data, const struct host_health *health)
{
    struct api_call *call = data;
    Flotilla__ClusterStatusResponse report;
    struct arena arena;
    arena_init(&arena, REPORT_ARENA_BYTES);
    int rv = status_report_build(call->monitoring, call->session, kind_of(call), health, &arena, &report);
    if (rv != 0) {
        api_fail(call, rv, NULL);
    } else {
        size_t size = protobuf_c_message_get_packed_size(&report.base);
        uint8_t *packed = api_allocate(call, size);
        char *text = api_allocate(call, BASE64_TEXT_SIZE(size));
        base64_encode(packed, protobuf_c_message_pack(&report.base, packed), text);
        api_respond(call, json_pack("{ss}", "report", text));
    }
    arena_close(&arena);
}

static void report_status(struct api_call *call)
{
    status_report_prepare(call->monitoring, call->session, kind_of(call), on_prepared, call);
}

const struct api_operation status_report_operations[] = {
    {"reportStatus", "GET", .parameters = (const struct field[]){BOOLEAN("brief", OPTIONAL, ""), {0}},
     .result = (const struct field[]){STRING("report", REQUIRED, "A ClusterStatusResponse in base64."), {0}},
     .relay_timeout_ms = HEALTH_REPORT_TIMEOUT_MS, .gate = API_GATE_NONE, .run = report_status},
    {0},
};

/* ---- collecting the reports ---- */

struct survey {
    struct arena arena;
    struct health_report *reports; /* The first is this node's. */
    size_t count, pending;
};

struct query {
    struct api_call *call;
    struct health_report *report;
};

static void end_query(struct api_call *call)
{
    struct survey *s = call->state;
    if (--s->pending > 0)
        return;
    json_t *result = cluster_health_describe(s->reports, s->count, true);
    arena_close(&s->arena);
    api_respond(call, result);
}

static void query_others(struct api_call *call);

static void on_report(void *data, unsigned status, json_t *body)
{
    struct query *q = data;
    struct survey *s = q->call->state;
    const json_t *text = json_object_get(body, "report");
    const char *detail = json_string_value(json_object_get(body, "detail"));
    size_t length = json_string_length(text);
    uint8_t *packed = status < 400 && length > 0 ? arena_alloc(&s->arena, length) : NULL;
    ssize_t size = packed != NULL ? base64_decode(json_string_value(text), length, packed, length) : -1;
    if (size >= 0)
        q->report->status =
            flotilla__cluster_status_response__unpack(arena_allocator(&s->arena), (size_t)size, packed);
    snprintf(q->report->failure, sizeof(q->report->failure), "%s", detail != NULL ? detail : "");
    if (q->report == s->reports)
        query_others(q->call);
    else
        end_query(q->call);
}

static void query_node(struct api_call *call, uint32_t node_id, bool is_brief)
{
    struct survey *s = call->state;
    struct query *q = api_allocate(call, sizeof(*q));
    *q = (struct query){call, &s->reports[s->count++]};
    q->report->node_id = host_of_node(node_id);
    s->pending++;
    api_run_on(call, node_id, status_report_operations, json_pack("{sb}", "brief", is_brief), on_report, q);
}

/* Continues after this host's own report, which is still pending. */
static void query_others(struct api_call *call)
{
    struct survey *s = call->state;
    const struct health_report first = s->reports[0];
    const Flotilla__ClusterStatusResponse *own = first.status;
    if (own == NULL) {
        arena_close(&s->arena);
        api_fail(call, ERR_TOO_LARGE, first.failure);
        return;
    }
    s->reports = api_allocate(call, (own->n_nodes + 1) * sizeof(*s->reports));
    s->reports[0] = first;
    for (size_t i = 0; i < own->n_nodes; i++) {
        uint32_t host_id = own->nodes[i]->node->id, node_id = view_live_core(call->service, host_id);
        if (own->nodes[i]->node->alive && host_id != first.node_id)
            query_node(call, node_id != 0 ? node_id : host_id, cluster_health_is_authoritative(own));
    }
    end_query(call);
}

static void get_cluster(struct api_call *call)
{
    struct survey *s = call->state = api_allocate(call, sizeof(*s));
    int denial = authorize(call->session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    if (denial != 0) {
        api_fail(call, denial, NULL);
        return;
    }
    arena_init(&s->arena, REPORTS_ARENA_BYTES);
    s->reports = api_allocate(call, sizeof(*s->reports));
    query_node(call, call->service->config->node_id, false);
}

/* ---- the addresses for clients ---- */

static const struct field endpoints_fields[] = {
    STRING("urls", REQUIRED | LIST,
           "The URLs of the live nodes, on the listeners with the name of this one."),
    BOOLEAN("ready", REQUIRED, "False while this node is stopping or has no contact with a majority."),
    STRING("founding_id", OPTIONAL, "Differs between any two clusters. Absent while a new cluster starts."),
    NAMED("Endpoints"),
};

/* Reads only this node's memory, because clients take a late response as a sign that the node is frozen. */
static void get_endpoints(struct api_call *call)
{
    const struct service *s = call->service;
    struct node_view *hosts = api_allocate(call, view_max_nodes(s) * sizeof(*hosts));
    const size_t count = view_hosts(s, hosts);
    json_t *urls = json_array();
    for (size_t i = 0; i < count; i++) {
        const Flotilla__ListenerRecord *e =
            hosts[i].is_alive ? service_node_listener(call->session, hosts[i].live_node_id, PROTOCOL_HTTP)
                              : NULL;
        if (e != NULL)
            json_array_append_new(urls,
                                  json_sprintf(strchr(e->host, ':') != NULL ? "%s://[%s]:%u" : "%s://%s:%u",
                                               (int)e->security == LISTENER_PLAINTEXT ? "http" : "https",
                                               e->host, (unsigned)e->port));
    }
    char id[VIEW_FOUNDING_ID_SIZE];
    api_respond(call, json_pack("{so sb ss*}", "urls", urls, "ready", service_is_ready_for_clients(s),
                                "founding_id", view_founding_id_text(s, id)));
}

const struct api_operation cluster_operations[] = {
    {"getCluster", "GET", "/v1/cluster", "Describe the nodes and their health", "monitor on the cluster",
     .result = cluster_fields, .gate = API_GATE_NONE, .run = get_cluster},
    {"getEndpoints", "GET", "/v1/endpoints",
     "List the URLs of the live nodes, and check that this one is ready", "none", .result = endpoints_fields,
     .gate = API_GATE_NONE, .run = get_endpoints},
    {0},
};
