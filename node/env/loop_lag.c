#include "node/env/loop_lag.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

enum { PERIODS = 3, SAMPLES_PER_STALL_MAX = 10000 };
/* A prime, so that the samples do not coincide with other periodic work. */
static const uint64_t period_ns = 17 * NS_PER_MS;

void loop_lag_init(struct loop_lag *l, struct env *env)
{
    *l = (struct loop_lag){.env = env};
}

void loop_lag_close(struct loop_lag *l)
{
    env_timer_stop(l->env, &l->timer);
}

static void on_due(struct env_timer *timer);

static void schedule(struct loop_lag *l, uint64_t due_ns)
{
    const uint64_t now_ns = env_now_ns(l->env);
    l->due_ns = due_ns;
    env_timer_start(l->env, &l->timer, due_ns > now_ns ? due_ns - now_ns : 0, on_due);
}

/* A stall also counts for the samples that it has prevented (Gil Tene's correction for coordinated omission).
 */
static void on_due(struct env_timer *timer)
{
    struct loop_lag *l = container_of(timer, struct loop_lag, timer);
    const uint64_t lag_ns = env_clock_ns(l->env) - l->due_ns, samples = lag_ns / period_ns + 1;
    for (uint64_t i = 0; i < samples && i < SAMPLES_PER_STALL_MAX; i++)
        histogram_record(&l->lag_ns, lag_ns - i * period_ns);
    if (--l->periods_left > 0)
        schedule(l, l->due_ns + samples * period_ns);
}

void loop_lag_keep_sampling(struct loop_lag *l)
{
    if (l->periods_left == 0)
        schedule(l, env_clock_ns(l->env) + period_ns);
    l->periods_left = PERIODS;
}
