#include "node/cluster/clock/wall_steps.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum {
    /* The nodes notice a step at different moments, and so stamp records by both eras for a while. */
    SPREAD_MS = 5000,
    OVERLAP_MS = 3 * SPREAD_MS,
};

static int64_t era_length_ms(const struct wall_steps *steps, unsigned era)
{
    return max_i64(steps->items[era].from_ms - steps->items[era - 1].to_ms, 0);
}

/* Returns the inner step whose two eras are shortest for their age. The error that its removal causes thus
 * stays a small part of the age of the records concerned. */
static unsigned choose_step(const struct wall_steps *steps)
{
    unsigned best = 1;
    double best_share = 1, later_ms = 1;
    for (unsigned i = steps->count - 2; i > 0; i--) {
        const double length_ms = (double)(era_length_ms(steps, i) + era_length_ms(steps, i + 1));
        const double share = length_ms / (later_ms + length_ms);
        if (share <= best_share) {
            best = i;
            best_share = share;
        }
        later_ms += (double)era_length_ms(steps, i + 1);
    }
    return best;
}

static void lower(int64_t *ms, int64_t by_ms)
{
    *ms = max_i64(*ms - by_ms, 0);
}

/* Adds a step forward to the next step, or a step back to the previous one. Each era keeps its length and
 * can only get lower wall times, so that no timestamp looks older than before. */
static void merge_step(struct wall_steps *steps, unsigned at)
{
    struct wall_step *s = steps->items;
    const int64_t size_ms = s[at].to_ms - s[at].from_ms;
    lower(size_ms > 0 ? &s[at + 1].from_ms : &s[at - 1].to_ms, llabs(size_ms));
    memmove(s + at, s + at + 1, (--steps->count - at) * sizeof *s);

    /* The timestamps above the joint era have lost theirs, and must not fall into an earlier one. */
    int64_t limit_ms = s[at].from_ms;
    for (unsigned i = at; i-- > 0;) {
        const int64_t excess_ms = s[i].from_ms + (s[i].to_ms < s[i].from_ms ? OVERLAP_MS : 0) - limit_ms;
        if (excess_ms <= 0)
            continue;
        lower(&s[i].from_ms, excess_ms);
        if (i > 0)
            lower(&s[i - 1].to_ms, excess_ms);
        limit_ms = s[i].from_ms;
    }
}

void wall_steps_add(struct wall_steps *steps, int64_t now_ms, int64_t size_ms, int64_t unseen_ms)
{
    if (steps->count == WALL_STEPS_MAX)
        merge_step(steps, choose_step(steps));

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
