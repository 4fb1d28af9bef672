#include "node/archive/catalog/timeline.h"
#include "node/cluster/clock/timekeeper.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

/* The leads of two nodes can differ by this much, which needs no mark. */
enum { TOLERANCE_MS = 2 * CLOCK_PRECISION_MS };

static bool is_instant(int64_t ms)
{
    return ms > 0 && saved_time_is_in_range(ms);
}

/* Returns the number of marks up to the first invalid one. */
static size_t count_marks(const Flotilla__Archive__Timeline *t)
{
    size_t count = 0;
    while (t != NULL && count < t->n_times_ms && count < t->n_leads_ms && count < TIMELINE_MARKS_MAX &&
           is_instant(t->times_ms[count]) && t->leads_ms[count] != INT64_MIN &&
           saved_time_is_in_range(llabs(t->leads_ms[count])))
        count++;
    return count;
}

/* Returns the lead according to the first `count` marks. From each mark on, it shrinks by the slew. */
static int64_t lead_at(const Flotilla__Archive__Timeline *t, size_t count, int64_t time_ms)
{
    while (count > 0 && t->times_ms[count - 1] > time_ms)
        count--;
    if (count == 0)
        return 0;

    const int64_t lead_ms = t->leads_ms[count - 1], elapsed_ms = time_ms - t->times_ms[count - 1];
    return lead_ms > 0 ? max_i64(lead_ms - elapsed_ms / (CLOCK_CLUSTER_SLEW - 1), 0)
                       : min_i64(lead_ms + elapsed_ms / (CLOCK_CLUSTER_SLEW + 1), 0);
}

/* Drops the mark that corrects least, but never the last. */
static void drop_mark(struct timeline *t)
{
    const size_t last = t->message.n_times_ms - 1;
    size_t best = 0;
    int64_t best_ms = INT64_MAX;
    for (size_t i = 0; i < last; i++) {
        const int64_t error_ms = llabs(t->leads_ms[i] - lead_at(&t->message, i, t->times_ms[i]));
        if (error_ms < best_ms) {
            best = i;
            best_ms = error_ms;
        }
    }

    memmove(t->times_ms + best, t->times_ms + best + 1, (last - best) * sizeof t->times_ms[0]);
    memmove(t->leads_ms + best, t->leads_ms + best + 1, (last - best) * sizeof t->leads_ms[0]);
    t->message.n_times_ms = t->message.n_leads_ms = last;
}

void timeline_extend(struct timeline *storage, Flotilla__Archive__Header *h, int64_t previous_ms,
                     int64_t lead_ms)
{
    const Flotilla__Archive__Timeline *before = h->timeline;
    const size_t count = count_marks(before);
    const int64_t error_ms = llabs(lead_ms - lead_at(before, count, h->time_ms));
    /* A mark must not change the timestamp of an earlier cut. */
    if (h->time_ms <= previous_ms || error_ms <= (lead_ms == 0 ? 0 : TOLERANCE_MS))
        return;

    for (size_t i = 0; i < count; i++) {
        storage->times_ms[i] = before->times_ms[i];
        storage->leads_ms[i] = before->leads_ms[i];
    }
    storage->times_ms[count] = h->time_ms;
    storage->leads_ms[count] = lead_ms;

    flotilla__archive__timeline__init(&storage->message);
    storage->message.times_ms = storage->times_ms;
    storage->message.leads_ms = storage->leads_ms;
    storage->message.n_times_ms = storage->message.n_leads_ms = count + 1;
    if (count == TIMELINE_MARKS_MAX)
        drop_mark(storage);
    h->timeline = &storage->message;
}

int64_t timeline_timestamp(const Flotilla__Archive__Timeline *t, int64_t time_ms)
{
    return is_instant(time_ms) ? max_i64(time_ms - lead_at(t, count_marks(t), time_ms), 1) : time_ms;
}

int64_t timeline_time(const Flotilla__Archive__Timeline *t, int64_t timestamp_ms)
{
    if (!is_instant(timestamp_ms))
        return timestamp_ms;

    /* Between two marks the timestamps never fall. */
    size_t count = count_marks(t);
    int64_t end_ms = INT64_MAX;
    while (count > 0 && t->times_ms[count - 1] - t->leads_ms[count - 1] > timestamp_ms)
        end_ms = t->times_ms[--count];
    if (count == 0)
        return min_i64(timestamp_ms, end_ms - 1);

    int64_t low_ms = t->times_ms[count - 1];
    int64_t high_ms = min_i64(timestamp_ms + max_i64(t->leads_ms[count - 1], 0), end_ms - 1);
    while (low_ms < high_ms) {
        const int64_t middle_ms = high_ms - (high_ms - low_ms) / 2;
        if (middle_ms - lead_at(t, count, middle_ms) <= timestamp_ms)
            low_ms = middle_ms;
        else
            high_ms = middle_ms - 1;
    }
    return low_ms;
}
