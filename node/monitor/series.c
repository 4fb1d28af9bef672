/* Implements the table of series; see series.h. */
#include "node/monitor/series.h"
#include "node/base/hash.h"
#include "node/env/limit_table.h"
#include "node/security/fair_pool.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <math.h>
#include <stdlib.h>
#include <string.h>

enum {
    WINDOW_MS = HISTORY_SAMPLES * HISTORY_INTERVAL_MS,
    /* The counters of queues and groups are up to 2 s old when they are sampled, and consumers commit
     * periodically. Over a single interval, a steady rate would look like a saw. */
    RATE_INTERVALS = 2,
    /* A full table evicts a series that has been unknown for this long, because its object may be deleted. */
    EVICTION_MS = 60000,
};

/* A point is valid from its time until that of the next one. An unknown one has only a time. */
struct point {
    int64_t time_ms;
    uint32_t siblings, basis;
    uint64_t values[SERIES_VALUES];
};

struct series {
    struct series_contribution open; /* The sum of the contributions for the next point. */
    struct point *points;     /* Oldest first. */
    size_t count;             /* At most HISTORY_SAMPLES + 1. */
    struct fair_hold share;
    UT_hash_handle hh;
    unsigned char key[];
};

static bool is_known(const struct point *p)
{
    return p->siblings != 0;
}

/* ---- writing ---- */

size_t series_table_count(const struct series_table *t)
{
    return HASH_COUNT(t->series);
}

bool series_table_is_full(const struct series_table *t)
{
    return series_table_count(t) >= t->capacity;
}

bool series_table_omits(const struct series_table *t)
{
    return series_table_is_full(t) || (t->omitted_ms != 0 && t->omitted_ms >= t->newest_ms);
}

void series_table_add(struct series_table *t, int64_t time_ms, const struct series_key *key,
                      const struct series_contribution *contribution)
{
    struct series *s;
    if (time_ms != t->newest_ms + HISTORY_INTERVAL_MS)
        return;
    HASH_FIND(hh, t->series, key->bytes, key->size, s);
    if (s == NULL) {
        struct fair_hold share = {0};
        if (series_table_is_full(t) ||
            !fair_table_take_by_tag(&share, t->env, LIMIT_HISTORY_SERIES, contribution->owner, 1)) {
            t->omitted_ms = time_ms;
            return;
        }
        s = memory_zalloc(sizeof(*s) + key->size);
        s->share = share;
        memcpy(s->key, key->bytes, key->size);
        HASH_ADD_KEYPTR(hh, t->series, s->key, key->size, s);
    }
    s->open.partitions += contribution->partitions;
    if (s->open.all_partitions <
        contribution->all_partitions) /* A node may not know of new partitions yet. */
        s->open.all_partitions = contribution->all_partitions;
    s->open.siblings = contribution->siblings;
    s->open.basis += contribution->basis;
    for (size_t i = 0; i < SERIES_VALUES; i++)
        s->open.values[i] += contribution->values[i];
}

static void remove_series(struct series_table *t, struct series *s)
{
    t->points -= s->count;
    HASH_DEL(t->series, s);
    fair_hold_close(&s->share);
    free(s->points);
    free(s);
}

/* Keeps the newest `count` points, which must be at least one. */
static void shorten(struct series_table *t, struct series *s, size_t count)
{
    if (count >= s->count)
        return;
    memmove(s->points, s->points + s->count - count, count * sizeof(*s->points));
    s->points = memory_realloc(s->points, count * sizeof(*s->points));
    t->points -= s->count - count;
    s->count = count;
}

static void append_point(struct series_table *t, struct series *s, int64_t time_ms, bool is_complete)
{
    struct point p = {.time_ms = time_ms};
    if (is_complete) {
        p.siblings = s->open.siblings;
        p.basis = s->open.basis;
        memcpy(p.values, s->open.values, sizeof(p.values));
    }
    s->open = (struct series_contribution){0};
    const struct point *last = s->count > 0 ? &s->points[s->count - 1] : NULL;
    if (last != NULL && last->siblings == p.siblings && last->basis == p.basis &&
        memcmp(last->values, p.values, sizeof(p.values)) == 0)
        return;
    s->points = memory_realloc(s->points, (s->count + 1) * sizeof(*s->points));
    s->points[s->count++] = p;
    t->points++;
}

static void expire(struct series_table *t, struct series *s, bool is_full)
{
    const struct point *last = &s->points[s->count - 1];
    size_t expired = 0;
    if (!is_known(last) && t->newest_ms - last->time_ms >= (is_full ? EVICTION_MS : WINDOW_MS)) {
        remove_series(t, s);
        return;
    }
    while (expired + 1 < s->count && s->points[expired + 1].time_ms <= t->newest_ms - WINDOW_MS)
        expired++;
    shorten(t, s, s->count - expired);
}

/* Shortens the longest series until every series, also a new one, can add a point. */
static void reserve_points(struct series_table *t)
{
    size_t with_count[HISTORY_SAMPLES + 2] = {0}, limit = HISTORY_SAMPLES + 1;
    size_t kept = max_u64(t->capacity, series_table_count(t)) * (SERIES_AVERAGE_POINTS - 1);
    if (t->points <= kept)
        return;
    for (const struct series *s = t->series; s != NULL; s = s->hh.next)
        with_count[s->count]++;
    for (size_t points = t->points; points > kept; limit--) {
        points -= with_count[limit];
        with_count[limit - 1] += with_count[limit];
    }
    for (struct series *s = t->series; s != NULL; s = s->hh.next)
        shorten(t, s, limit);
}

void series_table_advance(struct series_table *t, int64_t now_ms)
{
    int64_t due_ms = sample_time_at(now_ms - SERIES_SETTLE_MS), open_ms = t->newest_ms + HISTORY_INTERVAL_MS;
    bool is_full = series_table_is_full(t);
    struct series *s, *next;
    if (due_ms < t->newest_ms - HISTORY_INTERVAL_MS) /* The clock was set back. */
        series_table_close(t);
    else if (due_ms < open_ms)
        return;
    t->newest_ms = due_ms;
    HASH_ITER (hh, t->series, s, next) {
        /* After a pause of the process, the point also stands for the intervals that it has missed. */
        append_point(t, s, open_ms,
                     due_ms == open_ms && s->open.partitions > 0 &&
                         s->open.partitions == s->open.all_partitions);
        expire(t, s, is_full || fair_table_room(&s->share) == 0);
    }
    reserve_points(t);
}

void series_table_close(struct series_table *t)
{
    while (t->series != NULL)
        remove_series(t, t->series);
}

/* ---- reading ---- */

/* The sum of an object's known points at one time. */
struct sum {
    bool is_recorded; /* True if a series has a point, which may be unknown. */
    uint32_t series, siblings, basis;
    uint64_t values[SERIES_VALUES];
};

struct reading {
    int64_t first_ms; /* The time of sums[0]. */
    size_t count;
    struct sum *sums;
};

static int64_t time_at(const struct reading *r, size_t index)
{
    return r->first_ms + (int64_t)index * HISTORY_INTERVAL_MS;
}

static void add_series(struct reading *r, const struct series *s, bool is_included, bool is_alone)
{
    size_t valid = s->count; /* The number of points up to the current time. */
    for (size_t i = r->count; i-- > 0;) {
        while (valid > 0 && s->points[valid - 1].time_ms > time_at(r, i))
            valid--;
        if (valid == 0)
            return;
        const struct point *p = &s->points[valid - 1];
        struct sum *sum = &r->sums[i];
        sum->is_recorded = true;
        if (!is_known(p))
            continue;
        sum->series++;
        sum->siblings = is_alone ? 1 : p->siblings;
        if (!is_included)
            continue;
        sum->basis += p->basis;
        for (size_t k = 0; k < SERIES_VALUES; k++)
            sum->values[k] += p->values[k];
    }
}

static bool is_complete(const struct sum *sum)
{
    return sum->series > 0 && sum->series == sum->siblings;
}

/* Returns a counter's growth per second over the intervals before `sum`, or NaN. A counter falls when a group
 * is reset, for example. */
static double rate_of(const struct sum *sum, size_t value)
{
    const struct sum *from = sum;
    while (sum - from < RATE_INTERVALS && is_complete(from - 1) && from[-1].basis == sum->basis &&
           from[-1].values[value] <= from->values[value])
        from--;
    if (from == sum)
        return NAN;
    return (double)(sum->values[value] - from->values[value]) * 1000 /
           (double)((sum - from) * HISTORY_INTERVAL_MS);
}

static void visit_samples(const struct reading *r, const struct series_query *query)
{
    for (size_t i = RATE_INTERVALS; i < r->count; i++) {
        const struct sum *sum = &r->sums[i];
        struct series_sample sample = {.time_ms = time_at(r, i)};
        if (!sum->is_recorded)
            continue;
        for (size_t k = 0; k < SERIES_VALUES; k++)
            sample.values[k] = !is_complete(sum)     ? NAN
                               : k < SERIES_COUNTERS ? rate_of(sum, k)
                                                     : (double)sum->values[k];
        query->each(query->data, &sample);
    }
}

void series_table_read(const struct series_table *t, const struct series_query *query)
{
    const struct series_key *key = &query->key;
    const struct series *s;
    if (t->series == NULL || query->since_ms >= t->newest_ms)
        return;
    int64_t wanted = query->since_ms == SERIES_NEWEST
                         ? 1
                         : (t->newest_ms - sample_time_at(query->since_ms)) / HISTORY_INTERVAL_MS;
    struct reading r = {.count =
                            RATE_INTERVALS + (size_t)(wanted < HISTORY_SAMPLES ? wanted : HISTORY_SAMPLES)};
    r.first_ms = t->newest_ms - (int64_t)(r.count - 1) * HISTORY_INTERVAL_MS;
    r.sums = memory_zalloc(r.count * sizeof(*r.sums));
    if (query->includes == NULL) {
        HASH_FIND(hh, t->series, key->bytes, key->size, s);
        if (s != NULL)
            add_series(&r, s, true, true);
    } else {
        for (s = t->series; s != NULL; s = s->hh.next)
            if (s->hh.keylen > key->size && memcmp(s->key, key->bytes, key->size) == 0)
                add_series(&r, s, query->includes(query->context, s->key + key->size), false);
    }
    visit_samples(&r, query);
    free(r.sums);
}
