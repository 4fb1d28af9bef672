/* Keeps the recent commits of a position; see missed.h. */
#include "node/coordinator/offsets/missed.h"
#include <string.h>

enum { TRAIL_MS = 20000 }; /* Exceeds a failover and two refreshes of the monitor. */

/* Returns the index of the point that the trail needs least. */
static unsigned least_needed(const struct commit_trail *t, int64_t now_ms)
{
    const struct trail_point *p = t->points;
    unsigned best = 1;
    if (now_ms - p[1].time_ms > TRAIL_MS)
        return 0;
    for (unsigned i = 2; i + 1 < t->count; i++)
        if (p[i + 1].time_ms - p[i - 1].time_ms < p[best + 1].time_ms - p[best - 1].time_ms)
            best = i;
    return best;
}

void commit_trail_add(struct commit_trail *t, int64_t offset, int64_t time_ms)
{
    if (t->count > 0 && t->points[t->count - 1].offset == offset)
        return;
    if (t->count == TRAIL_POINTS) {
        const unsigned i = least_needed(t, time_ms);
        memmove(&t->points[i], &t->points[i + 1], (--t->count - i) * sizeof(t->points[0]));
    }
    t->points[t->count++] = (struct trail_point){offset, time_ms};
}
