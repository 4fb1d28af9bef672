/* Liveness probes. One round of pings runs at a time. A probe that starts during a round waits for the next
 * one, because a peer may have responded in this round and exited since. */
#include "node/rpc/internal.h"
#include "proto/node_id.h"
#include "proto/util/units.h"

/* A running peer responds within one loop iteration. A frozen one must not delay the callers for long. */
enum { ROUND_TIMEOUT_MS = 50 };
/* Clients cause probes, so a large cluster limits its rounds to 4,000 pings per second. */
enum { UNLIMITED_PINGS_MAX = 6, PING_COST_NS = 250000 };
/* With more peers, that limit would delay clients for up to half a second. The cores of a host exit together,
 * so the first stands for all. */
enum { ALL_CORES_PEERS_MAX = 128 };

static void schedule_round(struct rpc *rpc);

static void on_finish(struct env_task *task)
{
    struct rpc *rpc = container_of(task, struct rpc, liveness.finish);
    struct liveness *l = &rpc->liveness;
    struct list finished;
    env_timer_stop(rpc->options.env, &l->timeout);
    l->awaited_peers = 0;
    list_move(&l->current, &finished);
    while (!list_empty(&finished)) {
        struct rpc_probe *probe = LIST_ITEM(list_first(&finished), struct rpc_probe, node);
        list_remove(&probe->node);
        probe->cb(probe);
    }
    l->is_running = false;
    schedule_round(rpc);
}

/* The callbacks are deferred so that they see the effects of all events of this loop iteration. */
static void finish_round(struct rpc *rpc)
{
    env_defer(rpc->options.env, &rpc->liveness.finish, on_finish);
}

static void on_timeout(struct env_timer *timer)
{
    finish_round(container_of(timer, struct rpc, liveness.timeout));
}

static void on_start(struct env_task *task)
{
    struct rpc *rpc = container_of(task, struct rpc, liveness.start);
    struct liveness *l = &rpc->liveness;
    const struct rpc_message ping = {.type = FRAME_PEER_PING, .correlation = ++l->round};
    list_move(&l->next, &l->current);
    l->awaited_peers = 0;
    LIST_FOR_EACH (node, &rpc->peers) {
        struct rpc_peer *p = LIST_ITEM(node, struct rpc_peer, node);
        bool is_probed = rpc->peer_count <= ALL_CORES_PEERS_MAX || core_of_node(p->id) == 0;
        bool is_sent = is_probed && !p->is_silent && peer_send(p, &ping) == 0;
        p->probe_round = is_sent ? l->round : 0;
        l->awaited_peers += is_sent;
    }
    if (l->awaited_peers > UNLIMITED_PINGS_MAX)
        l->not_before_ns = env_now_ns(rpc->options.env) + (uint64_t)l->awaited_peers * PING_COST_NS;
    if (l->awaited_peers == 0)
        finish_round(rpc);
    else
        env_timer_start(rpc->options.env, &l->timeout, ROUND_TIMEOUT_MS * NS_PER_MS, on_timeout);
}

static void on_pause_over(struct env_timer *timer)
{
    on_start(&container_of(timer, struct liveness, timeout)->start);
}

static void schedule_round(struct rpc *rpc)
{
    struct liveness *l = &rpc->liveness;
    if (l->is_running || list_empty(&l->next))
        return;
    l->is_running = true;
    uint64_t now_ns = env_now_ns(rpc->options.env);
    if (now_ns < l->not_before_ns)
        env_timer_start(rpc->options.env, &l->timeout, l->not_before_ns - now_ns, on_pause_over);
    else
        env_defer(rpc->options.env, &l->start, on_start);
}

void rpc_probe_start(struct rpc *rpc, struct rpc_probe *probe, void (*cb)(struct rpc_probe *probe))
{
    probe->cb = cb;
    list_push(&rpc->liveness.next, &probe->node);
    schedule_round(rpc);
}

void rpc_probe_stop(struct rpc_probe *probe)
{
    list_remove(&probe->node);
}

static void stop_awaiting(struct rpc_peer *p)
{
    struct liveness *l = &p->rpc->liveness;
    p->probe_round = 0;
    if (l->awaited_peers > 0 && --l->awaited_peers == 0)
        finish_round(p->rpc);
}

void liveness_peer_responded(struct rpc_peer *p, uint64_t correlation)
{
    if (p->probe_round != 0 && p->probe_round == correlation)
        stop_awaiting(p);
}

void liveness_peer_lost(struct rpc_peer *p)
{
    if (p->probe_round != 0)
        stop_awaiting(p);
}

uint64_t rpc_peer_received_ms(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL ? p->received_ms : 0;
}

bool rpc_peer_is_silent(const struct rpc *rpc, uint32_t node_id)
{
    const struct rpc_peer *p = peer_find(rpc, node_id);
    return p != NULL && p->is_silent;
}

void rpc_set_peer_silent(struct rpc *rpc, uint32_t node_id, bool is_silent)
{
    struct rpc_peer *p = peer_find(rpc, node_id);
    if (p == NULL || p->is_silent == is_silent)
        return;
    p->is_silent = is_silent;
    if (!is_silent)
        return;
    liveness_peer_lost(p);
    request_expire_for_leader(p);
    NOTIFY_OBSERVERS(rpc, peer_silent, node_id);
}

void liveness_init(struct rpc *rpc)
{
    rpc->liveness.round = KEEPALIVE_CORRELATION;
    list_init(&rpc->liveness.current);
    list_init(&rpc->liveness.next);
}

void liveness_close(struct rpc *rpc)
{
    struct liveness *l = &rpc->liveness;
    ASSERT(list_empty(&l->next) && list_empty(&l->current));
    l->awaited_peers = 0; /* Closing the links must not finish a round. */
    env_timer_stop(rpc->options.env, &l->timeout);
    env_task_stop(rpc->options.env, &l->start);
    env_task_stop(rpc->options.env, &l->finish);
}
