/* Makes all nodes hold their proposals at one instant.
 *
 * The nodes are asked in waves, the slowest first, and a wave begins when the one before it has confirmed.
 * The clients of a node therefore wait only for nodes that have recently been about as fast, or faster. Times
 * decide only whether an attempt succeeds, and never whether a cut is consistent. */
#include "node/archive/backup/internal.h"
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "node/cluster/cluster.h"
#include "node/env/sabotage.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { WAVE_MIN_MS = 10, WAVE_FACTOR = 4 };

/* A request of the controller leads to HOLDING, the end of the last wave to RELEASING, and the response to
 * IDLE. A new request first cancels the current one. */
enum {
    IDLE,      /* No request is being served. */
    HOLDING,   /* A wave waits for the confirmations of its nodes. */
    RELEASING, /* The instant has passed, and the releases are being sent. */
};

struct held_node {
    uint32_t id;
    uint64_t response_ms;   /* The longest recent response time, which halves with each quick response. */
    uint64_t unanswered_ms; /* The env_now_ms of the first hold since the node's last response, or 0. */
    uint64_t wave_ms;       /* The timeout of the node's wave, which also identifies the wave. */
    bool is_expected;       /* The node's wave waits for it. */
    bool is_pending, is_holding;
};

struct conductor {
    struct backup *backup;
    struct env *env;
    struct held_node *nodes;
    unsigned count;
    /* How long a wave may last once any node is holding. It grows if late nodes have cost a restore point. */
    uint64_t tolerance_ms;

    struct state_machine machine;
    uint64_t round, confirmed_round; /* Those of the request. */
    bool is_retry;                   /* Late nodes may have cost the previous round its restore point. */
    bool has_holder;
    uint64_t wave_ms, wave_began_ms; /* The timeout and the start of the current wave. */
    unsigned pending, released;
    struct env_timer timer;
    struct responder responder;
    Flotilla__Archive__Conducted result;
};

static const struct sm_state states[] = {
    [IDLE] = {"idle", SM_BIT(HOLDING)},
    [HOLDING] = {"holding", SM_BIT(RELEASING) | SM_BIT(IDLE)},
    [RELEASING] = {"releasing", SM_BIT(IDLE)},
};

static void check_conductor(const struct state_machine *m)
{
    const struct conductor *c = container_of(m, struct conductor, machine);

    ASSERT((c->result.node_ids != NULL) == sm_is(m, RELEASING));
    ASSERT(c->result.n_node_ids == 0);
    /* No node is released before the last wave has ended. */
    ASSERT(!sm_is(m, RELEASING) || (c->pending == 0 && c->wave_ms == WAVE_MIN_MS));
}

static const struct sm_type conductor_type = SM_TYPE("backup conductor", states, check_conductor);

static struct held_node *find_node(const struct conductor *c, uint32_t id)
{
    for (unsigned i = 0; i < c->count; i++)
        if (c->nodes[i].id == id)
            return &c->nodes[i];
    return NULL;
}

static void move_to_earlier_wave(struct held_node *n)
{
    n->response_ms = max_u64(n->response_ms, n->wave_ms);
}

static void finish(struct conductor *c, int status)
{
    Flotilla__Archive__Response response = FLOTILLA__ARCHIVE__RESPONSE__INIT;
    response.conducted = &c->result;
    responder_send(&c->responder, status, status == 0 ? &response : NULL);
    env_timer_stop(c->env, &c->timer);
    free(c->result.node_ids);
    flotilla__archive__conducted__init(&c->result);

    if (!sm_is(&c->machine, IDLE))
        sm_move(&c->machine, IDLE);
}

/* ---- releasing ---- */

static void on_released(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct held_node *n = find_node(data, node_id);
    flotilla__archive__response__free_unpacked(response, NULL);
    if (n != NULL && status == ERR_TIMED_OUT)
        move_to_earlier_wave(n);
}

/* A node that has not confirmed its hold may have begun it too late, so its report does not count. */
static void release_nodes(struct env_timer *timer)
{
    struct conductor *c = container_of(timer, struct conductor, timer);
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.round = c->round;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_RELEASE;
    while (c->released < c->count) {
        const struct held_node *n = &c->nodes[c->released++];
        calls_send(c->backup, n->id, &request, REPORT_TIMEOUT_MS, n->is_holding ? on_released : NULL, c);
        if (n->is_holding)
            c->result.node_ids[c->result.n_node_ids++] = n->id;
        if (env_sabotaged(c->env, SABOTAGE_CUT_STAGGERED) && c->released < c->count) {
            env_timer_start(c->env, timer, 100 * NS_PER_MS, release_nodes);
            return;
        }
    }
    finish(c, 0);
}

/* Each node that has confirmed is holding now, or will find at its release that its hold has expired. */
static void take_instant(struct conductor *c)
{
    const struct backup *b = c->backup;
    if (b->probe.instant != NULL)
        b->probe.instant(b->probe.data, b, c->round);

    c->released = 0;
    c->result.time_ms = cluster_time_ms(b->options.cluster);
    c->result.node_ids = memory_alloc((c->count + 1) * sizeof *c->result.node_ids);
    sm_move(&c->machine, RELEASING);
    release_nodes(&c->timer);
}

/* ---- holding ---- */

static void next_wave(struct env_timer *timer);

static void note_confirmation(struct conductor *c, struct held_node *n)
{
    uint64_t elapsed_ms = env_now_ms(c->env) - c->wave_began_ms;
    n->is_holding = true;
    c->tolerance_ms = max_u64(c->tolerance_ms, min_u64(elapsed_ms, c->wave_ms));
    if (!c->has_holder && elapsed_ms + c->tolerance_ms < c->wave_ms)
        env_timer_start(c->env, &c->timer, c->tolerance_ms * NS_PER_MS, next_wave);
    c->has_holder = true;
}

/* A response to an earlier round still shows how slow the node is. */
static void on_held(void *data, uint32_t node_id, int status, Flotilla__Archive__Response *response)
{
    struct conductor *c = data;
    struct held_node *n = find_node(c, node_id);
    bool is_current = sm_is(&c->machine, HOLDING) && (response == NULL || response->held_round == c->round);
    flotilla__archive__response__free_unpacked(response, NULL);
    if (n == NULL || status == ERR_TIMED_OUT)
        return;
    if (status == 0 && n->unanswered_ms != 0)
        n->response_ms = max_u64(min_u64(env_now_ms(c->env) - n->unanswered_ms, WAVE_MAX_MS),
                                 c->is_retry ? n->response_ms : n->response_ms / 2);
    n->unanswered_ms = 0;
    if (is_current && status == 0)
        note_confirmation(c, n);
    if (is_current && n->is_pending) {
        n->is_pending = false;
        if (--c->pending == 0)
            next_wave(&c->timer);
    }
}

static void ask(struct conductor *c, struct held_node *n)
{
    Flotilla__Archive__Request request = FLOTILLA__ARCHIVE__REQUEST__INIT;
    request.round = c->round;
    request.confirmed_round = c->confirmed_round;
    request.step_case = FLOTILLA__ARCHIVE__REQUEST__STEP_HOLD_MS;
    /* All later waves together are shorter than this one. */
    request.hold_ms = (uint32_t)(2 * min_u64(c->tolerance_ms, 2 * n->wave_ms));
    n->is_pending = n->is_expected;
    c->pending += n->is_pending;
    if (n->unanswered_ms == 0)
        n->unanswered_ms = env_now_ms(c->env);
    calls_send(c->backup, n->id, &request, REPORT_TIMEOUT_MS, on_held, c);
}

static void next_wave(struct env_timer *timer)
{
    struct conductor *c = container_of(timer, struct conductor, timer);
    for (struct held_node *n = c->nodes; n < c->nodes + c->count; n++) {
        if (n->is_pending)
            move_to_earlier_wave(n);
        c->result.has_late_node |= n->is_pending;
        n->is_pending = false;
    }
    for (c->pending = 0; c->pending == 0 && c->wave_ms > WAVE_MIN_MS;) {
        c->wave_ms /= WAVE_FACTOR;
        for (struct held_node *n = c->nodes; n < c->nodes + c->count; n++)
            if (n->wave_ms == c->wave_ms)
                ask(c, n);
    }
    c->wave_began_ms = env_now_ms(c->env);
    if (c->pending == 0)
        take_instant(c);
    else
        env_timer_start(c->env, timer,
                        (c->has_holder ? min_u64(c->wave_ms, c->tolerance_ms) : c->wave_ms) * NS_PER_MS,
                        next_wave);
}

/* No wave waits for a node that is too slow for the longest one. Neither does one wait for a node that seems
 * frozen, while the others have all partitions. */
static void choose_wave(const struct conductor *c, struct held_node *n, bool had_stale_groups)
{
    const struct backup_options *o = &c->backup->options;
    uint64_t waited_ms = n->unanswered_ms != 0 ? env_now_ms(c->env) - n->unanswered_ms : 0;
    n->is_expected = n->id == cluster_self(o->cluster) ||
                     (cluster_node_alive(o->cluster, n->id) && waited_ms < WAVE_MAX_MS &&
                      (had_stale_groups || !rpc_peer_is_silent(o->rpc, n->id)));
    n->is_pending = n->is_holding = false;
    n->wave_ms = WAVE_MIN_MS;
    while (n->is_expected && n->wave_ms < min_u64(2 * max_u64(n->response_ms, waited_ms), WAVE_MAX_MS))
        n->wave_ms *= WAVE_FACTOR;
}

/* This node comes last, because its report would delay the release of the others. */
static void list_nodes(struct conductor *c)
{
    const struct cluster *cluster = c->backup->options.cluster;
    unsigned count = cluster_peer_count(cluster), others = 0;
    struct held_node *nodes = memory_alloc((count + 1) * sizeof *nodes);
    for (unsigned i = 0; i < count; i++) {
        uint32_t id = cluster_peer_at(cluster, i).id;
        const struct held_node *known = find_node(c, id);
        nodes[id == cluster_self(cluster) ? count - 1 : others++] =
            known != NULL ? *known : (struct held_node){.id = id};
    }
    free(c->nodes);
    c->nodes = nodes;
    c->count = count;
}

void conductor_serve(struct conductor *c, const Flotilla__Archive__Request *request,
                     struct responder responder)
{
    finish(c, ERR_CANCELED);
    c->responder = responder;
    c->round = request->round;
    c->confirmed_round = request->confirmed_round;
    c->is_retry = request->conduct->had_stale_groups && request->conduct->had_late_node;
    c->tolerance_ms = c->is_retry ? min_u64(WAVE_FACTOR * c->tolerance_ms, WAVE_MAX_MS)
                                  : max_u64(c->tolerance_ms * 7 / 8, WAVE_MIN_MS);
    list_nodes(c);
    for (struct held_node *n = c->nodes; n < c->nodes + c->count; n++) {
        choose_wave(c, n, request->conduct->had_stale_groups);
        if (c->is_retry)
            c->tolerance_ms = max_u64(c->tolerance_ms, n->wave_ms);
    }
    c->has_holder = false;
    c->wave_ms = WAVE_FACTOR * WAVE_MAX_MS;
    sm_move(&c->machine, HOLDING);
    next_wave(&c->timer);
}

struct conductor *conductor_create(struct backup *b)
{
    struct conductor *c = memory_zalloc(sizeof *c);
    c->backup = b;
    c->env = b->options.env;
    c->tolerance_ms = WAVE_MIN_MS;
    sm_init(&c->machine, &conductor_type);
    return c;
}

void conductor_destroy(struct conductor *c)
{
    finish(c, ERR_CANCELED);
    free(c->nodes);
    free(c);
}
