/* Adds time limits to the wait for the routing lease; see gate.h. The limits count the ticks of a timer, so
 * the time for which the node itself was frozen does not use them up. */
#include "node/base/assert.h"
#include "node/cluster/queue_changes.h"
#include "node/cluster/role/role.h"
#include "node/env/sabotage.h"
#include "node/service/name_gate.h"
#include "node/service/service.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { TICK_MS = 50, FREEZE_MS = 200 };

struct name_gate {
    struct service *service;
    struct list waits;
    struct list confirming; /* The waits that began before the pending catch-up. */
    struct cluster_op catch_up;
    bool is_catching_up;
    struct env_timer tick; /* Runs while the gate is closed or has waits. */
    uint64_t tick_due_ns;
    int64_t closed_ms; /* For how long the lease has let no request pass. */
    uint64_t wait_count;
    struct metric waits_metric;
};

static bool has_cluster(const struct service *s)
{
    return s->cluster != NULL && !s->is_stopped;
}

bool names_are_current(const struct service *s)
{
    return has_cluster(s) && (cluster_may_route(s->cluster) || env_sabotaged(s->env, SABOTAGE_NAMES_UNGATED));
}

const char *names_error_text(int status)
{
    return status == ERR_LEADER_NOT_AVAILABLE
               ? "this node cannot confirm that its metadata is current; check "
                 "that a majority of the nodes is reachable, or use another node"
               : error_text(status);
}

void name_wait_stop(struct name_wait *wait)
{
    if (!name_wait_is_pending(wait))
        return;
    routing_wait_stop(&wait->lease);
    list_remove(&wait->node);
    wait->cb = NULL;
}

static void finish(struct name_wait *wait, int status)
{
    name_wait_cb cb = wait->cb;
    name_wait_stop(wait);
    cb(wait, status);
}

static void finish_all(struct list *waits, int status)
{
    while (!list_empty(waits))
        finish(LIST_ITEM(list_first(waits), struct name_wait, node), status);
}

static void on_leased(struct routing_wait *lease)
{
    struct name_wait *wait = container_of(lease, struct name_wait, lease);
    wait->gate->closed_ms = 0;
    finish(wait, 0);
}

static void on_caught_up(struct cluster_op *op)
{
    struct name_gate *gate = container_of(op, struct name_gate, catch_up);
    gate->is_catching_up = false;
    if (op->status == 0)
        finish_all(&gate->confirming, 0);
}

/* A node whose disk has stalled may reach the controller, and still get no lease (decision 11). ReadIndex
 * gives the same guarantee, for one round trip. */
static void ask_controller(struct name_gate *gate)
{
    while (!list_empty(&gate->waits)) {
        struct list *node = list_first(&gate->waits);
        list_remove(node);
        list_push(&gate->confirming, node);
    }
    gate->is_catching_up = true;
    cluster_catch_up(gate->service->cluster, &gate->catch_up, on_caught_up);
}

static void count_down(struct list *waits, struct list *expired)
{
    for (struct list *node = list_first(waits), *next; node != waits; node = next) {
        struct name_wait *wait = LIST_ITEM(node, struct name_wait, node);
        next = node->next;
        wait->remaining_ms -= TICK_MS;
        if (wait->remaining_ms <= 0) {
            list_remove(node);
            list_push(expired, node);
        }
    }
}

static void on_tick(struct env_timer *timer);

/* Keeps a fixed rate. On a busy node the delays of the ticks would otherwise add up, and the client would
 * give up before it got the error. */
static void schedule_tick(struct name_gate *gate, uint64_t previous_ns)
{
    uint64_t now_ns = env_now_ns(gate->service->env);
    bool was_frozen = now_ns > previous_ns + FREEZE_MS * NS_PER_MS;
    gate->tick_due_ns = (was_frozen ? now_ns : previous_ns) + TICK_MS * NS_PER_MS;
    env_timer_start(gate->service->env, &gate->tick, max_u64(gate->tick_due_ns, now_ns) - now_ns, on_tick);
}

static void on_tick(struct env_timer *timer)
{
    struct name_gate *gate = container_of(timer, struct name_gate, tick);
    struct list expired; /* A callback may start or cancel other waits. */
    list_init(&expired);
    count_down(&gate->confirming, &expired);
    count_down(&gate->waits, &expired);
    bool has_waits = !list_empty(&gate->waits) || !list_empty(&gate->confirming);
    gate->closed_ms = names_are_current(gate->service) ? 0 : gate->closed_ms + TICK_MS;
    /* A node that only checks its role has no lease, but is not cut off, so the controller can confirm. */
    if (gate->closed_ms > NAMES_BRIEF_WAIT_MS && has_cluster(gate->service) &&
        cluster_metadata_current(gate->service->cluster) && cluster_is_checking_role(gate->service->cluster))
        gate->closed_ms = NAMES_BRIEF_WAIT_MS + TICK_MS;
    if (has_waits && gate->closed_ms > NAMES_BRIEF_WAIT_MS && !gate->is_catching_up &&
        cluster_metadata_current(gate->service->cluster))
        ask_controller(gate);
    if (has_waits || gate->closed_ms > 0)
        schedule_tick(gate, gate->tick_due_ns);
    finish_all(&expired, ERR_LEADER_NOT_AVAILABLE);
}

static int64_t limit_ms(const struct name_gate *gate, const struct name_wait *wait, enum name_need need)
{
    int64_t timeout_ms = wait->timeout_ms != 0 ? wait->timeout_ms : NAMES_REQUIRED_WAIT_MS;
    if (need == NAMES_REQUIRED)
        return timeout_ms;
    int64_t outage_ms = need == NAMES_PREFERRED ? NAMES_PREFERRED_WAIT_MS : NAMES_BRIEF_WAIT_MS;
    return min_i64(outage_ms - gate->closed_ms, timeout_ms / 4); /* The request needs time to run. */
}

int names_await(struct service *s, struct name_wait *wait, enum name_need need, name_wait_cb cb)
{
    struct name_gate *gate = s->name_gate;
    ASSERT(!name_wait_is_pending(wait));
    if (names_are_current(s))
        return 0;
    if (s->draining || !has_cluster(s))
        return ERR_SHUTTING_DOWN;
    wait->remaining_ms = limit_ms(gate, wait, need);
    if (wait->remaining_ms <= 0)
        return ERR_LEADER_NOT_AVAILABLE;
    wait->gate = gate;
    wait->cb = cb;
    list_push(&gate->waits, &wait->node);
    gate->wait_count++;
    if (!env_timer_running(&gate->tick))
        schedule_tick(gate, env_now_ns(s->env));
    cluster_await_routing(s->cluster, &wait->lease, on_leased);
    return NAMES_PENDING;
}

struct name_gate *name_gate_create(struct service *s)
{
    struct name_gate *gate = memory_zalloc(sizeof *gate);
    gate->service = s;
    list_init(&gate->waits);
    list_init(&gate->confirming);
    metrics_add_counter(s->metrics, &gate->waits_metric, "flotilla_metadata_waits_total",
                        "Times that a request waited for this node to confirm that its metadata is current.",
                        "", &gate->wait_count);
    return gate;
}

void name_gate_drain(struct name_gate *gate)
{
    ASSERT(gate->service->draining);
    env_timer_stop(gate->service->env, &gate->tick);
    finish_all(&gate->confirming, ERR_SHUTTING_DOWN);
    finish_all(&gate->waits, ERR_SHUTTING_DOWN);
}

void name_gate_destroy(struct name_gate *gate)
{
    ASSERT(list_empty(&gate->waits) && !gate->is_catching_up && !env_timer_running(&gate->tick));
    metrics_remove(&gate->waits_metric);
    free(gate);
}
