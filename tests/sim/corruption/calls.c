/* Calls the nodes and waits for the results; see calls.h. */
#include "tests/sim/corruption/calls.h"
#include "node/api/call.h"
#include "node/api/operations.h"
#include "proto/util/memory.h"
#include "tests/sim/queues/sessions.h"
#include "tests/unit/monitoring_of.h"
#include <string.h>

enum { RETRY_MS = 100 };

bool calls_begin(struct run *r, struct node_call *c, struct sim_node *n)
{
    if (n == NULL)
        n = cluster_draw_node(&r->cluster, cluster_member_cores(&r->cluster));
    *c = (struct node_call){.node = n, .incarnation = n->incarnation};
    return r->history.violation[0] == '\0' && sessions_open(n, &c->session);
}

int calls_await(struct run *r, struct node_call *c)
{
    FOR_STEPS (r, RUN_CONVERGE_MS) {
        if (c->is_done)
            return c->status;
        if (c->node->node == NULL || c->node->incarnation != c->incarnation)
            return ERR_OUTCOME_UNKNOWN;
    }
    history_fail(&r->history, "no progress: node %u has not responded for %d s", c->node->id,
                 RUN_CONVERGE_MS / 1000);
    return ERR_TIMED_OUT;
}

struct operation_call {
    struct node_call call;
    json_t *body;
};

static void on_response(void *data, unsigned status, json_t *body)
{
    struct operation_call *c = data;
    c->call.is_done = true;
    c->call.status = (int)status;
    c->body = json_incref(body);
}

static void pause_before_retry(struct run *r)
{
    FOR_STEPS (r, RETRY_MS)
        continue;
}

unsigned calls_run(struct run *r, const char *operation, json_t *arguments, json_t **body)
{
    struct operation_call c;
    int status = 0;
    *body = NULL;
    FOR_STEPS (r, RUN_CONVERGE_MS) {
        if (!calls_begin(r, &c.call, NULL))
            continue;
        api_call_start(monitoring_of(c.call.session.service), operation_by_id(operation), &c.call.session,
                       json_deep_copy(arguments), 0, on_response, &c);
        status = calls_await(r, &c.call);
        json_decref(*body);
        *body = status > 0 ? c.body : NULL;
        if (status > 0 && status < 500)
            break;
        pause_before_retry(r);
    }
    json_decref(arguments);
    return status > 0 ? (unsigned)status : 0;
}

static bool has_alert(json_t *alerts, const char *code, const struct sim_node *n)
{
    size_t i;
    json_t *alert;
    json_array_foreach(json_object_get(alerts, "items"), i,
                       alert) if (strcmp(json_string_value(json_object_get(alert, "code")), code) == 0 &&
                                  (n == NULL || json_integer_value(json_object_get(alert, "node")) ==
                                                    n->first_core->id)) return true;
    return false;
}

void calls_await_alert(struct run *r, const char *code, const struct sim_node *n, bool fires)
{
    FOR_STEPS (r, RUN_CONVERGE_MS) {
        json_t *alerts;
        bool is_met =
            calls_run(r, "listAlerts", json_object(), &alerts) == 200 && has_alert(alerts, code, n) == fires;
        json_decref(alerts);
        if (is_met) {
            counters_add(r->counters, "corruption_alerts_checked", 1);
            return;
        }
        pause_before_retry(r);
    }
    history_fail(&r->history, "the alert %s %s after %d s (node %u)", code,
                 fires ? "does not fire" : "still fires", RUN_CONVERGE_MS / 1000, n != NULL ? n->id : 0);
}
