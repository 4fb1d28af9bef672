#include "node/cluster/cluster.h"
#include "node/queue/runtime_internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include "tests/sim/api/caller.h"
#include "tests/sim/api/liveness.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RING_MAX = 3, DELAYED = 3, DELAY_MS = 24 * 3600 * 1000, BODY_BYTES = 1000, LEASE_MS = 1000 };
enum { BROWSE_PAUSE_MS = 20 }; /* Below the `wait_ms` of the simulator's carries. */

static const char *const names[RING_MAX] = {LIVENESS_PREFIX "a", LIVENESS_PREFIX "b", LIVENESS_PREFIX "c"};

/* The worker takes each step in all queues, and then the next. REFILL takes the place that RECEIVE has freed.
 */
enum step { DECLARE, PUBLISH, RECEIVE, REFILL, SETTLE };

struct liveness {
    struct queue_verifier *verifier;
    struct caller worker, browser;
    bool is_ring, has_ended, is_proven;
    unsigned queue_count, queue;
    enum step step;
    json_t *receipts[RING_MAX]; /* May be NULL. */
    bool may_have_backlog;

    unsigned delayed_count;
    int64_t shown_end[DELAYED]; /* The offset after each delayed message, or 0 until it is shown. */
    json_t *cursor;             /* May be NULL. */
    int64_t must_release; /* The offset after the first message that was received after the faults, or 0. */
};

static int64_t offset_of(const json_t *message)
{
    return json_integer_value(json_object_get(message, "offset"));
}

/* ---- the worker ---- */

static void advance(struct liveness *l)
{
    l->queue = (l->queue + 1) % l->queue_count;
    if (l->queue == 0)
        l->step = l->step == SETTLE ? PUBLISH : l->step + 1;
}

static void on_worked(struct caller *c, unsigned status, json_t *body)
{
    struct liveness *l = c->owner;
    if (status == 400)
        VERIFIER_FAIL(l->verifier, "step %d in queue %s is invalid: %s", l->step, names[l->queue],
                      json_dumps(body, 0));
    if (l->step == RECEIVE) {
        const json_t *message = json_array_get(json_object_get(body, "messages"), 0);
        json_decref(l->receipts[l->queue]);
        l->receipts[l->queue] = json_incref(json_object_get(message, "receipt"));
        l->may_have_backlog = status >= 300 || message != NULL;
        if (message != NULL && l->has_ended && l->must_release == 0)
            l->must_release = offset_of(message) + 1;
    }
    if (l->step != DECLARE || status < 300)
        advance(l);
}

static json_t *settings_of(const struct liveness *l)
{
    json_t *s = json_pack("{ss ss ss}", "max-attempts", "none", "backoff-min", "1ms", "backoff-max", "5ms");
    if (l->is_ring)
        json_object_update_new(
            s, json_pack("{ss ss ss ss ss}", "order", "key", l->queue == 1 ? "max-bytes" : "max-length", "1",
                         "overflow", "reject-publish", "dead-letter-exchange", "", "dead-letter-routing-key",
                         names[(l->queue + 1) % l->queue_count]));
    return s;
}

/* The body of a delayed message is its number, and no number is sent twice. */
static json_t *next_message(struct liveness *l)
{
    if (l->is_ring)
        return json_pack("{ss ss}", "key", "k", "value", "v");
    if (l->delayed_count < DELAYED)
        return json_pack("{so si}", "value", json_sprintf("%u", l->delayed_count++), "delay_ms", DELAY_MS);
    return json_pack("{so}", "value", json_sprintf("%*d", BODY_BYTES, DELAYED));
}

static void call(struct liveness *l, const char *operation, json_t *arguments)
{
    json_object_set_new(arguments, "queue", json_string(names[l->queue]));
    caller_start(&l->worker, operation, arguments, on_worked);
}

static void work(struct liveness *l)
{
    bool fills_ring = l->is_ring && !l->has_ended;
    if (l->step == DECLARE)
        call(l, "putQueue", json_pack("{so}", "settings", settings_of(l)));
    else if (l->step == RECEIVE)
        call(l, "receiveMessages", json_pack("{si si si}", "limit", 1, "wait_ms", 0, "lease_ms", LEASE_MS));
    else if (l->step == SETTLE && l->receipts[l->queue] != NULL)
        call(l, "settleMessage",
             json_pack("{sO ss}", "receipt", l->receipts[l->queue], "outcome", fills_ring ? "dead" : "done"));
    else if (l->step != SETTLE && (l->is_ring ? fills_ring : !l->may_have_backlog))
        call(l, "publishToQueue", next_message(l));
    else
        advance(l);
}

/* ---- the browser ---- */

static void on_page(struct caller *c, unsigned status, json_t *body)
{
    struct liveness *l = c->owner;
    c->due_ms = verifier_now_ns(l->verifier) / NS_PER_MS + BROWSE_PAUSE_MS;
    json_decref(l->cursor);
    l->cursor = status < 300 ? json_incref(json_object_get(body, "cursor")) : NULL;
    const json_t *message = json_array_get(json_object_get(body, "messages"), 0);
    int number = message != NULL ? atoi(json_string_value(json_object_get(message, "value"))) : DELAYED;
    if (number >= DELAYED || l->verifier->is_stopped)
        return;
    if (l->shown_end[number] != 0 && l->shown_end[number] != offset_of(message) + 1)
        VERIFIER_FAIL(l->verifier,
                      "queue %s: a browser sees the message of offset %" PRId64 " again at %" PRId64,
                      names[0], l->shown_end[number] - 1, offset_of(message));
    l->shown_end[number] = offset_of(message) + 1;
}

/* ---- progress ---- */

static bool has_released(const struct liveness *l, const char *name)
{
    CLUSTER_FOR_EACH_NODE (n, l->verifier->cluster) {
        if (!cluster_node_is_up(n) || n->node->cluster == NULL)
            continue;
        const struct metadata *m = cluster_metadata(n->node->cluster);
        const struct queue_meta *q = metadata_queue(m, VHOST_DEFAULT, name);
        const struct running_engine *e =
            q != NULL ? runtime_find_engine(n->node->service.queue_runtime, queue_log_id(m, q, 0)) : NULL;
        int64_t held;
        if (e != NULL && queue_engine_serves(e->engine, q->id) &&
            queue_engine_slowest_queue(e->engine, &held) != 0)
            return l->is_ring ? held >= e->log->ops->stable_offset(e->log)
                              : l->must_release > 0 && held >= l->must_release;
    }
    return false;
}

struct liveness *liveness_create(struct queue_verifier *v)
{
    struct liveness *l = memory_zalloc(sizeof(*l));
    l->verifier = v;
    l->worker = l->browser = (struct caller){.cluster = v->cluster, .owner = l};
    l->is_ring = sim_random(v->cluster->sim, 2) == 0;
    l->queue_count = l->is_ring ? 1 + (unsigned)sim_random(v->cluster->sim, RING_MAX) : 1;
    return l;
}

void liveness_step(struct liveness *l, bool has_ended)
{
    l->has_ended = has_ended;
    caller_cancel_if_due(&l->worker);
    caller_cancel_if_due(&l->browser);
    if (l->is_proven)
        return;
    l->is_proven = has_ended;
    for (unsigned i = 0; i < l->queue_count && l->is_proven && l->step != DECLARE; i++)
        l->is_proven = has_released(l, names[i]);
    if (l->is_proven) {
        verifier_count(l->verifier, l->is_ring ? "queue_rings_drained" : "queue_browsed_logs_released",
                       l->step != DECLARE);
        return;
    }
    if (caller_connect_if_due(&l->worker))
        work(l);
    if (!l->is_ring && l->step != DECLARE && caller_connect_if_due(&l->browser))
        caller_start(&l->browser, "browseQueue",
                     json_pack("{ss si sO*}", "queue", names[0], "limit", 1, "cursor", l->cursor), on_page);
}

bool liveness_is_proven(const struct liveness *l, char *why, size_t why_size)
{
    if (!l->is_proven)
        snprintf(why, why_size, "%s",
                 l->is_ring ? "a ring of full queues has not drained"
                            : "a browsed queue keeps its settled records");
    return l->is_proven;
}
