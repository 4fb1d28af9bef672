/* Implements the timer that trims the heap. */
#include "node/env/heap_trim_timer.h"
#include "proto/util/memory.h"

static void on_timer(struct env_timer *timer)
{
    struct heap_trim_timer *t = container_of(timer, struct heap_trim_timer, timer);
    uint64_t start_ns = env_clock_ns(t->env);
    if (heap_trim_sample(&t->heap_trim, heap_unused_bytes())) {
        heap_trim_release();
        heap_trim_set_unreleasable(&t->heap_trim, heap_unused_bytes());
    }
    uint64_t cost_ns = env_clock_ns(t->env) - start_ns;
    env_timer_start(t->env, timer, heap_trim_pause_ns(t->interval_ns, cost_ns), on_timer);
}

void heap_trim_timer_start(struct heap_trim_timer *t, struct env *env, uint64_t interval_ns)
{
    *t = (struct heap_trim_timer){.env = env, .interval_ns = interval_ns};
    env_timer_start(env, &t->timer, interval_ns, on_timer);
}

void heap_trim_timer_stop(struct heap_trim_timer *t)
{
    env_timer_stop(t->env, &t->timer);
}
