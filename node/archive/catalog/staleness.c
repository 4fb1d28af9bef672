#include "node/archive/catalog/staleness.h"
#include "node/archive/catalog/timeline.h"
#include <stdio.h>
#include <stdlib.h>

void staleness_init(struct staleness *s, int64_t time_ms, uint32_t count)
{
    flotilla__archive__staleness__init(&s->message);
    s->message.time_ms = time_ms;
    s->message.count = count;
    s->message.partitions = s->pointers;
}

void staleness_add(struct staleness *s, uint64_t group_id, const char *name, int64_t time_ms)
{
    if (s->message.n_partitions == STALE_NAMES_MAX)
        return;
    size_t at = s->message.n_partitions++;
    Flotilla__Archive__StalePartition *p = s->pointers[at] = &s->items[at];
    flotilla__archive__stale_partition__init(p);
    p->group_id = group_id;
    p->name = s->names[at];
    p->time_ms = time_ms;
    snprintf(p->name, STALE_NAME_SIZE, "%s", name);
}

static void staleness_copy(struct staleness *s, const Flotilla__Archive__Staleness *from)
{
    staleness_init(s, from->time_ms, from->count);
    s->message.doubts_restore_point = from->doubts_restore_point;
    for (size_t i = 0; i < from->n_partitions; i++)
        staleness_add(s, from->partitions[i]->group_id, from->partitions[i]->name,
                      from->partitions[i]->time_ms);
}

const Flotilla__Archive__Staleness *staleness_show(struct staleness *s,
                                                   const Flotilla__Archive__Staleness *from,
                                                   const Flotilla__Archive__Timeline *timeline)
{
    if (from == NULL)
        return NULL;

    staleness_copy(s, from);
    s->message.time_ms = timeline_timestamp(timeline, from->time_ms);
    for (size_t i = 0; i < s->message.n_partitions; i++)
        s->items[i].time_ms = timeline_timestamp(timeline, s->items[i].time_ms);
    return &s->message;
}

int64_t staleness_group_time_ms(const Flotilla__Archive__Staleness *s, uint64_t group_id)
{
    if (s == NULL)
        return 0;
    for (size_t i = 0; i < s->n_partitions; i++)
        if (s->partitions[i]->group_id == group_id)
            return s->partitions[i]->time_ms;
    return s->n_partitions == s->count ? s->time_ms : 0;
}

static int compare_ids(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

void stale_groups_sort(uint64_t *ids, size_t count)
{
    qsort(ids, count, sizeof *ids, compare_ids);
}

static bool has_id(const uint64_t *ids, size_t count, uint64_t id)
{
    return count > 0 && bsearch(&id, ids, count, sizeof id, compare_ids) != NULL;
}

bool archive_group_has_regressed(const Flotilla__Archive__Header *h, uint64_t group_id)
{
    return h != NULL &&
           (h->has_started_over || has_id(h->regressed_group_ids, h->n_regressed_group_ids, group_id));
}

bool archive_group_is_stale(const Flotilla__Archive__Header *h, uint64_t group_id)
{
    return has_id(h->stale_group_ids, h->n_stale_group_ids, group_id);
}

int64_t archive_state_time_ms(const Flotilla__Archive__Header *h)
{
    return h->stale != NULL ? h->stale->time_ms : h->restore_point_ms;
}
