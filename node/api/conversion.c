/* Implements conversion.h. */
#include "node/api/conversion.h"
#include "node/env/thresholds.h"
#include "node/env/costly_job.h"
#include "node/env/pace.h"
#include "proto/util/memory.h"
#include <stdlib.h>

enum {
    VALUE_COST = 400,
    TRIVIAL_COST = 100 * 1000, /* A job would not save the loop any time. */
    SCALED_INLINE_COST_MAX = 20 * VALUE_COST,
    WORST_CASE_FACTOR =
        8, /* The costs assume that every byte needs an escape. Other text is this much faster. */
    LARGE_COST = CONVERSION_BYTE_COST * (128 << 10),
    BACKLOG_MAX = CONVERSION_BYTE_COST / WORST_CASE_FACTOR * (32 << 20),
};

struct conversion {
    struct costly_job job;
    void (*work)(void *data);
    void (*done)(void *data);
    void *data;
};

uint64_t conversion_cost(json_t *value)
{
    uint64_t cost = VALUE_COST + CONVERSION_BYTE_COST * json_string_length(value);
    for (size_t i = 0; i < json_array_size(value); i++)
        cost += conversion_cost(json_array_get(value, i));
    for (void *i = json_object_iter(value); i != NULL; i = json_object_iter_next(value, i))
        cost += conversion_cost(json_object_iter_value(i));
    return cost;
}

size_t conversion_memory(json_t *value)
{
    enum { VALUE_BYTES = 160, COPIES = 2 };
    size_t bytes = VALUE_BYTES + COPIES * json_string_length(value);
    for (size_t i = 0; i < json_array_size(value); i++)
        bytes += conversion_memory(json_array_get(value, i));
    for (void *i = json_object_iter(value); i != NULL; i = json_object_iter_next(value, i))
        bytes += conversion_memory(json_object_iter_value(i));
    return bytes;
}

bool conversion_is_congested(struct env *env, uint32_t owner, uint64_t cost)
{
    return costly_jobs_backlog(env, owner) > BACKLOG_MAX && cost > LARGE_COST;
}

static void convert(struct costly_job *job)
{
    struct conversion *c = container_of(job, struct conversion, job);
    c->work(c->data);
}

static void on_converted(struct costly_job *job)
{
    struct conversion *c = container_of(job, struct conversion, job);
    c->done(c->data);
    free(c);
}

void conversion_run(struct env *env, uint32_t owner, uint64_t cost, void (*work)(void *data),
                    void (*done)(void *data), void *data)
{
    if (cost <= env_threshold(env, THRESHOLD_LOOP_WORK, CONVERSION_INLINE_COST_MAX, SCALED_INLINE_COST_MAX) &&
        (cost <= TRIVIAL_COST || !pace_is_used_up(env))) {
        pace_charge(env, cost / WORST_CASE_FACTOR);
        work(data);
        done(data);
        return;
    }
    struct conversion *c = memory_alloc(sizeof(*c));
    *c = (struct conversion){.work = work, .done = done, .data = data};
    costly_job_start(env, &c->job, owner, cost / WORST_CASE_FACTOR, convert, on_converted);
}
