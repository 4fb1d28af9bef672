/* Each queue has at most one request in flight, which covers all messages that were waiting at its start. */
#include "node/service/queue_router/declines.h"

#include "node/cluster/metadata/access/metadata_access.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

enum { SWEEP_MS = 1000 };

struct decline_wait {
    struct append_req *req; /* NULL for dead letters. */
    uint32_t count;
    bool is_estimate;
    uint32_t kept; /* 0 without `req`. */
};

/* It exists while it has waiters. */
struct decline_counter {
    uint64_t queue_id;
    struct log_client client;
    struct log_request request;
    struct bytes waiters; /* Of struct decline_wait. */
    size_t sent;          /* The request covers the first so many. */
    struct env_timer sweep;
    UT_hash_handle hh;
};

static size_t waiter_count(const struct decline_counter *c)
{
    return c->waiters.size / sizeof(struct decline_wait);
}

static struct decline_wait *waiters_of(const struct decline_counter *c)
{
    return (struct decline_wait *)c->waiters.data;
}

/* Completes the first `count` waiters. No caller could learn that the count of a dead letter has failed, so
 * that is sent again. Returns false if the counter is destroyed. */
static bool complete(struct decline_counter *c, size_t count, int status, const char *text)
{
    struct queue_router *r = c->client.router;
    struct decline_wait *waiters = waiters_of(c);
    struct decline_wait again = {0};
    for (size_t i = 0; i < count; i++) {
        if (waiters[i].req != NULL)
            waiters[i].req->done(waiters[i].req, &(struct append_outcome){status, text, .offset = -1});
        else if (status != 0 && status != ERR_SHUTTING_DOWN)
            again = (struct decline_wait){NULL, again.count + waiters[i].count, true, 0};
    }
    c->waiters.size -= count * sizeof *waiters;
    memmove(waiters, waiters + count, c->waiters.size);
    if (again.is_estimate)
        bytes_append(&c->waiters, &again, sizeof again);
    if (c->waiters.size > 0)
        return true;
    HASH_DEL(r->decline_counters, c);
    log_client_close(&c->client);
    env_timer_stop(r->env, &c->sweep);
    bytes_close(&c->waiters);
    free(c);
    return false;
}

static void send_count(struct log_client *client);

static void on_result(struct log_request *req, const Flotilla__QueueResult *result,
                      const struct slice *payload)
{
    (void)payload;
    struct decline_counter *c = container_of(req, struct decline_counter, request);
    bool is_done = result->error == 0 || result->error == ERR_UNKNOWN_QUEUE;
    int failure = is_done ? 0 : log_client_failure(&c->client, req, result->error);
    if (!is_done && failure == 0) {
        log_client_retry(&c->client);
    } else if (complete(c, c->sent, failure, log_result_text(result))) {
        req->may_have_effect = false;
        c->sent = 0;
        if (failure != 0)
            log_client_retry(&c->client);
        else
            send_count(&c->client);
    }
}

static void send_count(struct log_client *client)
{
    struct decline_counter *c = container_of(client, struct decline_counter, client);
    Flotilla__QueueDecline decline = FLOTILLA__QUEUE_DECLINE__INIT;
    decline.is_repeated = c->request.may_have_effect;
    for (c->sent = 0; c->sent < waiter_count(c); c->sent++) {
        decline.count += waiters_of(c)[c->sent].count;
        decline.kept += waiters_of(c)[c->sent].kept;
        decline.is_repeated |= waiters_of(c)[c->sent].is_estimate;
    }
    Flotilla__QueueFrame frame = FLOTILLA__QUEUE_FRAME__INIT;
    frame.queue_id = c->queue_id;
    frame.body_case = FLOTILLA__QUEUE_FRAME__BODY_DECLINE;
    frame.decline = &decline;
    log_client_request(client, &c->request, &frame, NULL, on_result);
}

/* Drops the abandoned waiters, so that a queue without a leader releases their memory. */
static void on_sweep(struct env_timer *timer)
{
    struct decline_counter *c = container_of(timer, struct decline_counter, sweep);
    struct queue_router *r = c->client.router;
    size_t abandoned = 0;
    for (size_t i = 0; i < waiter_count(c); i++) {
        const struct append_req *req = waiters_of(c)[i].req;
        if (req != NULL && !req->is_abandoned)
            break;
        abandoned = req != NULL ? i + 1 : abandoned;
    }
    c->sent -= abandoned < c->sent ? abandoned : c->sent;
    env_timer_start(r->env, &c->sweep, SWEEP_MS * NS_PER_MS, on_sweep);
    if (complete(c, abandoned, ERR_TIMED_OUT, error_text(ERR_TIMED_OUT)))
        declines_check_queue(r, c->queue_id);
}

bool declines_add(struct queue_router *r, uint64_t queue_id, uint32_t count, uint32_t kept,
                  struct append_req *req)
{
    static const struct log_client_callbacks callbacks = {.connected = send_count};
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), queue_id);
    r->counters.declined += count;
    if (q == NULL || q->storage == QUEUE_STREAM)
        return false;
    struct decline_counter *c;
    HASH_FIND(hh, r->decline_counters, &queue_id, sizeof queue_id, c);
    if (c == NULL) {
        c = memory_zalloc(sizeof *c);
        c->queue_id = queue_id;
        HASH_ADD(hh, r->decline_counters, queue_id, sizeof queue_id, c);
        log_client_open(&c->client, r, queue_log_id(router_metadata(r), q, 0), &callbacks);
        env_timer_start(r->env, &c->sweep, SWEEP_MS * NS_PER_MS, on_sweep);
    }
    struct decline_wait *last = waiter_count(c) > c->sent ? &waiters_of(c)[waiter_count(c) - 1] : NULL;
    if (req == NULL && last != NULL && last->req == NULL)
        *last = (struct decline_wait){NULL, last->count + count, last->is_estimate || count == 0, 0};
    else
        bytes_append(&c->waiters, &(struct decline_wait){req, count, req == NULL && count == 0, kept},
                     sizeof(struct decline_wait));
    return true;
}

void declines_add_moved(struct queue_router *r, uint64_t queue_id, const char *reason)
{
    char quoted[512];
    if (reason != NULL && metadata_queue_by_id(router_metadata(r), queue_id) == NULL)
        LOG_LIMITED(&r->decline_log, env_now_ms(r->env), "", r->service->logger, LOG_WARN,
                    "dropped the copy of a dead letter for a deleted queue", "detail=%s",
                    logger_quote(quoted, sizeof quoted, reason));
    else if (reason != NULL)
        declines_log(r, queue_id, reason);
    declines_add(r, queue_id, reason != NULL, 0, NULL);
}

bool declines_may_hide(const struct queue_router *r, const struct append_outcome *outcome,
                       const char *account, bool is_publish_subscribe)
{
    const struct metadata *m = router_metadata(r);
    const struct queue_meta *q = metadata_queue_by_id(m, outcome->declined_by);
    if (outcome->is_back_pressure && !is_publish_subscribe)
        return false;
    if (q == NULL)
        return true;
    const char *owner = metadata_account(
        m, q->storage == QUEUE_STREAM ? metadata_topic_by_id(m, q->topic_id)->owner : q->user);
    return strcmp(account, FAIR_EVERYONE) != 0 && (owner == NULL || strcmp(owner, account) != 0);
}

void declines_log(struct queue_router *r, uint64_t queue_id, const char *reason)
{
    const struct queue_meta *q = metadata_queue_by_id(router_metadata(r), queue_id);
    char vhost[2 * QUEUE_NAME_MAX], name[2 * QUEUE_NAME_MAX], quoted[512];
    if (q != NULL)
        LOG_LIMITED(&r->decline_log, env_now_ms(r->env), q->user != NULL ? q->user : "", r->service->logger,
                    LOG_WARN, "a queue has declined a message of an exchange", "vhost=%s queue=%s detail=%s",
                    logger_quote(vhost, sizeof vhost, q->vhost), logger_quote(name, sizeof name, q->name),
                    logger_quote(quoted, sizeof quoted, reason));
}

void declines_check_queue(struct queue_router *r, uint64_t queue_id)
{
    struct decline_counter *c;
    HASH_FIND(hh, r->decline_counters, &queue_id, sizeof queue_id, c);
    if (c != NULL && metadata_queue_was_deleted(router_metadata(r), queue_id))
        complete(c, waiter_count(c), 0, "");
}

void declines_stop(struct queue_router *r)
{
    while (r->decline_counters != NULL)
        complete(r->decline_counters, waiter_count(r->decline_counters), ERR_SHUTTING_DOWN,
                 error_text(ERR_SHUTTING_DOWN));
}
