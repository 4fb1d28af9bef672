/* The router's side of wait, offer and claim (decision 32). The leader of each log chooses which of its
 * waiting consumers is next. The router, which alone knows the consumer's room, chooses the log: it claims
 * with a poll from those with the most urgent message, in turn.
 *
 * A holder waits only at a log without a message for it. Under a backlog, the result of each poll leads to
 * the next one without an offer. */
#include "node/env/sabotage.h"
#include "node/service/queues/consume/receiver_internal.h"
#include "proto/util/minmax.h"

/* A pending poll delays the receiver's offers and its less urgent logs for this long. It is shorter than the
 * life of an offer, so that an unreachable leader does not make the other leaders suspend this node. */
enum { PATIENCE_MS = 100 };

static struct env *env_of(const struct receiver *r)
{
    return r->owner.router->env;
}

void claims_configure(struct receiver *r, const struct queue_settings *settings)
{
    r->claims.levels = settings->priorities > 1 ? (unsigned)settings->priorities : 1;
    r->claims.has_length_limit =
        settings->max_length != QUEUE_NO_LIMIT || settings->max_bytes != QUEUE_NO_LIMIT;
}

void claims_close(struct receiver *r)
{
    env_timer_stop(env_of(r), &r->claims.patience);
}

static void on_patience(struct env_timer *timer)
{
    receiver_wake(container_of(timer, struct receiver, claims.patience));
}

/* Returns true until PATIENCE_MS after `since_ns`, and then wakes the receiver. */
static bool is_patient(struct receiver *r, uint64_t since_ns)
{
    const uint64_t now_ns = env_now_ns(env_of(r)), until_ns = since_ns + PATIENCE_MS * NS_PER_MS;
    if (now_ns < until_ns && !env_timer_running(&r->claims.patience))
        env_timer_start(env_of(r), &r->claims.patience, until_ns - now_ns, on_patience);
    return now_ns < until_ns;
}

static unsigned rank_of(const struct receiver *r, const struct receiver_holder *h)
{
    unsigned rank =
        holder_awaits_offer(h) ? 0 : log_head_rank(&h->head, r->claims.levels, r->claims.since_ns);
    return rank > 1 && env_sabotaged(env_of(r), SABOTAGE_OFFER_PRIORITY_IGNORED) ? 1 : rank;
}

/* A drain and receiver_poll report an empty queue, so they ask each log, whatever its rank. */
static bool is_candidate(const struct receiver *r, const struct receiver_holder *h)
{
    if (r->poll != NULL)
        return !h->was_polled;
    return r->source.drained != NULL ? !h->is_drained : rank_of(r, h) > 0;
}

static bool is_best(const struct receiver *r, const struct receiver_holder *h, struct top_ranks top)
{
    return holder_may_ask(h) && is_candidate(r, h) && rank_of(r, h) == top.best;
}

static struct top_ranks rank_logs(struct receiver *r)
{
    struct top_ranks top = {0};
    for (uint32_t i = 0; i < r->logs.count; i++)
        if (holder_may_ask(r->holders[i]) && is_candidate(r, r->holders[i]))
            top_ranks_add(&top, rank_of(r, r->holders[i]));
    for (uint32_t i = 0; i < r->logs.count && top.best > 0; i++) {
        const struct receiver_holder *h = r->holders[i];
        if (log_request_is_pending(&h->poll) && rank_of(r, h) > max_u64(top.second, 1) &&
            is_patient(r, h->polled_ns))
            top_ranks_add(&top, rank_of(r, h));
    }
    return top;
}

size_t claims_send(struct receiver *r, size_t messages, size_t bytes, size_t room)
{
    if (messages == 0)
        return 0;
    if (r->claims.since_ns == 0)
        r->claims.since_ns = env_now_ns(env_of(r));
    const struct top_ranks top = rank_logs(r);
    size_t candidates = 0, asked = 0;
    for (uint32_t i = 0; i < r->logs.count; i++)
        candidates += is_best(r, r->holders[i], top);
    if (r->poll != NULL)
        candidates = min_size(candidates, 1);
    while (candidates > 0 && asked < messages) {
        struct receiver_holder *h = r->holders[r->claims.next_log++ % r->logs.count];
        if (!is_best(r, h, top))
            continue;
        size_t share = (messages - asked + candidates - 1) / candidates;
        holder_poll(h, (uint32_t)share, bytes, (uint32_t)room, top.second);
        asked += share;
        candidates--;
    }
    return asked;
}

/* Only a length limit depends on the exact room. Otherwise a consumer of many logs would tell each of them
 * about every message, so it leaves a wait in place that is too large, and declines the offer later. */
static bool must_update(const struct receiver *r, const struct receiver_holder *h, size_t room)
{
    if (h->room == 0)
        return room > 0 && rank_of(r, h) == 0;
    return r->claims.has_length_limit ? room != h->room : room > 2 * (size_t)h->room;
}

void claims_wait(struct receiver *r, size_t room)
{
    for (uint32_t i = 0; i < r->logs.count; i++) {
        struct receiver_holder *h = r->holders[i];
        if (!holder_is_attached(h) || log_request_is_pending(&h->poll))
            continue;
        if (h->offered_ns != 0 && (room == 0 || !is_patient(r, h->offered_ns)))
            holder_wait(h, 0);
        else if (h->offered_ns == 0 && must_update(r, h, room))
            holder_wait(h, (uint32_t)room);
    }
}
