/* Implements meter.h in the function that the simulator calls between its events. */
#include "tests/hostile/meter.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/hostile/arguments.h"
#include "tests/sim/env/env_sim_internal.h"
#include <time.h>

enum { REFERENCE_BYTES = 200 * 1000, REFERENCE_RUNS = 5, OWED_MAX_NS = 4 * 1000 * 1000 };

static struct env *node_env; /* NULL until the start. */
static uint64_t event_start_ns, longest_ns;
static uint64_t owed_ns; /* The CPU time of the events that has taken no simulated time yet. */

static uint64_t cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

uint64_t meter_start(struct env *env)
{
    json_t *text = arguments_text(REFERENCE_BYTES, true);
    uint64_t least_ns = UINT64_MAX;
    for (unsigned i = 0; i < REFERENCE_RUNS; i++) {
        const uint64_t start_ns = cpu_ns();
        json_decref(json_loads(json_string_value(text), 0, NULL));
        least_ns = min_u64(least_ns, cpu_ns() - start_ns);
    }
    json_decref(text);
    node_env = env;
    return least_ns;
}

uint64_t meter_take_longest_ns(void)
{
    const uint64_t result_ns = longest_ns;
    longest_ns = 0;
    return result_ns;
}

struct condition {
    bool (*done)(void *data);
    void *data;
    bool is_met;
};

static bool on_event_end(void *data)
{
    struct condition *c = data;
    const uint64_t now_ns = cpu_ns();
    longest_ns = max_u64(longest_ns, now_ns - event_start_ns);
    owed_ns += now_ns - event_start_ns;
    event_start_ns = now_ns;
    c->is_met = c->done != NULL && c->done(c->data);
    return c->is_met || owed_ns >= OWED_MAX_NS;
}

__typeof__(sim_run_until) __real_sim_run_until, __wrap_sim_run_until;
__typeof__(sim_run_for) __real_sim_run_for, __wrap_sim_run_for;
__typeof__(sim_syncs_end) __real_sim_syncs_end, __wrap_sim_syncs_end;
__typeof__(env_run_once) __real_env_run_once, __wrap_env_run_once;

/* Background work may never end, so it must take simulated time. A seed thus fixes the draws, but not the
 * order of the events. */
static void pay(struct sim *sim)
{
    sim_loop_freeze(node_env);
    (void)__real_sim_run_until(sim, owed_ns, NULL, NULL);
    sim_host_thaw(sim_host_of(node_env));
    owed_ns = 0;
}

/* A client that waits for a response runs one event at a time. */
void __wrap_env_run_once(struct env *env, bool wait)
{
    event_start_ns = node_env != NULL ? cpu_ns() : 0;
    __real_env_run_once(env, wait);
    if (node_env != NULL && on_event_end(&(struct condition){0}))
        pay(sim_host_of(node_env)->sim);
}

bool __wrap_sim_run_until(struct sim *sim, uint64_t duration_ns, bool (*done)(void *data), void *data)
{
    if (node_env == NULL)
        return __real_sim_run_until(sim, duration_ns, done, data);
    const uint64_t end_ns = sim_now_ns(sim) + duration_ns;
    struct condition c = {done, data, false};
    do {
        event_start_ns = cpu_ns();
        if (!__real_sim_run_until(sim, end_ns - sim_now_ns(sim), on_event_end, &c) || c.is_met)
            break;
        pay(sim);
    } while (sim_now_ns(sim) < end_ns);
    return c.is_met;
}

void __wrap_sim_run_for(struct sim *sim, uint64_t duration_ns)
{
    if (node_env != NULL)
        (void)__wrap_sim_run_until(sim, duration_ns, NULL, NULL);
    else
        __real_sim_run_for(sim, duration_ns);
}

/* The simulator calls it at the end of each job of a worker. */
void __wrap_sim_syncs_end(struct sim_syncs *syncs)
{
    if (node_env != NULL)
        event_start_ns = cpu_ns();
    __real_sim_syncs_end(syncs);
}
