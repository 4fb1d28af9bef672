#include "node/service/queues/consume/worker_gate.h"
#include "node/base/assert.h"
#include "node/base/state_machine.h"
#include "proto/bytes.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <openssl/sha.h>
#include <stdlib.h>
#include <string.h>

enum {
    PAUSE_MS = 100,            /* Between two rounds of requests to the logs. */
    RESPONSE_MS = 250,         /* Limit on the wait for a log. */
    SOURCE_RESPONSE_MS = 2000, /* The same for the log of the poll's first message. */
};

enum { OPEN, CHECKING, HOLDING, BLOCKED };

struct worker_gate {
    struct state_machine life;
    struct lease_client *client;
    const struct session *session;
    uint64_t worker, lease_ms, until_ns;
    gate_cb cb;
    void *data;

    struct { /* The poll's messages. */
        struct lease_partition *source;
        struct message_ref first;
        uint32_t count;
        bool is_alone;
        bool has_waited;
        uint64_t until_ns; /* They return then, so that their lease cannot expire at the gate. */
    } own;

    struct { /* A round asks one log at a time. */
        uint32_t next_log;
        uint64_t messages, last_attempts;
        bool has_source;
    } round;
    struct log_request request;
    struct env_timer timer;
};

static void check_gate(const struct state_machine *m)
{
    const struct worker_gate *g = container_of(m, struct worker_gate, life);
    ASSERT(!log_request_is_pending(&g->request));
    ASSERT(sm_is(m, OPEN) != env_timer_running(&g->timer));
    ASSERT(!sm_is(m, HOLDING) || g->own.is_alone);
}

static const struct sm_state states[] = {
    [OPEN] = {"open", SM_BIT(CHECKING)},
    [CHECKING] = {"checking", SM_BIT(OPEN) | SM_BIT(HOLDING) | SM_BIT(BLOCKED)},
    [HOLDING] = {"holding", SM_BIT(OPEN) | SM_BIT(HOLDING) | SM_BIT(BLOCKED)},
    [BLOCKED] = {"blocked", SM_BIT(OPEN) | SM_BIT(BLOCKED)},
};
static const struct sm_type gate_type = SM_TYPE("worker gate", states, check_gate);

static void on_timer(struct env_timer *timer);

static struct env *env_of(const struct worker_gate *g)
{
    return g->client->router->env;
}

/* ---- verdicts ---- */

static void start_round(struct worker_gate *g, unsigned state, uint64_t delay_ms)
{
    memset(&g->round, 0, sizeof g->round);
    env_timer_start(env_of(g), &g->timer, delay_ms * NS_PER_MS, on_timer);
    sm_move(&g->life, state);
}

/* The pause is random, because two polls that have blocked each other must not restart together. */
static void block(struct worker_gate *g)
{
    start_round(g, BLOCKED, PAUSE_MS / 2 + env_random(env_of(g)) % PAUSE_MS);
}

static void open_with(struct worker_gate *g, enum gate_verdict verdict)
{
    g->own.has_waited = sm_is(&g->life, HOLDING) && verdict == GATE_DELIVER;
    sm_move(&g->life, OPEN);
    g->cb(g->data, verdict);
}

static void end_round(struct worker_gate *g)
{
    const uint64_t next_ns = env_now_ns(env_of(g)) + PAUSE_MS * NS_PER_MS;
    const bool is_blocked = sm_is(&g->life, BLOCKED);
    const bool has_conflict = g->round.last_attempts > 0 && g->round.messages > g->own.count;
    if (!is_blocked && has_conflict && g->own.is_alone) /* Other partitions must not keep the worker busy. */
        g->client->next_partition = g->own.source->index;
    if (!is_blocked && g->round.has_source && !has_conflict) {
        open_with(g, GATE_DELIVER);
    } else if (is_blocked && g->round.last_attempts == 0) {
        open_with(g, GATE_RESTART);
    } else if (next_ns > g->until_ns) {
        open_with(g, GATE_GIVE_UP);
    } else if (is_blocked) {
        block(g);
    } else if (g->own.is_alone && g->round.last_attempts == 1 && next_ns < g->own.until_ns) {
        start_round(g, HOLDING, PAUSE_MS);
    } else {
        block(g);
        g->cb(g->data, GATE_RETURN);
    }
}

/* ---- rounds ---- */

static void on_described(struct log_request *request, const Flotilla__QueueResult *result,
                         const struct slice *payload);

static void ask_next_log(struct worker_gate *g)
{
    while (g->round.next_log < g->client->logs.count) {
        struct lease_partition *p = g->client->partitions[g->round.next_log++];
        if (!log_client_is_connected(&p->log))
            continue;
        Flotilla__QueueDescribe describe = FLOTILLA__QUEUE_DESCRIBE__INIT;
        describe.worker = g->worker;
        Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
        frame.queue_id = g->client->queue_id;
        frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_DESCRIBE;
        frame.describe = &describe;
        settlements_send(p); /* The messages that this node has returned must not count. */
        log_client_request(&p->log, &g->request, &frame, NULL, on_described);
        uint64_t timeout_ms = p == g->own.source ? SOURCE_RESPONSE_MS : RESPONSE_MS;
        env_timer_start(env_of(g), &g->timer, timeout_ms * NS_PER_MS, on_timer);
        return;
    }
    env_timer_stop(env_of(g), &g->timer);
    end_round(g);
}

static struct lease_partition *asked_partition(const struct worker_gate *g)
{
    return g->client->partitions[g->round.next_log - 1];
}

static void on_described(struct log_request *request, const Flotilla__QueueResult *result,
                         const struct slice *payload)
{
    (void)payload;
    struct worker_gate *g = container_of(request, struct worker_gate, request);
    g->round.messages += result->count;
    g->round.last_attempts += result->last_attempts;
    g->round.has_source |= result->error == 0 && asked_partition(g) == g->own.source;
    ask_next_log(g);
}

static void stop_request(struct worker_gate *g)
{
    if (log_request_is_pending(&g->request))
        log_request_stop(&asked_partition(g)->log, &g->request);
}

static void on_timer(struct env_timer *timer)
{
    struct worker_gate *g = container_of(timer, struct worker_gate, timer);
    stop_request(g);
    ask_next_log(g);
}

/* ---- the interface ---- */

/* The hash is cryptographic, so that no user can choose a name that collides with another user's worker. */
uint64_t worker_id_of(const struct session *session, const char *name)
{
    const char *user = session->user;
    if (name == NULL)
        return 0;
    struct bytes text = {0};
    unsigned char digest[SHA256_DIGEST_LENGTH];
    bytes_append(&text, user, strlen(user) + 1);
    bytes_append(&text, name, strlen(name));
    SHA256(text.data, text.size, digest);
    bytes_close(&text);
    return load_be64(digest) | 1;
}

struct worker_gate *worker_gate_create(struct lease_client *client, const struct session *session,
                                       const struct lease_receive *req, uint64_t lease_ms, uint64_t until_ns,
                                       gate_cb cb, void *data)
{
    if (req->worker == NULL || !req->isolates_attempts ||
        metadata_queue_by_id(router_metadata(client->router), client->queue_id)->settings.max_attempts ==
            QUEUE_NO_LIMIT)
        return NULL;
    struct worker_gate *g = memory_alloc(sizeof *g);
    *g = (struct worker_gate){.client = client,
                              .session = session,
                              .worker = worker_id_of(session, req->worker),
                              .lease_ms = lease_ms,
                              .until_ns = until_ns,
                              .cb = cb,
                              .data = data};
    sm_init(&g->life, &gate_type);
    return g;
}

void worker_gate_destroy(struct worker_gate *g)
{
    if (g == NULL)
        return;
    stop_request(g);
    env_timer_stop(env_of(g), &g->timer);
    free(g);
}

void worker_gate_check(struct worker_gate *g, struct lease_partition *source, struct message_ref first,
                       uint32_t messages, bool is_alone)
{
    g->own.source = source;
    g->own.first = first;
    g->own.count = messages;
    g->own.is_alone = is_alone;
    g->own.until_ns = env_now_ns(env_of(g)) + min_u64(g->lease_ms, LEASE_MAX_MS) / 2 * NS_PER_MS;
    start_round(g, CHECKING, 0);
}

void worker_gate_note_delivery(struct worker_gate *g)
{
    if (g == NULL || !g->own.has_waited)
        return;
    const struct lease_settlement extension = {{g->client->queue_id, g->own.first},
                                               OUTCOME_EXTEND,
                                               .delay_ms = LEASE_FROM_SETTINGS,
                                               .completes_delivery = true};
    lease_settle(g->session, &extension, NULL, NULL);
}
