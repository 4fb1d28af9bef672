#include "node/partition/removal/offset_set.h"

#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>
#include <string.h>

enum { CHUNK_RUNS_MIN = 4, CHUNK_RUNS_MAX = 128 };

/* A chunk has at least one run. */
struct offset_chunk {
    uint64_t offsets;
    unsigned count, capacity;
    struct offset_run runs[];
};

struct position {
    size_t chunk; /* The number of chunks, for the position after the last run. */
    unsigned run;
};

static uint64_t length_of(struct offset_run run)
{
    return (uint64_t)(run.end - run.first);
}

static int64_t end_of(const struct offset_chunk *c)
{
    return c->runs[c->count - 1].end;
}

/* Returns the position of the first run that ends after `offset`. */
static struct position locate(const struct offset_set *s, int64_t offset)
{
    size_t low = 0, high = s->chunk_count;
    if (high == 0 || end_of(s->chunks[high - 1]) <= offset)
        return (struct position){high, 0};
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (end_of(s->chunks[middle]) <= offset)
            low = middle + 1;
        else
            high = middle;
    }
    const struct offset_chunk *c = s->chunks[low];
    unsigned from = 0, to = c->count;
    while (from < to) {
        unsigned middle = (from + to) / 2;
        if (c->runs[middle].end <= offset)
            from = middle + 1;
        else
            to = middle;
    }
    return (struct position){low, from};
}

/* ---- queries ---- */

struct offset_run offset_set_from(const struct offset_set *s, int64_t offset)
{
    struct position at = locate(s, offset);
    return at.chunk < s->chunk_count ? s->chunks[at.chunk]->runs[at.run]
                                     : (struct offset_run){INT64_MAX, INT64_MAX};
}

struct offset_run offset_set_within(const struct offset_set *s, int64_t first, int64_t end)
{
    struct offset_run run = offset_set_from(s, first);
    return (struct offset_run){min_i64(max_i64(run.first, first), end), min_i64(run.end, end)};
}

int64_t offset_set_skip(const struct offset_set *s, int64_t offset)
{
    struct offset_run run = offset_set_from(s, offset);
    return run.first <= offset ? run.end : offset;
}

int64_t offset_set_end(const struct offset_set *s)
{
    return s->chunk_count > 0 ? end_of(s->chunks[s->chunk_count - 1]) : 0;
}

uint64_t offset_set_count(const struct offset_set *s, int64_t first, int64_t end)
{
    uint64_t count = 0;
    for (struct position at = locate(s, first); first < end && at.chunk < s->chunk_count;
         at = (struct position){at.chunk + 1, 0}) {
        const struct offset_chunk *c = s->chunks[at.chunk];
        if (c->runs[0].first >= first && end_of(c) <= end) {
            count += c->offsets;
            continue;
        }
        for (const struct offset_run *r = c->runs + at.run; r < c->runs + c->count; r++) {
            if (r->first >= end)
                return count;
            count += (uint64_t)(min_i64(r->end, end) - max_i64(r->first, first));
        }
    }
    return count;
}

/* ---- chunks ---- */

const struct offset_run *offset_set_chunk(const struct offset_set *s, size_t index, unsigned *count)
{
    if (index >= s->chunk_count)
        return NULL;
    *count = s->chunks[index]->count;
    return s->chunks[index]->runs;
}

static size_t chunk_bytes(unsigned capacity)
{
    return sizeof(struct offset_chunk) + capacity * sizeof(struct offset_run);
}

static struct offset_chunk *resize_chunk(struct offset_set *s, size_t index, unsigned capacity)
{
    s->chunks[index] = memory_realloc(s->chunks[index], chunk_bytes(capacity));
    s->chunks[index]->capacity = capacity;
    return s->chunks[index];
}

/* The caller must put a run into the chunk. */
static struct offset_chunk *insert_chunk(struct offset_set *s, size_t index, unsigned capacity)
{
    if (s->chunk_count == s->chunk_capacity) {
        s->chunk_capacity = 2 * s->chunk_capacity + 1;
        s->chunks = memory_realloc(s->chunks, s->chunk_capacity * sizeof *s->chunks);
    }
    memmove(s->chunks + index + 1, s->chunks + index, (s->chunk_count++ - index) * sizeof *s->chunks);
    struct offset_chunk *c = s->chunks[index] = memory_alloc(chunk_bytes(capacity));
    c->offsets = c->count = 0;
    c->capacity = capacity;
    return c;
}

static void split_chunk(struct offset_set *s, size_t index)
{
    struct offset_chunk *right = insert_chunk(s, index + 1, CHUNK_RUNS_MAX), *left = s->chunks[index];
    left->count = right->count = CHUNK_RUNS_MAX / 2;
    memcpy(right->runs, left->runs + left->count, right->count * sizeof *right->runs);
    for (unsigned i = 0; i < right->count; i++)
        right->offsets += length_of(right->runs[i]);
    left->offsets -= right->offsets;
}

/* ---- changes ---- */

/* The run must touch no other. */
static void insert_run(struct offset_set *s, struct offset_run run)
{
    if (run.first >= run.end)
        return;
    struct position at = locate(s, run.first);
    if (at.chunk < s->chunk_count && s->chunks[at.chunk]->count == CHUNK_RUNS_MAX) {
        split_chunk(s, at.chunk);
        at = locate(s, run.first);
    } else if (at.chunk == s->chunk_count && at.chunk > 0 &&
               s->chunks[at.chunk - 1]->count < CHUNK_RUNS_MAX) {
        at = (struct position){at.chunk - 1, s->chunks[at.chunk - 1]->count};
    } else if (at.chunk == s->chunk_count) {
        insert_chunk(s, at.chunk, CHUNK_RUNS_MIN);
    }
    struct offset_chunk *c = s->chunks[at.chunk];
    if (c->count == c->capacity)
        c = resize_chunk(s, at.chunk, 2 * c->capacity);
    memmove(c->runs + at.run + 1, c->runs + at.run, (c->count++ - at.run) * sizeof *c->runs);
    c->runs[at.run] = run;
    c->offsets += length_of(run);
    s->offsets += length_of(run);
    s->runs++;
}

/* Deletes each run that overlaps the range, entirely. Returns the smallest range that contains all of them
 * and the given one. */
static struct offset_run delete_runs(struct offset_set *s, int64_t first, int64_t end)
{
    struct offset_run span = {first, end};
    struct position at = locate(s, first);
    size_t kept = at.chunk;
    for (; at.chunk < s->chunk_count && s->chunks[at.chunk]->runs[at.run].first < end;
         at = (struct position){at.chunk + 1, 0}) {
        struct offset_chunk *c = s->chunks[at.chunk];
        unsigned to = at.run;
        for (; to < c->count && c->runs[to].first < end; to++) {
            c->offsets -= length_of(c->runs[to]);
            s->offsets -= length_of(c->runs[to]);
        }
        span = (struct offset_run){min_i64(span.first, c->runs[at.run].first),
                                   max_i64(span.end, c->runs[to - 1].end)};
        memmove(c->runs + at.run, c->runs + to, (c->count - to) * sizeof *c->runs);
        c->count -= to - at.run;
        s->runs -= to - at.run;
        if (c->count == 0) {
            free(c);
            continue;
        }
        s->chunks[kept] = c;
        if (c->capacity > CHUNK_RUNS_MIN && c->count <= c->capacity / 4)
            resize_chunk(s, kept, c->capacity / 2);
        kept++;
    }
    if (kept < at.chunk) {
        memmove(s->chunks + kept, s->chunks + at.chunk, (s->chunk_count - at.chunk) * sizeof *s->chunks);
        s->chunk_count -= at.chunk - kept;
    }
    return span;
}

void offset_set_add(struct offset_set *s, int64_t first, int64_t end)
{
    if (first >= end)
        return;
    if (first > offset_set_end(s)) { /* As for each run of a snapshot. */
        insert_run(s, (struct offset_run){first, end});
        return;
    }
    /* The runs that only touch the range join it too. */
    first = min_i64(first, offset_set_from(s, first - 1).first);
    insert_run(s, delete_runs(s, first, offset_set_skip(s, end)));
}

void offset_set_remove(struct offset_set *s, int64_t first, int64_t end)
{
    if (first >= end)
        return;
    struct offset_run span = delete_runs(s, first, end);
    insert_run(s, (struct offset_run){span.first, first});
    insert_run(s, (struct offset_run){end, span.end});
}

void offset_set_clear(struct offset_set *s)
{
    for (size_t i = 0; i < s->chunk_count; i++)
        free(s->chunks[i]);
    free(s->chunks);
    *s = (struct offset_set){0};
}

void offset_set_copy(struct offset_set *to, const struct offset_set *from)
{
    for (size_t i = 0; i < from->chunk_count; i++) {
        const struct offset_chunk *c = from->chunks[i];
        memcpy(insert_chunk(to, i, c->capacity), c, chunk_bytes(c->count));
    }
    to->runs = from->runs;
    to->offsets = from->offsets;
}

void offset_set_move(struct offset_set *to, struct offset_set *from)
{
    if (from->runs > to->runs) {
        const struct offset_set smaller = *to;
        *to = *from;
        *from = smaller;
    }
    OFFSET_SET_FOR_EACH (run, from, 0, INT64_MAX)
        offset_set_add(to, run.first, run.end);
    offset_set_clear(from);
}
