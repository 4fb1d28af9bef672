/* Each client has one call of the API in flight, and repeats it after a failure. A message's body is its
 * number. */
#include "tests/sim/backup/relay.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdio.h>
#include <stdlib.h>

enum { MESSAGES_MAX = 200, PAUSE_MAX_MS = 60, CALL_MS = 2000, LEASE_MS = 500, WAIT_MS = 500 };
enum { INPUT, OUTPUT, QUEUES };
static const char *const queue_names[QUEUES] = {"qrelay-in", "qrelay-out"};

struct relay_client {
    struct relay_workload *workload;
    struct sim_client *client;
    struct env_timer timer;
    void (*act)(struct relay_client *c);                       /* Makes the next call. */
    void (*succeeded)(struct relay_client *c, json_t *result); /* Of the call in flight. */
    json_t *delivery;                                          /* The worker's, or NULL. */
    bool is_forwarded;
};

struct relay_workload {
    struct history *history;
    struct relay_client sender, worker, collector;
    unsigned queue_count, declaring, sent;
    uint64_t confirmed_ns[MESSAGES_MAX]; /* 0 without a confirmation. */
    bool has_arrived[MESSAGES_MAX];
    bool has_ended;
};

static void on_timer(struct env_timer *timer)
{
    struct relay_client *c = container_of(timer, struct relay_client, timer);
    c->act(c);
}

static void act_later(struct relay_client *c)
{
    env_timer_start(c->client->env, &c->timer, client_random(c->client, PAUSE_MAX_MS * NS_PER_MS), on_timer);
}

static void on_result(void *data, int status, const uint8_t *bytes, size_t size, bool maybe_applied)
{
    struct relay_client *c = data;
    (void)maybe_applied;
    json_t *result = status == 0 ? json_loadb((const char *)bytes, size, 0, NULL) : NULL;
    if (status == 0 && c->succeeded != NULL)
        c->succeeded(c, result);
    json_decref(result);
    if (status == 0 && c != &c->workload->sender)
        env_timer_start(c->client->env, &c->timer, 0, on_timer);
    else
        act_later(c);
}

static void call(struct relay_client *c, const char *operation, json_t *arguments,
                 void (*succeeded)(struct relay_client *c, json_t *result))
{
    c->succeeded = succeeded;
    client_call_operation(c->client, operation, arguments, CALL_MS, on_result, c);
}

static void on_received(struct relay_client *c, json_t *result)
{
    c->delivery = json_incref(json_array_get(json_object_get(result, "messages"), 0));
    c->is_forwarded = false;
}

static void receive(struct relay_client *c, unsigned queue)
{
    call(c, "receiveMessages",
         json_pack("{ss si si si}", "queue", queue_names[queue], "limit", 1, "wait_ms", WAIT_MS, "lease_ms",
                   LEASE_MS),
         on_received);
}

static void acknowledge(struct relay_client *c, unsigned queue)
{
    call(c, "settleMessage",
         json_pack("{ss sO ss}", "queue", queue_names[queue], "receipt",
                   json_object_get(c->delivery, "receipt"), "outcome", "done"),
         NULL);
    json_decref(c->delivery);
    c->delivery = NULL;
}

/* ---- the sender ---- */

static void on_declared(struct relay_client *c, json_t *result)
{
    (void)result;
    c->workload->queue_count += c->workload->declaring == c->workload->queue_count;
}

static void on_confirmed(struct relay_client *c, json_t *result)
{
    (void)result;
    c->workload->confirmed_ns[c->workload->sent - 1] = sim_now_ns(c->client->sim);
}

static void send_next(struct relay_client *c)
{
    struct relay_workload *w = c->workload;
    w->declaring = w->queue_count;
    if (w->queue_count < QUEUES)
        call(c, "putQueue",
             json_pack("{ss s{ss ss ss}}", "queue", queue_names[w->queue_count], "settings", "max-attempts",
                       "none", "backoff-min", "1ms", "backoff-max", "5ms"),
             on_declared);
    else if (!w->has_ended && w->sent < MESSAGES_MAX)
        call(c, "publishToQueue",
             json_pack("{ss so}", "queue", queue_names[INPUT], "value", json_sprintf("%u", w->sent++)),
             on_confirmed);
    else
        act_later(c);
}

/* ---- the worker and the collector ---- */

static void on_forwarded(struct relay_client *c, json_t *result)
{
    (void)result;
    c->is_forwarded = true;
}

static void work(struct relay_client *c)
{
    if (c->workload->queue_count < QUEUES)
        act_later(c);
    else if (c->delivery == NULL)
        receive(c, INPUT);
    else if (!c->is_forwarded)
        call(c, "publishToQueue",
             json_pack("{ss sO}", "queue", queue_names[OUTPUT], "value",
                       json_object_get(c->delivery, "value")),
             on_forwarded);
    else
        acknowledge(c, INPUT);
}

static void note_arrival(struct relay_workload *w, const json_t *delivery)
{
    unsigned number = (unsigned)atoi(json_string_value(json_object_get(delivery, "value")));
    if (number >= w->sent) {
        history_fail(w->history, "%s has message %u, which was never sent", queue_names[OUTPUT], number);
        return;
    }
    counters_add(w->history->counters, "relayed_messages", !w->has_arrived[number]);
    w->has_arrived[number] = true;
}

static void collect(struct relay_client *c)
{
    if (!c->workload->has_ended || c->workload->queue_count < QUEUES) {
        act_later(c);
    } else if (c->delivery == NULL) {
        receive(c, OUTPUT);
    } else {
        note_arrival(c->workload, c->delivery);
        acknowledge(c, OUTPUT);
    }
}

/* ---- phases ---- */

struct relay_workload *relay_workload_create(struct workload *workload)
{
    struct relay_workload *w = memory_zalloc(sizeof(*w));
    struct sim_client *client =
        workload_create_client(workload, sim_host_create(workload->sim, "relay"), NULL, ACCOUNT_OPERATOR);
    w->history = workload->history;
    w->sender = (struct relay_client){w, client, .act = send_next};
    w->worker = (struct relay_client){w, client, .act = work};
    w->collector = (struct relay_client){w, client, .act = collect};
    act_later(&w->sender);
    act_later(&w->worker);
    act_later(&w->collector);
    return w;
}

void relay_workload_end(struct relay_workload *w)
{
    if (w != NULL)
        w->has_ended = true;
}

bool relay_workload_is_settled(const struct relay_workload *w, char *why, size_t why_size)
{
    for (unsigned i = 0; w != NULL && i < w->sent; i++) {
        if (w->confirmed_ns[i] == 0 || w->has_arrived[i])
            continue;
        snprintf(why, why_size, "the confirmed message %u of %s has not reached %s", i, queue_names[INPUT],
                 queue_names[OUTPUT]);
        return false;
    }
    return true;
}

void relay_workload_roll_back(struct relay_workload *w, uint64_t instant_ns)
{
    if (w == NULL)
        return;
    w->queue_count = 0; /* The queues may be newer than the restore point. */
    for (unsigned i = 0; i < w->sent; i++)
        if (w->confirmed_ns[i] >= instant_ns)
            w->confirmed_ns[i] = 0;
}
