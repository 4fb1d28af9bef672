/* Each source has a queue of extents. A fetch takes the extents of one object from the heads of all queues,
 * and fetches are delivered in the order of their creation. That keeps each group's order.
 *
 * Objects are mostly needed in the order of their cuts. A snapshot or a rewritten extent, however, is newer
 * than the extents after it. It is fetched just before the oldest of those, so that its group does not miss
 * the fetch that the other groups share. */
#include "node/archive/catalog/reader.h"
#include "node/archive/catalog/fetch.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

struct queued_extent {
    const Flotilla__Archive__Extent *extent;
    uint64_t rank; /* The head with the lowest rank determines the next object. */
};

struct source {
    struct reader_source public;
    struct queued_extent *head, *end;
    bool is_damaged;
};

struct archive_reader {
    struct env *env;
    struct bucket *bucket;
    struct reader_callbacks callbacks;
    void (*damaged)(const struct reader_source *source); /* May be NULL. */
    void *data;
    struct source *sources;
    size_t source_count;
    struct queued_extent *queued;
    struct list fetches;
    unsigned fetch_count;
    uint64_t fetch_bytes;
    size_t delivered; /* The number of extents of the first fetch that have been delivered. */
    struct env_timer timer;
    bool is_paused, is_over, is_delivering, is_destroyed;
};

/* ---- fetching ---- */

static struct queued_extent *fill_queue(struct source *s, struct queued_extent *space)
{
    const struct catalog_group *g = s->public.group;
    s->head = s->end = space;
    if (s->public.wants_snapshot && g->snapshot.size > 0)
        (s->end++)->extent = &g->snapshot;
    for (size_t i = 0; i < g->extent_count; i++)
        if (g->extents[i].last_index >= s->public.from_index)
            (s->end++)->extent = &g->extents[i];
    uint64_t oldest_cut = UINT64_MAX;
    for (struct queued_extent *q = s->end; q > s->head;) {
        q--;
        oldest_cut = min_u64(oldest_cut, q->extent->object_cut);
        q->rank = 2 * oldest_cut + (q->extent->object_cut == oldest_cut);
    }
    return s->end;
}

/* Returns an extent of the next object, or NULL if all queues are empty. */
static const Flotilla__Archive__Extent *next_object(const struct archive_reader *r)
{
    const struct queued_extent *best = NULL;
    for (const struct source *s = r->sources; s < r->sources + r->source_count; s++)
        if (s->head < s->end && (best == NULL || s->head->rank < best->rank))
            best = s->head;
    return best != NULL ? best->extent : NULL;
}

static bool shares_object(const Flotilla__Archive__Extent *a, const Flotilla__Archive__Extent *b)
{
    return a->object_id == b->object_id && a->object_cut == b->object_cut;
}

static void on_timer(struct env_timer *timer);

static void wake(struct archive_reader *r)
{
    if (!r->is_over && !env_timer_running(&r->timer))
        env_timer_start(r->env, &r->timer, 0, on_timer);
}

static void on_fetched(struct fetch *f)
{
    wake(f->data);
}

static void start_fetch(struct archive_reader *r, struct fetch *f)
{
    r->fetch_count++;
    r->fetch_bytes += f->end - f->position;
    fetch_start(f, r->bucket, on_fetched);
}

static void start_fetches(struct archive_reader *r)
{
    while (r->fetch_count < FETCHES_MAX) {
        const Flotilla__Archive__Extent *object = next_object(r);
        if (object == NULL ||
            (r->fetch_count > 0 && r->fetch_bytes + object->object_size > FETCHES_MAX_BYTES))
            return;
        struct fetch *f = fetch_create(r->env, r);
        for (struct source *s = r->sources; s < r->sources + r->source_count; s++)
            for (; s->head < s->end && shares_object(s->head->extent, object); s->head++)
                fetch_add(f, s->head->extent, &s->public);
        list_push(&r->fetches, &f->node);
        start_fetch(r, f);
    }
}

/* ---- delivering ---- */

static struct fetch *first_fetch(const struct archive_reader *r)
{
    return list_empty(&r->fetches) ? NULL : LIST_ITEM(list_first(&r->fetches), struct fetch, node);
}

static struct source *source_of(const struct fetched_extent *e)
{
    return container_of((struct reader_source *)(uintptr_t)e->data, struct source, public);
}

static void end_fetch(struct archive_reader *r, struct fetch *f)
{
    r->fetch_count--;
    r->fetch_bytes -= f->end - f->position;
    fetch_destroy(f);
    wake(r);
}

static void deliver(struct archive_reader *r, struct fetch *f)
{
    while (r->delivered < f->count && !r->is_paused && !r->is_destroyed) {
        const struct fetched_extent *e = &f->extents[r->delivered++];
        if (source_of(e)->is_damaged)
            continue;
        if (e->entries == NULL)
            r->callbacks.snapshot(e->data, e->snapshot);
        else
            r->callbacks.entries(e->data, &e->extent, e->entries, e->entry_count);
    }
    if (r->delivered < f->count || r->is_destroyed)
        return;
    r->delivered = 0;
    end_fetch(r, f);
}

static void fetch_again(struct archive_reader *r, const struct fetch *failed, size_t from, size_t to)
{
    struct fetch *f = fetch_create(r->env, r);
    for (size_t i = from; i < to; i++)
        fetch_add(f, &failed->extents[i].extent, failed->extents[i].data);
    list_push_front(&r->fetches, &f->node);
    start_fetch(r, f);
}

/* A corrupt object may have intact extents, which a bisection finds. */
static void skip_damage(struct archive_reader *r, struct fetch *f)
{
    if (f->error.code == ERR_CORRUPT && f->count > 1) {
        fetch_again(r, f, f->count / 2, f->count);
        fetch_again(r, f, 0, f->count / 2);
    } else {
        for (size_t i = 0; i < f->count; i++) {
            struct source *s = source_of(&f->extents[i]);
            if (!s->is_damaged)
                r->damaged(&s->public);
            s->is_damaged = true;
            s->head = s->end;
        }
    }
    end_fetch(r, f);
}

/* Delivers at most one object, so that the loop is not held. An unknown key is never skipped, because it is
 * more likely a fault of this node than of the object. */
static void on_timer(struct env_timer *timer)
{
    struct archive_reader *r = container_of(timer, struct archive_reader, timer);
    start_fetches(r);
    struct fetch *f = first_fetch(r);
    if (r->is_paused || (f != NULL && !f->is_done))
        return;
    if (f != NULL && r->damaged != NULL && fetch_status_is_damage(f->error.code) &&
        f->error.code != ERR_WRONG_KEY) {
        skip_damage(r, f);
        return;
    }
    r->is_delivering = true;
    r->is_over = f == NULL || f->error.code != 0;
    if (f == NULL)
        r->callbacks.done(r->data, NULL, NULL);
    else if (f->error.code != 0)
        r->callbacks.done(r->data, &f->extents[0].extent, &f->error);
    else
        deliver(r, f);
    r->is_delivering = false;
    if (r->is_destroyed)
        archive_reader_destroy(r);
}

/* ---- the interface ---- */

struct archive_reader *archive_reader_create(struct env *env, struct bucket *b,
                                             const struct reader_source *sources, size_t count,
                                             const struct reader_callbacks *callbacks, void *data)
{
    size_t extent_count = 1;
    for (size_t i = 0; i < count; i++)
        extent_count += sources[i].group->extent_count + 1;
    struct archive_reader *r = memory_alloc(sizeof *r);
    *r = (struct archive_reader){.env = env,
                                 .bucket = b,
                                 .callbacks = *callbacks,
                                 .data = data,
                                 .sources = memory_alloc((count + 1) * sizeof *r->sources),
                                 .source_count = count,
                                 .queued = memory_alloc(extent_count * sizeof *r->queued)};
    list_init(&r->fetches);
    struct queued_extent *space = r->queued;
    for (size_t i = 0; i < count; i++) {
        r->sources[i] = (struct source){.public = sources[i]};
        space = fill_queue(&r->sources[i], space);
    }
    wake(r);
    return r;
}

void archive_reader_destroy(struct archive_reader *r)
{
    if (r == NULL)
        return;
    r->is_destroyed = true;
    env_timer_stop(r->env, &r->timer);
    /* The arguments of a running callback stay valid. The other fetches end now, because the caller may
     * close the bucket next. */
    struct list *kept = r->is_delivering ? list_first(&r->fetches) : &r->fetches;
    while (list_last(&r->fetches) != kept)
        fetch_destroy(LIST_ITEM(list_last(&r->fetches), struct fetch, node));
    if (r->is_delivering)
        return;
    free(r->sources);
    free(r->queued);
    free(r);
}

void archive_reader_skip_damage(struct archive_reader *r, void (*damaged)(const struct reader_source *source))
{
    r->damaged = damaged;
}

void archive_reader_pause(struct archive_reader *r, bool is_paused)
{
    if (r->is_paused && !is_paused)
        wake(r);
    r->is_paused = is_paused;
}
