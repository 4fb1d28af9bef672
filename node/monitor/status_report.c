/* Builds this node's status report; see status_report.h. */
#include "node/monitor/status_report.h"
#include "node/cluster/role/role.h"
#include "node/config/config.h"
#include "node/monitor/limit_gauges.h"
#include "node/monitor/monitor.h"
#include "node/service/addresses.h"
#include "node/session/authorize.h"
#include "proto/error.h"
#include <string.h>

void status_report_node(const struct session *session, const struct node_view *node, Flotilla__NodeInfo *info)
{
    flotilla__node_info__init(info);
    info->id = node->id;
    info->alive = node->is_alive;
    if (node->meta == NULL) { /* Port 0 means that clients cannot connect yet. */
        info->host = (char *)(uintptr_t)node->peer_host;
        return;
    }
    struct node_address address = service_node_address(session, node->id, PROTOCOL_NATIVE);
    info->host = (char *)(uintptr_t)address.host;
    info->port = address.port;
    info->rack = node->meta->rack;
    info->draining = node->meta->draining;
}

static bool add_listeners(const struct session *session, struct arena *arena, Flotilla__NodeStatus *node)
{
    unsigned count;
    Flotilla__ListenerRecord *const *listeners = service_node_listeners(session, node->node->id, &count);
    Flotilla__ListenerInfo *infos = arena_alloc(arena, count * sizeof(*infos));
    node->listeners = arena_alloc(arena, count * sizeof(*node->listeners));
    if (infos == NULL || node->listeners == NULL)
        return false;
    for (unsigned i = 0; i < count; i++) {
        flotilla__listener_info__init(&infos[i]);
        infos[i].name = listeners[i]->name;
        infos[i].protocol = listeners[i]->protocol;
        infos[i].redirects = listeners[i]->redirects;
        infos[i].security = (char *)(uintptr_t)listener_security_name(listeners[i]->security);
        infos[i].host = listeners[i]->host;
        infos[i].port = listeners[i]->port;
        node->listeners[node->n_listeners++] = &infos[i];
    }
    return true;
}

static void default_to_native_listener(Flotilla__NodeInfo *info, const Flotilla__NodeRecord *node)
{
    for (size_t i = 0; info->port == 0 && i < node->n_listeners; i++) {
        if (strcmp(node->listeners[i]->protocol, PROTOCOL_NATIVE) == 0) {
            info->host = node->listeners[i]->host;
            info->port = node->listeners[i]->port;
        }
    }
}

/* Returns NULL if the arena is full. */
static Flotilla__NodeStatus *describe_node(const struct session *session, enum status_report_kind kind,
                                           struct arena *arena, const struct node_view *view)
{
    Flotilla__NodeStatus *node = arena_alloc(arena, sizeof(*node));
    Flotilla__NodeInfo *info = arena_alloc(arena, sizeof(*info));
    if (node == NULL || info == NULL)
        return NULL;
    flotilla__node_status__init(node);
    flotilla__node_info__init(info);
    node->node = info;
    info->id = view->id;
    info->alive = view->is_alive;
    node->cores = view->live_cores;
    node->unreachable_cores = view->unreachable_cores;
    if (kind == STATUS_REPORT_BRIEF && !nodes_share_host(view->id, session->service->config->node_id))
        return node;
    status_report_node(session, view, info);
    if (kind != STATUS_REPORT_NATIVE && view->meta != NULL)
        default_to_native_listener(info, view->meta);
    node->max_feature_level = view_max_feature_level(session->service, view->id);
    node->leads = view->leaders;
    node->replicas = view->replicas;
    node->preferred = view->preferred_leaders;
    node->state = view->meta != NULL ? view->meta->state : NODE_ACTIVE;
    node->wanted_cores = view->meta != NULL ? view->meta->cores : 0;
    node->is_learner = view->is_learner;
    if (view->meta != NULL && view->meta->software != NULL)
        node->software = view->meta->software;
    return add_listeners(session, arena, node) ? node : NULL;
}

/* The report then points into `list`. Returns false if the arena is full. */
static bool add_problems(struct arena *arena, struct problem_list *list,
                         Flotilla__ClusterStatusResponse *report)
{
    Flotilla__NodeProblem *problems = arena_alloc(arena, list->count * sizeof(*problems));
    report->problems = arena_alloc(arena, list->count * sizeof(*report->problems));
    if (problems == NULL || report->problems == NULL)
        return false;
    for (unsigned i = 0; i < list->count; i++) {
        flotilla__node_problem__init(&problems[i]);
        problems[i].code = (char *)(uintptr_t)list->items[i].code;
        problems[i].message = list->items[i].message;
        problems[i].advice = (char *)(uintptr_t)list->items[i].advice;
        problems[i].warning = list->items[i].severity == SEVERITY_WARNING;
        report->problems[report->n_problems++] = &problems[i];
    }
    return true;
}

void status_report_prepare(const struct monitoring *monitoring, const struct session *session,
                           enum status_report_kind kind, host_health_cb cb, void *data)
{
    /* status_report_build records a denial. */
    if (!authorize_permits(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME))
        cb(data, NULL);
    else
        host_health_query(monitoring, kind == STATUS_REPORT_NATIVE ? HEALTH_STATUS : HEALTH_POLLED_STATUS, cb,
                          data);
}

int status_report_build(const struct monitoring *monitoring, const struct session *session,
                        enum status_report_kind kind, const struct host_health *health, struct arena *arena,
                        Flotilla__ClusterStatusResponse *report)
{
    const struct service *s = session->service;
    struct node_view *views = arena_alloc(arena, view_max_nodes(s) * sizeof(*views));
    struct cluster_status *totals = arena_alloc(arena, sizeof(*totals));
    flotilla__cluster_status_response__init(report);
    report->nodes = arena_alloc(arena, view_max_nodes(s) * sizeof(*report->nodes));
    if (views == NULL || totals == NULL || report->nodes == NULL)
        return ERR_TOO_LARGE;
    report->n_nodes = view_hosts(s, views);
    int denial = kind == STATUS_REPORT_NATIVE
                     ? node_health_describe(monitoring, session, totals, views, report->n_nodes)
                     : monitor_cluster_status(monitoring->monitor, session, totals, views, report->n_nodes);
    if (denial != 0)
        return denial;
    if (health == NULL)
        return ERR_CLUSTER_DENIED;
    uint32_t self = host_of_node(s->config->node_id), utilization = host_health_complete(health, totals);
    for (size_t i = 0; i < report->n_nodes; i++) {
        if ((report->nodes[i] = describe_node(session, kind, arena, &views[i])) == NULL)
            return ERR_TOO_LARGE;
        if (views[i].id != self)
            continue;
        report->nodes[i]->uptime_ms = totals->uptime_ms;
        report->nodes[i]->utilization_permille = utilization;
    }
    report->cluster_id = (char *)(uintptr_t)s->config->cluster_id;
    report->answered_by = self;
    report->controller_id = host_of_node(view_controller(s));
    report->feature_level = view_feature_level(s);
    report->metadata_missing = !view_is_loaded(s);
    report->role = (char *)(uintptr_t)role_name(cluster_role(s->cluster));
    report->topics = totals->topics;
    report->partitions = totals->partitions;
    report->leaderless = totals->leaderless;
    report->under_replicated = totals->under_replicated;
    report->moving = totals->moving;
    report->on_retired_nodes = totals->on_retired_nodes;
    report->without_majority = totals->without_majority;
    if (!limit_gauges_may_name_users(session))
        node_health_hide_users(&totals->problems);
    return add_problems(arena, &totals->problems, report) ? 0 : ERR_TOO_LARGE;
}
