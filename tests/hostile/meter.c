/* Implements meter.h in the function that the simulator calls between its events. */
#include "tests/hostile/meter.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include "tests/hostile/arguments.h"
#include "tests/sim/env/env_sim_internal.h"
#include <time.h>

enum { REFERENCE_BYTES = 200 * 1000, REFERENCE_RUNS = 5 };

static bool is_started;
static uint64_t event_start_ns, longest_ns;

static uint64_t cpu_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * NS_PER_S + (uint64_t)now.tv_nsec;
}

uint64_t meter_start(void)
{
    json_t *text = arguments_text(REFERENCE_BYTES, true);
    uint64_t least_ns = UINT64_MAX;
    for (unsigned i = 0; i < REFERENCE_RUNS; i++) {
        const uint64_t start_ns = cpu_ns();
        json_decref(json_loads(json_string_value(text), 0, NULL));
        least_ns = min_u64(least_ns, cpu_ns() - start_ns);
    }
    json_decref(text);
    is_started = true;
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
};

static bool on_event_end(void *data)
{
    const struct condition *c = data;
    const uint64_t now_ns = cpu_ns();
    longest_ns = max_u64(longest_ns, now_ns - event_start_ns);
    event_start_ns = now_ns;
    return c->done != NULL && c->done(c->data);
}

__typeof__(sim_run_until) __real_sim_run_until, __wrap_sim_run_until;
__typeof__(sim_run_for) __real_sim_run_for, __wrap_sim_run_for;
__typeof__(sim_syncs_end) __real_sim_syncs_end, __wrap_sim_syncs_end;

bool __wrap_sim_run_until(struct sim *sim, uint64_t duration_ns, bool (*done)(void *data), void *data)
{
    if (!is_started)
        return __real_sim_run_until(sim, duration_ns, done, data);
    event_start_ns = cpu_ns();
    return __real_sim_run_until(sim, duration_ns, on_event_end, &(struct condition){done, data});
}

void __wrap_sim_run_for(struct sim *sim, uint64_t duration_ns)
{
    if (is_started)
        (void)__wrap_sim_run_until(sim, duration_ns, NULL, NULL);
    else
        __real_sim_run_for(sim, duration_ns);
}

/* The simulator calls it at the end of each job of a worker. */
void __wrap_sim_syncs_end(struct sim_syncs *syncs)
{
    if (is_started)
        event_start_ns = cpu_ns();
    __real_sim_syncs_end(syncs);
}
