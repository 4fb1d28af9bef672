#include "node/archive/catalog/staleness.h"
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

void staleness_copy(struct staleness *s, const Flotilla__Archive__Staleness *from)
{
    staleness_init(s, from->time_ms, from->count);
    for (size_t i = 0; i < from->n_partitions; i++)
        staleness_add(s, from->partitions[i]->group_id, from->partitions[i]->name,
                      from->partitions[i]->time_ms);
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

bool archive_group_is_stale(const Flotilla__Archive__Header *h, uint64_t group_id)
{
    return h->n_stale_group_ids > 0 &&
           bsearch(&group_id, h->stale_group_ids, h->n_stale_group_ids, sizeof group_id, compare_ids) != NULL;
}

int64_t archive_state_time_ms(const Flotilla__Archive__Header *h)
{
    return h->stale != NULL ? h->stale->time_ms : h->restore_point_ms;
}
