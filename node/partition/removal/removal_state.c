#include "node/partition/removal/removal_state.h"

#include "proto/batch.h"
#include "proto/error.h"
#include "proto/util/minmax.h"
#include <string.h>

void removal_state_clear(struct removal_state *s)
{
    offset_set_clear(&s->removed);
    offset_set_clear(&s->silent);
    offset_set_clear(&s->erased);
    *s = (struct removal_state){0};
}

/* ---- the parts that entries and snapshots share ---- */

static void put_number(struct bytes *out, int64_t value)
{
    varint_store(bytes_extend(out, varint_size(value)), value);
}

/* Fails the reader unless the number is between 0 and `highest`. */
static int64_t get_number(struct reader *r, int64_t highest)
{
    int64_t value = reader_varint(r);
    r->failed |= value < 0 || value > highest;
    return r->failed ? 0 : value;
}

/* No run may contain both `end` and the offset before it. */
static void put_runs(struct bytes *out, const struct offset_set *runs, int64_t end)
{
    int64_t previous = 0;
    OFFSET_SET_FOR_EACH (run, runs, 0, end) {
        put_number(out, run.first - previous);
        put_number(out, run.end - run.first);
        previous = run.end;
    }
}

static void put_head(struct bytes *out, const struct offset_set *erased, const struct removal_mark *mark)
{
    const bool erases = erased != NULL && erased->runs > 0;
    put_number(out, erases);
    if (erases)
        offset_set_encode(erased, out);
    put_number(out, (int64_t)mark->size);
    bytes_append(out, mark->bytes, mark->size);
}

/* An empty run ends the body. */
static void put_silent(struct bytes *out, const struct offset_set *silent, bool replaces, int64_t end)
{
    if (silent->runs == 0 && !replaces)
        return;
    put_number(out, 0);
    put_number(out, 0);
    put_number(out, replaces);
    put_runs(out, silent, end);
}

static void get_head(struct reader *r, struct removal_state *s)
{
    if (get_number(r, true) != 0)
        offset_set_decode(&s->erased, r);
    size_t size = (size_t)get_number(r, REMOVAL_MARK_MAX);
    const void *mark = reader_bytes(r, size);
    s->erased_end = max_i64(s->erased_end, offset_set_end(&s->erased));
    if (size > 0 && !r->failed) {
        s->mark = (struct removal_mark){.size = size};
        memcpy(s->mark.bytes, mark, size);
    }
}

/* Replaces the preceding run with the next one. Returns false after the last, or after an error. */
static bool get_run(struct reader *r, struct offset_run *run)
{
    if (r->failed || reader_left(r) == 0)
        return false;
    run->first = run->end + get_number(r, INT64_MAX - run->end);
    run->end = run->first + get_number(r, INT64_MAX - run->first);
    return !r->failed && run->first < run->end;
}

static void get_silent(struct reader *r, struct removal_state *s)
{
    if (!r->failed && reader_left(r) > 0 && get_number(r, true) != 0)
        offset_set_clear(&s->silent);
    for (struct offset_run run = {0}; get_run(r, &run);)
        offset_set_add(&s->silent, run.first, run.end);
}

/* ---- entries ---- */

/* Returns the end of the runs that fit into an entry, or INT64_MAX if all do. */
static int64_t fitting_end(const struct offset_set *runs)
{
    int64_t end = runs->runs > REMOVAL_ENTRY_RUNS_MAX ? 0 : INT64_MAX;
    for (unsigned i = 0; i < REMOVAL_ENTRY_RUNS_MAX && end < INT64_MAX; i++)
        end = offset_set_from(runs, end).end;
    return end;
}

int64_t removal_entry_encode(const struct offset_set *runs, const struct removal_mark *mark,
                             const struct offset_set *erased, struct bytes *out)
{
    static const struct removal_mark no_mark;
    int64_t end = fitting_end(runs);
    bytes_put_u8(out, BATCH_STATE_REMOVAL);
    put_head(out, end == INT64_MAX ? erased : NULL, end == INT64_MAX ? mark : &no_mark);
    put_runs(out, runs, end);
    return end;
}

int64_t removal_entry_add_silent(const struct offset_set *silent, bool replaces, struct bytes *out)
{
    int64_t end = fitting_end(silent);
    put_silent(out, silent, replaces, end);
    return end;
}

int removal_state_apply(struct removal_state *s, const void *entry, size_t size, int64_t start_offset,
                        void (*added)(void *data, struct offset_run run), void *data)
{
    struct reader r;
    reader_init(&r, entry, size);
    (void)reader_u8(&r);
    get_head(&r, s);
    for (struct offset_run run = {0}; get_run(&r, &run);) {
        for (int64_t at = max_i64(run.first, start_offset);
             (at = offset_set_skip(&s->removed, at)) < run.end;) {
            struct offset_run part = {at, offset_set_within(&s->removed, at, run.end).first};
            offset_set_add(&s->removed, part.first, part.end);
            s->unreclaimed += (uint64_t)(part.end - part.first);
            if (added != NULL)
                added(data, part);
        }
    }
    get_silent(&r, s);
    return r.failed || reader_left(&r) > 0 ? ERR_CORRUPT : 0;
}

void removal_state_apply_reclaim(struct removal_state *s)
{
    s->unreclaimed = 0;
    offset_set_clear(&s->erased);
}

void removal_state_apply_start(struct removal_state *s, int64_t start_offset)
{
    offset_set_remove(&s->removed, 0,
                      min_i64(start_offset, offset_set_from(&s->removed, start_offset - 1).first));
}

/* ---- snapshots ---- */

void removal_state_encode(const struct removal_state *s, struct bytes *out)
{
    if (s->removed.runs + s->silent.runs == 0 && s->mark.size == 0 && s->erased_end == 0 &&
        s->unreclaimed == 0)
        return;
    put_number(out, (int64_t)s->unreclaimed);
    put_number(out, s->erased_end);
    put_head(out, &s->erased, &s->mark);
    offset_set_encode(&s->removed, out);
    offset_set_encode(&s->silent, out);
}

int removal_state_decode(struct removal_state *s, const void *data, size_t size)
{
    removal_state_clear(s);
    if (size == 0)
        return 0;
    struct reader r;
    reader_init(&r, data, size);
    s->unreclaimed = (uint64_t)get_number(&r, INT64_MAX);
    s->erased_end = get_number(&r, INT64_MAX);
    get_head(&r, s);
    offset_set_decode(&s->removed, &r);
    offset_set_decode(&s->silent, &r);
    return r.failed || reader_left(&r) > 0 ? ERR_CORRUPT : 0;
}
