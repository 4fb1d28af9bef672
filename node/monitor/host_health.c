/* Combines the problems and the status of a host's cores; see host_health.h. */
#include "node/monitor/host_health.h"
#include "node/config/config.h"
#include "node/monitor/monitor.h"
#include "node/rpc/rpc.h"
#include "node/service/siblings.h"
#include "proto/cluster_health.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    PROBLEMS_TIMEOUT_MS = 2000,
    STATUS_TIMEOUT_MS = HEALTH_REPORT_TIMEOUT_MS * 7 / 10, /* The host's report must still arrive in time. */
};

static const Flotilla__Monitor__SiblingRequest__Kind kinds[] = {
    [HEALTH_PROBLEMS] = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__PROBLEMS,
    [HEALTH_STATUS] = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__STATUS,
    [HEALTH_POLLED_STATUS] = FLOTILLA__MONITOR__SIBLING_REQUEST__KIND__POLLED_STATUS,
};

struct host_health {
    const struct monitoring *monitoring;
    host_health_cb cb;
    void *data;
    const struct sibling_result *results;
    size_t count;
};

/* ---- one core ---- */

struct packed_problems {
    Flotilla__Monitor__SiblingResponse response;
    Flotilla__Monitor__Condition items[PROBLEM_KINDS], *pointers[PROBLEM_KINDS];
};

/* The result points into `list`. */
static void pack_problems(struct problem_list *list, struct packed_problems *p)
{
    flotilla__monitor__sibling_response__init(&p->response);
    p->response.problems = p->pointers;
    p->response.n_problems = list->count;
    for (unsigned i = 0; i < list->count; i++) {
        p->pointers[i] = &p->items[i];
        flotilla__monitor__condition__init(&p->items[i]);
        p->items[i].code = (char *)(uintptr_t)list->items[i].code;
        p->items[i].message = list->items[i].message;
        p->items[i].is_count = list->items[i].is_count;
    }
}

void host_health_serve(const struct monitoring *monitoring, struct rpc_call *call,
                       const Flotilla__Monitor__SiblingRequest *request)
{
    struct cluster_status status = {0};
    struct packed_problems packed;
    if (request->kind == kinds[HEALTH_STATUS])
        node_health_measure(monitoring, &status, NULL, 0);
    else if (request->kind == kinds[HEALTH_POLLED_STATUS])
        monitor_health(monitoring->monitor, &status);
    else
        node_health_problems(monitoring, &status.problems);
    pack_problems(&status.problems, &packed);
    packed.response.under_replicated = status.under_replicated;
    packed.response.uptime_ms = status.uptime_ms;
    packed.response.utilization_permille = monitor_utilization_permille(monitoring->monitor);
    rpc_respond(call, 0, &(struct rpc_body){.header = &packed.response.base});
}

/* ---- all cores ---- */

static void on_responses(void *data, const struct sibling_result *results, size_t count)
{
    struct host_health *h = data;
    h->results = results;
    h->count = count;
    h->cb(h->data, h);
    free(h);
}

void host_health_query(const struct monitoring *monitoring, enum health_detail detail, host_health_cb cb,
                       void *data)
{
    Flotilla__Monitor__SiblingRequest request = FLOTILLA__MONITOR__SIBLING_REQUEST__INIT;
    struct service *s = monitoring->service;
    const struct host_health h = {monitoring, cb, data, NULL, 0};
    request.kind = kinds[detail];
    siblings_ask(s, siblings_cores(s), &request,
                 detail == HEALTH_PROBLEMS ? PROBLEMS_TIMEOUT_MS : STATUS_TIMEOUT_MS, on_responses,
                 memory_dup(&h, sizeof(h)));
}

/* Core 0 reports the wanted cores that are not members yet. */
static void add_absence(const struct service *s, const struct sibling_result *result,
                        struct problem_list *list)
{
    unsigned core = result->core;
    /* A surplus core disappears when it has been vacated. */
    if (core >= s->config->cores && result->status != ERR_TIMED_OUT)
        return;
    if (rpc_peer_session(s->rpc, node_id_of(host_of_node(s->config->node_id), core)) == 0)
        problem_add(list, PROBLEM_STARTING, "core %u has not started yet", core);
    else if (result->status == ERR_SHUTTING_DOWN)
        problem_add(list, PROBLEM_STARTING, "core %u is stopping or restarting", core);
    else
        problem_add(list, PROBLEM_CORE_UNRESPONSIVE, "core %u does not respond", core);
}

/* Returns the core's problem with this code, or NULL. `response` may be NULL. */
static const Flotilla__Monitor__Condition *find_problem(const Flotilla__Monitor__SiblingResponse *response,
                                                        const char *code)
{
    for (size_t i = 0; response != NULL && i < response->n_problems; i++)
        if (strcmp(response->problems[i]->code, code) == 0)
            return response->problems[i];
    return NULL;
}

/* Takes the message of the first core that has the problem. Unless all cores have the same message, it may
 * count only that core's replicas, and therefore names the core. */
static void add_problem(const Flotilla__Monitor__SiblingResponse *const *responses, enum problem_kind kind,
                        const char *code, struct problem_list *list)
{
    const Flotilla__Monitor__Condition *first = NULL;
    unsigned first_core = 0, affected = 0, identical = 0, responding = 0;
    for (unsigned core = 0; core < HOST_CORES_MAX; core++) {
        const Flotilla__Monitor__Condition *problem = find_problem(responses[core], code);
        responding += responses[core] != NULL;
        if (problem == NULL)
            continue;
        if (affected++ == 0) {
            first = problem;
            first_core = core;
        }
        identical += strcmp(problem->message, first->message) == 0;
    }
    if (first == NULL)
        return;

    /* A count describes one core, even if all cores have the same number. */
    if (responding == 1 || (identical == responding && !first->is_count))
        problem_add(list, kind, "%s", first->message);
    else if (affected == 1)
        problem_add(list, kind, "core %u: %s", first_core, first->message);
    else
        problem_add(list, kind, "core %u: %s; likewise on %u more", first_core, first->message, affected - 1);
}

static void merge_problems(const struct host_health *h, struct problem_list *list)
{
    const struct service *s = h->monitoring->service;
    const Flotilla__Monitor__SiblingResponse *responses[HOST_CORES_MAX] = {0};
    struct problem_list merged = {.count = 0};
    struct packed_problems own;
    uint32_t own_core = core_of_node(s->config->node_id);
    if (h->count == 0)
        return;
    pack_problems(list, &own);
    responses[own_core] = &own.response;
    for (size_t i = 0; i < h->count; i++)
        responses[h->results[i].core] = h->results[i].response;
#define X(name, code, severity, advice) add_problem(responses, PROBLEM_##name, code, &merged);
    PROBLEM_TABLE(X)
#undef X
    for (size_t i = 0; i < h->count; i++)
        if (h->results[i].status != 0)
            add_absence(s, &h->results[i], &merged);
    list->count = 0;
    for (int is_ready = 0; is_ready < 2; is_ready++)
        for (unsigned i = 0; i < merged.count; i++)
            if ((merged.items[i].severity != SEVERITY_NOT_READY) == is_ready)
                list->items[list->count++] = merged.items[i];
}

void host_health_problems(const struct host_health *h, struct problem_list *list)
{
    node_health_problems(h->monitoring, list);
    merge_problems(h, list);
    node_health_hide_users(list);
}

uint32_t host_health_complete(const struct host_health *h, struct cluster_status *status)
{
    uint32_t busiest = monitor_utilization_permille(h->monitoring->monitor);
    merge_problems(h, &status->problems);
    for (size_t i = 0; i < h->count; i++) {
        const Flotilla__Monitor__SiblingResponse *r = h->results[i].response;
        if (r == NULL)
            continue;
        status->under_replicated += r->under_replicated;
        status->uptime_ms = max_u64(status->uptime_ms, r->uptime_ms);
        busiest = (uint32_t)max_u64(busiest, r->utilization_permille);
    }
    return busiest;
}
