/* The reasons to upload entries again: damage, small extents, emptied objects, and compaction. */
#include "node/archive/backup/rewrite.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include <stdlib.h>

enum {
    MIXED_MERGE_FACTOR = 4, /* This many times merge_count small extents are merged whatever their levels. */
    REFRESH_FINAL_EXTENTS = 16, /* The size of one run of a compacted log, in units of final_bytes. */
    /* A round examines this many of the newest extents, and as many older ones. Any run fits into half of
       them. */
    WINDOW_EXTENTS = 128,
};

struct extent_run {
    size_t from, to; /* It is empty if they are equal. */
    uint32_t level;
};

/* ---- objects ---- */

struct usage {
    const Flotilla__Archive__Extent *any;
    uint64_t used_bytes;
};

struct usage_table {
    struct id_map by_id;
    struct usage *items;
};

static void count_use(struct usage_table *t, const Flotilla__Archive__Extent *e)
{
    struct usage *u = id_map_find(&t->by_id, e->object_id);
    if (u == NULL) {
        u = &t->items[t->by_id.count];
        *u = (struct usage){.any = e};
        id_map_add(&t->by_id, e->object_id, u);
    }
    u->used_bytes += e->size;
}

void rewrite_select_objects(struct rewrite_policy *p, const struct catalog *c, int64_t settled_ms,
                            int64_t expired_ms)
{
    size_t extent_count = 1;
    LIST_FOR_EACH (node, &c->groups)
        extent_count += LIST_ITEM(node, struct catalog_group, node)->extent_count + 1;
    struct usage_table t = {.items = memory_alloc(extent_count * sizeof *t.items)};
    LIST_FOR_EACH (node, &c->groups) {
        const struct catalog_group *g = LIST_ITEM(node, struct catalog_group, node);
        if (g->snapshot.size > 0)
            count_use(&t, &g->snapshot);
        for (size_t i = 0; i < g->extent_count; i++)
            count_use(&t, &g->extents[i]);
    }
    id_map_close(&p->emptied);
    p->emptied = (struct id_map){0};
    for (const struct usage *u = t.items; u < t.items + t.by_id.count; u++)
        if ((u->any->object_ms <= settled_ms && 2 * u->used_bytes < u->any->object_size) ||
            (u->any->object_ms <= expired_ms && u->used_bytes < u->any->object_size))
            id_map_add(&p->emptied, u->any->object_id, p);
    id_map_close(&t.by_id);
    free(t.items);
}

bool rewrite_empties(const struct rewrite_policy *p, const Flotilla__Archive__Extent *e)
{
    return (e->size > 0 && id_map_find(&p->emptied, e->object_id) != NULL) ||
           rewrite_is_damaged(&p->damaged, e);
}

/* ---- compaction ---- */

/* Returns the offset below which the records from `first` to `end` may lack tombstones, or 0. Every earlier
 * record of the archive must be cleaned that far. */
static int64_t needed_cleaning(int64_t horizon, int64_t first, int64_t end)
{
    return horizon <= first ? 0 : min_i64(horizon, end);
}

bool rewrite_is_sound(const struct catalog_group *g, size_t from, size_t to,
                      const Flotilla__Archive__Image *leader)
{
    int64_t first = from < g->extent_count ? g->extents[from].first_offset : g->end_offset;
    int64_t needed = needed_cleaning(leader->horizon_offset, first,
                                     to > from ? g->extents[to - 1].end_offset : leader->end_offset);
    for (size_t i = 0; needed > 0 && i < from; i++)
        if (g->extents[i].cleaned_offset < needed)
            return false;
    for (const Flotilla__Archive__Extent *e = g->extents + to; to < g->extent_count; to++, e++)
        if (leader->cleaned_offset < needed_cleaning(e->horizon_offset, e->first_offset, e->end_offset))
            return false;
    return true;
}

/* Selects the least cleaned extents, but first those that prevent the replacement of later ones. */
static struct extent_run choose_least_cleaned(const struct rewrite_policy *p, const struct catalog_group *g,
                                              size_t first, const Flotilla__Archive__Image *leader)
{
    size_t from = first;
    for (size_t i = first; i < g->extent_count && g->extents[from].cleaned_offset >= leader->horizon_offset;
         i++)
        if (g->extents[i].cleaned_offset < g->extents[from].cleaned_offset)
            from = i;
    struct extent_run run = {from, from, 0};
    for (uint64_t bytes = 0; run.to < g->extent_count && bytes < REFRESH_FINAL_EXTENTS * p->final_bytes &&
                             g->extents[run.to].cleaned_offset < leader->cleaned_offset;)
        bytes += g->extents[run.to++].size;
    return run;
}

/* A log that frees removed records has no cleaned offset, and shows it only by its size. The extents that
 * were uploaded first have had the most time to lose records. The first extent does not count, because the
 * log may start inside it. */
static struct extent_run choose_oldest(const struct rewrite_policy *p, const struct catalog_group *g,
                                       size_t first, const Flotilla__Archive__Image *leader)
{
    size_t from = first;
    uint64_t bytes = 0;
    for (size_t i = first + 1; i < g->extent_count; i++) {
        bytes += g->extents[i].size;
        if (g->extents[i].object_ms < g->extents[from].object_ms)
            from = i;
    }
    struct extent_run run = {from, from, 0};
    if (bytes <= 2 * leader->size_bytes)
        return run;
    for (bytes = 0; run.to < g->extent_count && bytes < REFRESH_FINAL_EXTENTS * p->final_bytes;)
        bytes += g->extents[run.to++].size;
    return run;
}

/* ---- damage ---- */

bool rewrite_is_damaged(const struct damaged_objects *d, const Flotilla__Archive__Extent *e)
{
    return e->size > 0 &&
           ((d->last_cut != 0 && e->object_cut <= d->last_cut) || id_map_find(&d->ids, e->object_id) != NULL);
}

bool rewrite_has_damage(const struct damaged_objects *d, const struct catalog_group *g)
{
    for (size_t i = 0; i < g->extent_count && (d->ids.count > 0 || d->last_cut != 0); i++)
        if (rewrite_is_damaged(d, &g->extents[i]))
            return true;
    return rewrite_is_damaged(d, &g->snapshot);
}

/* A cut replaces one run per group, so the run includes the intact extents between nearby damaged ones. */
static struct extent_run choose_damaged(const struct rewrite_policy *p, const struct catalog_group *g,
                                        const Flotilla__Archive__Image *leader)
{
    struct extent_run run = {0};
    uint64_t bytes = 0;
    for (size_t i = 0; i < g->extent_count && bytes < REFRESH_FINAL_EXTENTS * p->final_bytes; i++) {
        const Flotilla__Archive__Extent *e = &g->extents[i];
        if (e->last_index >= leader->first_index && rewrite_is_damaged(&p->damaged, e))
            run = (struct extent_run){run.to > 0 ? run.from : i, i + 1, e->level};
        bytes += run.to > 0 ? e->size : 0;
    }
    return run;
}

bool rewrite_can_repair(const struct rewrite_policy *p, const struct catalog_group *g,
                        const Flotilla__Archive__Image *leader)
{
    if (!rewrite_has_damage(&p->damaged, g))
        return true;
    if (p->damaged.last_cut != 0 ||
        (rewrite_is_damaged(&p->damaged, &g->snapshot) && leader->snapshot_index < g->snapshot.last_index))
        return false;
    struct extent_run run = choose_damaged(p, g, leader);
    return run.from == run.to || rewrite_is_sound(g, run.from, run.to, leader);
}

/* ---- choosing ---- */

/* Returns the first run of small extents that is long or large enough. */
static struct extent_run choose_small(const struct rewrite_policy *p, const struct catalog_group *g,
                                      size_t first, bool mixes_levels)
{
    struct extent_run run = {first, first, 0};
    uint64_t bytes = 0;
    for (size_t i = first; i < min_size(g->extent_count, first + WINDOW_EXTENTS); i++) {
        const Flotilla__Archive__Extent *e = &g->extents[i];
        bool is_final = e->size >= p->final_bytes;
        if (is_final || (!mixes_levels && e->level != g->extents[run.from].level)) {
            run.from = i + is_final;
            bytes = 0;
        }
        bytes += is_final ? 0 : e->size;
        run.to = i + 1;
        run.level = e->level + 1;
        if (run.to - run.from >= p->merge_count * (mixes_levels ? MIXED_MERGE_FACTOR : 1) ||
            bytes >= 2 * p->final_bytes)
            return run;
    }
    return (struct extent_run){0};
}

static struct extent_run choose_emptied(const struct rewrite_policy *p, const struct catalog_group *g,
                                        size_t first)
{
    struct extent_run run = {first, first, 0};
    while (run.from < min_size(g->extent_count, first + WINDOW_EXTENTS) &&
           !rewrite_empties(p, &g->extents[run.from]))
        run.from++;
    run.to = run.from;
    for (uint64_t bytes = 0;
         run.to < g->extent_count && bytes < 2 * p->final_bytes && rewrite_empties(p, &g->extents[run.to]);) {
        run.level = g->extents[run.to].level;
        bytes += g->extents[run.to++].size;
    }
    return run;
}

static bool is_usable(const struct catalog_group *g, struct extent_run run,
                      const Flotilla__Archive__Image *leader)
{
    return run.from < run.to && rewrite_is_sound(g, run.from, run.to, leader);
}

static struct extent_run choose_run(const struct rewrite_policy *p, const struct catalog_group *g,
                                    size_t first, const Flotilla__Archive__Image *leader)
{
    if (rewrite_has_damage(&p->damaged, g))
        return choose_damaged(p, g, leader);
    const size_t newest = g->extent_count - min_size(g->extent_count - first, WINDOW_EXTENTS),
                 step = WINDOW_EXTENTS / 2;
    const size_t older = min_size(newest, first + p->round % ((newest - first) / step + 2) * step);
    struct extent_run run;
    for (int mixes_levels = 0; mixes_levels < 2; mixes_levels++)
        if (is_usable(g, run = choose_small(p, g, older, mixes_levels), leader) ||
            (older < newest && is_usable(g, run = choose_small(p, g, newest, mixes_levels), leader)))
            return run;
    run = choose_emptied(p, g, older);
    if (is_usable(g, run, leader))
        return run;
    if (run.from == run.to && catalog_group_bytes(g) <= 2 * leader->size_bytes + g->snapshot.size)
        return run;
    run = leader->cleaned_offset > 0 ? choose_least_cleaned(p, g, first, leader)
                                     : choose_oldest(p, g, first, leader);
    return is_usable(g, run, leader) ? run : (struct extent_run){0};
}

uint64_t rewrite_choose(const struct rewrite_policy *p, const struct catalog_group *g,
                        const Flotilla__Archive__Image *leader, Flotilla__Archive__Range *range)
{
    size_t first = 0;
    uint64_t bytes = 0;
    while (first < g->extent_count && g->extents[first].last_index < leader->first_index)
        first++;
    struct extent_run run =
        first < g->extent_count ? choose_run(p, g, first, leader) : (struct extent_run){0};
    if (run.from == run.to)
        return 0;
    const Flotilla__Archive__Extent *front = &g->extents[run.from], *back = &g->extents[run.to - 1];
    range->first_index = front->first_index > leader->first_index ? front->first_index : leader->first_index;
    range->first_offset = front->first_offset;
    range->last_index = back->last_index;
    range->end_offset = back->end_offset;
    range->level = run.level;
    for (; front <= back; front++)
        bytes += front->size;
    return bytes;
}
