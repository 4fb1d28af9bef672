#include "node/queue/leader/delivery/rate.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum {
    RATE_BURST_MS = 50, /* The token bucket holds the tokens of this time, which makes up for late timers. */
    RATE_TICK_MS = 5,
};

struct rate {
    double tokens;
    uint64_t refilled_ns;
};

struct rate *rate_create(const struct served_queue *q)
{
    return memory_dup(&(struct rate){1, env_now_ns(q->leader->log->env)}, sizeof(struct rate));
}

void rate_destroy(struct rate *rate)
{
    free(rate);
}

static double tokens_per_ns(const struct served_queue *q)
{
    return (double)q->settings.rate / q->partitions / (double)NS_PER_S;
}

void rate_refill(struct served_queue *q)
{
    struct rate *r = q->rate;
    uint64_t now_ns = env_now_ns(q->leader->log->env);
    if (q->settings.rate != QUEUE_NO_LIMIT) {
        double capacity = 1 + tokens_per_ns(q) * (double)(RATE_BURST_MS * NS_PER_MS);
        double tokens = r->tokens + tokens_per_ns(q) * (double)(now_ns - r->refilled_ns);
        r->tokens = tokens < capacity ? tokens : capacity;
    }
    r->refilled_ns = now_ns;
}

uint64_t rate_allowance(const struct served_queue *q)
{
    return q->settings.rate == QUEUE_NO_LIMIT ? UINT32_MAX : (uint64_t)q->rate->tokens;
}

void rate_await(struct served_queue *q, unsigned level)
{
    (void)level;
    if (q->settings.rate <= 0)
        return;
    uint64_t delay_ns = (uint64_t)((1 - q->rate->tokens) / tokens_per_ns(q)) + 1;
    leader_wake_in(q->leader, max_u64(delay_ns, RATE_TICK_MS * NS_PER_MS));
}

void rate_charge(struct served_queue *q, uint64_t count)
{
    if (q->settings.rate != QUEUE_NO_LIMIT)
        q->rate->tokens -= (double)count;
}
