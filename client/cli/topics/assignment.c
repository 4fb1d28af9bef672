/* A sorted array of the partitions that a consumer reads. */
#include "client/cli/topics/assignment.h"
#include "proto/util/memory.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Returns the index of the partition in the list, or the index at which to insert it. */
static size_t lower_bound(const struct assignment *s, const char *topic, int32_t partition)
{
    size_t low = 0, high = s->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = strcmp(s->list[middle].topic, topic);
        if (order < 0 || (order == 0 && s->list[middle].partition < partition)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct assigned_partition *assignment_find(const struct assignment *s, const char *topic, int32_t partition)
{
    size_t at = lower_bound(s, topic, partition);
    bool found = at < s->count && s->list[at].partition == partition && strcmp(s->list[at].topic, topic) == 0;
    return found ? &s->list[at] : NULL;
}

void assignment_add(struct assignment *s, const char *topic, int32_t partition)
{
    if (assignment_find(s, topic, partition) != NULL) {
        return;
    }
    s->list = memory_realloc(s->list, (s->count + 1) * sizeof(*s->list));
    size_t at = lower_bound(s, topic, partition);
    memmove(&s->list[at + 1], &s->list[at], (s->count++ - at) * sizeof(*s->list));
    s->list[at] = (struct assigned_partition){.partition = partition};
    snprintf(s->list[at].topic, sizeof(s->list[at].topic), "%s", topic);
}

void assignment_remove(struct assignment *s, const char *topic, int32_t partition)
{
    struct assigned_partition *assigned_partition = assignment_find(s, topic, partition);
    if (assigned_partition == NULL) {
        return;
    }
    size_t at = (size_t)(assigned_partition - s->list);
    memmove(assigned_partition, assigned_partition + 1, (--s->count - at) * sizeof(*assigned_partition));
}

void assignment_set_at_end(struct assignment *s, const char *topic, int32_t partition, bool at_end)
{
    struct assigned_partition *assigned_partition = assignment_find(s, topic, partition);
    if (assigned_partition != NULL) {
        assigned_partition->at_end = at_end;
    }
}

const struct assigned_partition *assignment_first_unfinished(const struct assignment *s)
{
    for (size_t i = 0; i < s->count; i++) {
        if (!s->list[i].at_end) {
            return &s->list[i];
        }
    }
    return NULL;
}

/* Returns true if `b` is the partition that directly follows `a` in the same topic. */
static bool follows(const struct assigned_partition *a, const struct assigned_partition *b)
{
    return strcmp(a->topic, b->topic) == 0 && b->partition == a->partition + 1;
}

void assignment_print(const struct assignment *s, const char *group, FILE *out)
{
    fprintf(out, "group %s reads", group);
    for (size_t i = 0; i < s->count; i++) {
        bool same = i > 0 && strcmp(s->list[i].topic, s->list[i - 1].topic) == 0;
        size_t last = i;
        while (last + 1 < s->count && follows(&s->list[last], &s->list[last + 1])) {
            last++;
        }
        fprintf(out, same ? "," : " %s ", s->list[i].topic);
        fprintf(out, last > i ? "%" PRId32 "-%" PRId32 : "%" PRId32, s->list[i].partition,
                s->list[last].partition);
        i = last;
    }
    fprintf(out, s->count == 0 ? " nothing: all partitions are assigned to other members\n" : "\n");
}

void assignment_close(struct assignment *s)
{
    free(s->list);
    *s = (struct assignment){NULL, 0};
}
