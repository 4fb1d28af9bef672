#include "node/cluster/clock/wall_steps.h"
#include "proto/util/minmax.h"
#include <string.h>

enum {
    /* The nodes notice a step at different moments, and so stamp records by both eras for a while. */
    SPREAD_MS = 5000,
    OVERLAP_MS = 3 * SPREAD_MS,
};

void wall_steps_add(struct wall_steps *steps, int64_t now_ms, int64_t size_ms, int64_t unseen_ms)
{
    if (steps->count == WALL_STEPS_MAX)
        memmove(steps->items, steps->items + 1, --steps->count * sizeof steps->items[0]);

    /* A timestamp just below the new era would look older by the size of a step back. */
    const int64_t to_ms = max_i64(size_ms < 0 ? now_ms - unseen_ms - SPREAD_MS : now_ms, 0);
    wall_steps_load(steps, (struct wall_step){max_i64(to_ms - size_ms, 0), to_ms});
}

bool wall_steps_load(struct wall_steps *steps, struct wall_step step)
{
    if (steps->count == WALL_STEPS_MAX || !saved_time_is_in_range(step.from_ms) ||
        !saved_time_is_in_range(step.to_ms))
        return false;
    steps->items[steps->count++] = step;
    return true;
}

bool wall_steps_went_back(const struct wall_steps *steps)
{
    for (unsigned i = 0; i < steps->count; i++)
        if (steps->items[i].to_ms < steps->items[i].from_ms)
            return true;
    return false;
}

int64_t wall_steps_age_ms(const struct wall_steps *steps, int64_t now_ms, int64_t timestamp_ms)
{
    int64_t end_ms = now_ms, later_ms = 0, overlap_ms = OVERLAP_MS;
    int64_t fallback_ms = now_ms - timestamp_ms;
    for (unsigned i = steps->count; i-- > 0;) {
        const struct wall_step *s = &steps->items[i];
        if (timestamp_ms >= s->to_ms && timestamp_ms <= end_ms + overlap_ms)
            return later_ms + end_ms - timestamp_ms;

        later_ms += end_ms - s->to_ms;
        end_ms = s->from_ms;
        overlap_ms = s->to_ms < s->from_ms ? OVERLAP_MS : 0;
        /* A timestamp that a step has skipped is as old as that step. */
        if (timestamp_ms > s->from_ms && timestamp_ms < s->to_ms)
            fallback_ms = min_i64(fallback_ms, later_ms);
    }
    return timestamp_ms <= end_ms + overlap_ms ? later_ms + end_ms - timestamp_ms : fallback_ms;
}

/* Returns the wall time of `age_ms` ago, and stores the lowest one since then. */
static int64_t go_back(const struct wall_steps *steps, int64_t now_ms, int64_t age_ms, int64_t *lowest_ms)
{
    int64_t end_ms = now_ms;
    *lowest_ms = INT64_MAX;
    for (unsigned i = steps->count; i-- > 0 && age_ms > max_i64(end_ms - steps->items[i].to_ms, 0);) {
        const struct wall_step *s = &steps->items[i];
        *lowest_ms = min_i64(*lowest_ms, s->to_ms);
        age_ms -= max_i64(end_ms - s->to_ms, 0);
        end_ms = s->from_ms;
    }
    *lowest_ms = min_i64(*lowest_ms, end_ms - age_ms);
    return end_ms - age_ms;
}

int64_t wall_steps_ago_ms(const struct wall_steps *steps, int64_t now_ms, int64_t age_ms)
{
    int64_t lowest_ms;
    return go_back(steps, now_ms, age_ms, &lowest_ms);
}

int64_t wall_steps_lowest_ms(const struct wall_steps *steps, int64_t now_ms, int64_t age_ms)
{
    int64_t lowest_ms;
    go_back(steps, now_ms, age_ms, &lowest_ms);
    return lowest_ms;
}
