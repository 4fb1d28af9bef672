#include "node/api/operations.h"
#include "proto/util/units.h"
#include "tests/sim/api/caller.h"
#include "tests/sim/queues/sessions.h"
#include "tests/unit/monitoring_of.h"

enum { PAUSE_MAX_MS = 100, PATIENCE_MAX_MS = 300 };

static uint64_t now_ms(const struct caller *c)
{
    return sim_now_ns(c->cluster->sim) / NS_PER_MS;
}

static void on_done(void *data, unsigned status, json_t *body)
{
    struct caller *c = data;
    c->call = NULL;
    c->due_ms = now_ms(c) + sim_random(c->cluster->sim, PAUSE_MAX_MS);
    c->check(c, status, body);
}

bool caller_connect_if_due(struct caller *c)
{
    if (c->call != NULL || now_ms(c) < c->due_ms)
        return false;
    c->node = cluster_draw_core(&c->cluster->nodes[sim_random(c->cluster->sim, c->cluster->count)]);
    c->incarnation = c->node->incarnation;
    return sessions_open(c->node, &c->session);
}

void caller_start(struct caller *c, const char *operation, json_t *arguments, caller_cb check)
{
    c->check = check;
    c->started_ms = now_ms(c);
    c->due_ms = c->started_ms + sim_random(c->cluster->sim, PATIENCE_MAX_MS);
    c->call = api_call_start(monitoring_of(c->session.service), operation_by_id(operation), &c->session,
                             arguments, 0, on_done, c);
}

bool caller_has_call(struct caller *c)
{
    if (c->call != NULL && (c->node->node == NULL || c->node->incarnation != c->incarnation))
        c->call = NULL;
    return c->call != NULL;
}

void caller_cancel_if_due(struct caller *c)
{
    if (caller_has_call(c) && now_ms(c) >= c->due_ms && cluster_node_is_up(c->node) &&
        !api_is_canceled(c->call))
        async_cancel(&c->call->async);
}
