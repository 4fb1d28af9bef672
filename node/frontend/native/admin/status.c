/* Handles CLUSTER_STATUS, which reports the state as this node knows it. */
#include "node/frontend/native/dispatch.h"
#include "node/frontend/native/node_info.h"
#include "node/service/access/authorize.h"
#include "node/service/addresses.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"
#include "proto/label.h"
#include <stdio.h>
#include <string.h>

/* ---- cluster ---- */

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

static bool fill_nodes(struct request *r, const struct node_infos *all, const struct cluster_status *totals,
                       Flotilla__ClusterStatusResponse *response)
{
    const struct service *s = r->server->service;
    Flotilla__NodeStatus *nodes = request_array(r, all->count, sizeof(*nodes));
    response->nodes = request_array(r, all->count, sizeof(*response->nodes));
    if (nodes == NULL || response->nodes == NULL)
        return false;

    for (size_t i = 0; i < all->count; i++) {
        const struct node_view *node = &all->views[i];
        flotilla__node_status__init(&nodes[i]);
        nodes[i].node = all->infos[i];
        if (!fill_listeners(r, &nodes[i]))
            return false;
        nodes[i].max_feature_level = view_max_feature_level(s, node->id);
        nodes[i].leads = node->leaders;
        nodes[i].replicas = node->replicas;
        nodes[i].preferred = node->preferred_leaders;
        nodes[i].state = node->meta != NULL ? node->meta->state : NODE_ACTIVE;
        nodes[i].is_learner = node->is_learner;
        if (node->meta != NULL && node->meta->software != NULL)
            nodes[i].software = node->meta->software;
        if (node->id == s->config->node_id)
            nodes[i].uptime_ms = totals->uptime_ms;
        response->nodes[i] = &nodes[i];
    }
    response->n_nodes = all->count;
    response->topics = totals->topics;
    response->partitions = totals->partitions;
    response->leaderless = totals->leaderless;
    response->under_replicated = totals->under_replicated;
    response->moving = totals->moving;
    response->on_retired_nodes = totals->on_retired_nodes;
    response->without_majority = totals->without_majority;
    return true;
}

/* Adds this node's problems to the response, which then points into `list`. Returns false if the arena is
 * full. */
static bool fill_problems(struct request *r, struct problem_list *list,
                          Flotilla__ClusterStatusResponse *response)
{
    Flotilla__NodeProblem *problems = request_array(r, PROBLEM_KINDS, sizeof(*problems));
    response->problems = request_array(r, PROBLEM_KINDS, sizeof(*response->problems));
    if (problems == NULL || response->problems == NULL)
        return false;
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
    const struct service *s = r->server->service;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ClusterStatusResponse response = FLOTILLA__CLUSTER_STATUS_RESPONSE__INIT;
    struct node_infos all;
    struct cluster_status totals;
    int error = node_infos_build(r, &all)
                    ? view_cluster_status(request_session(r), &totals, all.views, all.count)
                    : ERR_TOO_LARGE;
    if (error == 0 &&
        !(fill_nodes(r, &all, &totals, &response) && fill_problems(r, &totals.problems, &response)))
        error = ERR_TOO_LARGE;
    if (error != 0) {
        request_fail(r, error, NULL);
        return;
    }
    response.status = &status;
    response.metadata_missing = !view_is_loaded(s);
    response.cluster_id = (char *)(uintptr_t)s->config->cluster_id;
    response.controller_id = view_controller(s);
    response.feature_level = view_feature_level(s);
    response.answered_by = s->config->node_id;
    request_respond(r, &response.base);
}
