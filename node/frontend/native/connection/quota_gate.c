/* Queues a connection's requests while a quota delay is in effect; see quota_gate.h. */
#include "node/frontend/native/connection/quota_gate.h"
#include "node/base/assert.h"
#include "node/frontend/native/connection/request.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

struct held_request {
    struct list node;
    struct request *request;
    void (*start)(struct request *r);
};

void quota_gate_init(struct quota_gate *gate, struct connection *c, enum quota_kind kind,
                     void (*opened)(struct quota_gate *gate))
{
    *gate = (struct quota_gate){.connection = c, .kind = kind, .opened = opened};
    list_init(&gate->held);
}

void quota_gate_close(struct quota_gate *gate)
{
    ASSERT(list_empty(&gate->held));
    env_timer_stop(gate->connection->server->env, &gate->timer);
}

bool quota_gate_is_blocked(const struct quota_gate *gate)
{
    return env_timer_running(&gate->timer);
}

bool quota_gate_holds_requests(const struct quota_gate *gate)
{
    return !list_empty(&gate->held);
}

static void cancel_held(struct request *r)
{
    struct held_request *held = r->state;
    list_remove(&held->node);
    request_finish(r);
}

void quota_gate_reject(struct quota_gate *gate)
{
    while (!list_empty(&gate->held)) {
        struct held_request *first = LIST_ITEM(list_first(&gate->held), struct held_request, node);
        list_remove(&first->node);
        request_fail(first->request, ERR_OVERLOADED,
                     "the connection ended while the request waited for its quota");
    }
}

/* Blocks the gate while the budget is in debt, which other connections may have caused. */
static bool may_pass(struct quota_gate *gate)
{
    if (!quota_gate_is_blocked(gate))
        quota_gate_block(gate, session_turn_ms(&gate->connection->session, gate->kind));
    return !quota_gate_is_blocked(gate);
}

void quota_gate_enter(struct quota_gate *gate, struct request *r, void (*start)(struct request *r))
{
    if (may_pass(gate)) {
        start(r);
        return;
    }
    struct held_request *held = request_state(r, sizeof(*held));
    held->request = r;
    held->start = start;
    list_push(&gate->held, &held->node);
    r->cancel = cancel_held;
}

/* Starts the held requests in order. Each of them may block the gate again. */
static void on_delay_over(struct env_timer *timer)
{
    struct quota_gate *gate = container_of(timer, struct quota_gate, timer);
    if (!connection_is_open(gate->connection))
        return; /* Its session may have ended. */
    while (may_pass(gate) && !list_empty(&gate->held)) {
        struct held_request *first = LIST_ITEM(list_first(&gate->held), struct held_request, node);
        list_remove(&first->node);
        struct held_request held = *first;
        request_drop_state(held.request);
        held.start(held.request);
    }
    if (gate->opened != NULL)
        gate->opened(gate);
}

void quota_gate_block(struct quota_gate *gate, uint32_t delay_ms)
{
    if (delay_ms == 0)
        return;
    uint64_t until_ns = env_now_ns(gate->connection->server->env) + delay_ms * NS_PER_MS;
    if (quota_gate_is_blocked(gate) && until_ns <= gate->blocked_until_ns)
        return;
    gate->blocked_until_ns = until_ns;
    connection_keep_alive(gate->connection);
    env_timer_start(gate->connection->server->env, &gate->timer, delay_ms * NS_PER_MS, on_delay_over);
}

void quota_gate_expire(struct quota_gate *gate)
{
    if (quota_gate_is_blocked(gate))
        env_timer_start(gate->connection->server->env, &gate->timer, 0, on_delay_over);
}
