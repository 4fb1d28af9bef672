/* A message's body is its number. Most leases are so short that many end during a settlement. The others are
 * long enough to span an election, and are left to expire. */
#include "tests/sim/api/lease_clients.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { MESSAGES_MAX = 1000, BACKLOG_MAX = 8, RECEIVE_LIMIT = 3, WAIT_MS = 200, LEASE_MAX_MS = 400 };
enum { LONG_LEASE_MS = 3000, LONG_LEASE_ONE_IN = 16, RELEASE_ONE_IN = 12 };

struct message {
    bool is_confirmed;
    uint64_t confirmed_ms;
    bool may_be_done;         /* True once a worker has sent `done`. */
    uint64_t done_ms;         /* The time of the first confirmation of `done`, or 0. */
    json_int_t kept_delivery; /* The last delivery with a long lease. */
    int64_t kept_until_ms;    /* The earliest end of that lease, without drift. */
};

enum outcome { DONE, RETRY, RELEASE, EXTEND, OUTCOMES };

struct worker {
    struct lease_clients *clients;
    json_t *deliveries; /* The worker settles the first one. */
    enum outcome outcome;
    bool is_receipt_used, has_long_lease;
    unsigned receives; /* Each has its own name, so that no release ends a long lease. */
    bool is_released;  /* This concerns all of `deliveries`. */
};

struct lease_clients {
    struct sim_cluster *cluster;
    struct history *history;
    struct caller *callers; /* The workers, and then the sender. */
    struct worker workers[LEASE_WORKERS];
    struct message messages[MESSAGES_MAX];
    unsigned count;
    unsigned backlog; /* The confirmed messages without `may_be_done`. */
    bool has_queue;
};

static uint64_t draw(const struct lease_clients *l, uint64_t limit)
{
    return sim_random(l->cluster->sim, limit);
}

static int64_t now_ms(const struct lease_clients *l)
{
    return (int64_t)(sim_now_ns(l->cluster->sim) / NS_PER_MS);
}

/* ---- the sender ---- */

static void on_declared(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    ((struct lease_clients *)c->owner)->has_queue = status < 300;
}

static void on_published(struct caller *c, unsigned status, json_t *body)
{
    struct lease_clients *l = c->owner;
    struct message *m = &l->messages[l->count - 1];
    (void)body;
    m->is_confirmed = status < 300;
    m->confirmed_ms = (uint64_t)now_ms(l);
    l->backlog += m->is_confirmed && !m->may_be_done;
}

static void send_next(struct lease_clients *l, struct caller *c)
{
    if (l->has_queue)
        caller_start(c, "publishToQueue",
                     json_pack("{ss so}", "queue", LEASE_QUEUE, "value", json_sprintf("%u", l->count++)),
                     on_published);
    else
        caller_start(c, "putQueue",
                     json_pack("{ss s{ss ss ss ss}}", "queue", LEASE_QUEUE, "settings", "partitions", "2",
                               "max-attempts", "none", "backoff-min", "1ms", "backoff-max", "5ms"),
                     on_declared);
}

/* ---- the workers ---- */

static int number_of(const struct worker *w, size_t index)
{
    return atoi(json_string_value(json_object_get(json_array_get(w->deliveries, index), "value")));
}

static void check_long_lease(const struct worker *w, const struct caller *c, size_t index)
{
    struct lease_clients *l = w->clients;
    struct message *m = &l->messages[number_of(w, index)];
    json_int_t delivery =
        json_integer_value(json_object_get(json_array_get(w->deliveries, index), "deliveries"));
    int64_t drift_ms = l->cluster->time_ahead_ms + l->cluster->time_behind_ms + 1;
    if (delivery >= m->kept_delivery && now_ms(l) + drift_ms < m->kept_until_ms)
        history_fail(l->history, "message %d of " LEASE_QUEUE " was delivered during an earlier lease",
                     number_of(w, index));
    if (w->has_long_lease) {
        m->kept_delivery = delivery;
        m->kept_until_ms = (int64_t)c->started_ms + LONG_LEASE_MS;
        counters_add(l->cluster->counters, "api_long_leases", 1);
    }
}

static void check_received(struct caller *c, unsigned status, json_t *body)
{
    struct worker *w = c->owner;
    if (status < 300)
        json_array_extend(w->deliveries, json_object_get(body, "messages"));
    for (size_t i = 0; i < json_array_size(w->deliveries); i++) {
        uint64_t done_ms = w->clients->messages[number_of(w, i)].done_ms;
        if (done_ms != 0 && done_ms < c->started_ms)
            history_fail(w->clients->history,
                         "message %d of " LEASE_QUEUE " was delivered after its confirmed acknowledgement",
                         number_of(w, i));
        check_long_lease(w, c, i);
    }
    if (w->has_long_lease)
        json_array_clear(w->deliveries);
}

/* A node repeats a settlement after an election, so even a worker's first one may be reported as repeated. */
static void check_result(const struct worker *w, bool is_repeated)
{
    const struct lease_clients *l = w->clients;
    const struct message *m = &l->messages[number_of(w, 0)];
    const bool has_ended = w->outcome == DONE ? m->done_ms != 0 : w->is_receipt_used || w->is_released;
    if (is_repeated ? w->outcome == EXTEND : has_ended)
        history_fail(l->history, "a receipt of message %d of " LEASE_QUEUE " was accepted twice",
                     number_of(w, 0));
}

/* Whatever the outcome, the worker sometimes uses the receipt again. */
static void check_settled(struct caller *c, unsigned status, json_t *body)
{
    struct worker *w = c->owner;
    struct lease_clients *l = w->clients;
    struct message *m = &l->messages[number_of(w, 0)];
    counters_add(l->cluster->counters, "api_leases_lost", status == 409 && !w->is_receipt_used);
    if (status < 300) {
        const bool is_repeated = strcmp(json_string_value(json_object_get(body, "result")), "settled") != 0;
        check_result(w, is_repeated);
        if (w->outcome == DONE && !is_repeated)
            m->done_ms = sim_now_ns(l->cluster->sim) / NS_PER_MS;
        w->is_receipt_used |= w->outcome != EXTEND;
        counters_add(l->cluster->counters, is_repeated ? "api_repeated_settlements" : "api_settlements", 1);
    }
    if (draw(l, 4) > 0) {
        json_array_remove(w->deliveries, 0);
        w->is_receipt_used = false;
    }
}

static void on_released(struct caller *c, unsigned status, json_t *body)
{
    (void)body;
    ((struct worker *)c->owner)->is_released = status < 300;
}

static json_t *name_of(const struct worker *w)
{
    return json_sprintf("%d.%u", (int)(w - w->clients->workers), w->receives);
}

static void settle(struct worker *w, struct caller *c)
{
    static const char *const names[OUTCOMES] = {"done", "retry", "release", "extend"};
    struct lease_clients *l = w->clients;
    struct message *m = &l->messages[number_of(w, 0)];
    w->outcome = draw(l, 3) == 0 ? DONE : (enum outcome)draw(l, OUTCOMES);
    if (w->outcome == DONE && !m->may_be_done) {
        m->may_be_done = true;
        l->backlog -= m->is_confirmed;
    }
    caller_start(c, "settleMessage",
                 json_pack("{ss sO ss si}", "queue", LEASE_QUEUE, "receipt",
                           json_object_get(json_array_get(w->deliveries, 0), "receipt"), "outcome",
                           names[w->outcome], "delay_ms", 1 + (int)draw(l, LEASE_MAX_MS)),
                 check_settled);
}

static void work(struct worker *w, struct caller *c)
{
    if (json_array_size(w->deliveries) > 0 && !w->is_released && draw(w->clients, RELEASE_ONE_IN) == 0) {
        caller_start(c, "releaseWorker", json_pack("{ss so}", "queue", LEASE_QUEUE, "worker", name_of(w)),
                     on_released);
        return;
    }
    if (json_array_size(w->deliveries) > 0) {
        settle(w, c);
        return;
    }
    w->receives++;
    w->is_released = false;
    w->has_long_lease = draw(w->clients, LONG_LEASE_ONE_IN) == 0;
    caller_start(c, "receiveMessages",
                 json_pack("{ss so si si si}", "queue", LEASE_QUEUE, "worker", name_of(w), "limit",
                           RECEIVE_LIMIT, "wait_ms", WAIT_MS, "lease_ms",
                           w->has_long_lease ? LONG_LEASE_MS : 1 + (int)draw(w->clients, LEASE_MAX_MS)),
                 check_received);
}

/* ---- phases ---- */

struct lease_clients *lease_clients_create(struct caller callers[LEASE_CALLERS], struct history *history)
{
    struct lease_clients *l = memory_alloc(sizeof(*l));
    *l = (struct lease_clients){callers->cluster, history, .callers = callers};
    for (unsigned i = 0; i < LEASE_WORKERS; i++) {
        l->workers[i] = (struct worker){l, .deliveries = json_array()};
        callers[i].owner = &l->workers[i];
    }
    callers[LEASE_WORKERS].owner = l;
    return l;
}

void lease_clients_step(struct lease_clients *l, bool has_ended)
{
    struct caller *sender = &l->callers[LEASE_WORKERS];
    if (!has_ended && l->count < MESSAGES_MAX && l->backlog < BACKLOG_MAX && caller_connect_if_due(sender))
        send_next(l, sender);
    if (!l->has_queue || (has_ended && lease_clients_have_finished(l)))
        return;
    for (unsigned i = 0; i < LEASE_WORKERS; i++)
        if (caller_connect_if_due(&l->callers[i]))
            work(&l->workers[i], &l->callers[i]);
}

bool lease_clients_have_finished(const struct lease_clients *l)
{
    return l->backlog == 0;
}

void lease_clients_roll_back(struct lease_clients *l, uint64_t instant_ms)
{
    l->has_queue = false;
    l->backlog = 0;
    for (struct message *m = l->messages; m < l->messages + l->count; m++) {
        m->is_confirmed &= m->confirmed_ms < instant_ms;
        m->done_ms = m->done_ms < instant_ms ? m->done_ms : 0;
        m->kept_until_ms = 0;
        l->backlog += m->is_confirmed && !m->may_be_done;
        l->has_queue |= m->is_confirmed;
    }
}
