/* A sorted array of the partitions that a consumer reads. */
#include "client/cli/util/assignment.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

/* Returns the index of the partition in the list, or the index at which to insert it. */
static size_t place_of(const struct shares *s, const char *topic, int32_t partition)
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

static struct share *find(const struct shares *s, const char *topic, int32_t partition)
{
    size_t at = place_of(s, topic, partition);
    bool is_there =
        at < s->count && s->list[at].partition == partition && strcmp(s->list[at].topic, topic) == 0;
    return is_there ? &s->list[at] : NULL;
}

void shares_add(struct shares *s, const char *topic, int32_t partition)
{
    if (find(s, topic, partition) != NULL) {
        return;
    }
    s->list = realloc(s->list, (s->count + 1) * sizeof(*s->list));
    if (s->list == NULL) {
        abort();
    }
    size_t at = place_of(s, topic, partition);
    memmove(&s->list[at + 1], &s->list[at], (s->count++ - at) * sizeof(*s->list));
    s->list[at] = (struct share){.partition = partition};
    snprintf(s->list[at].topic, sizeof(s->list[at].topic), "%s", topic);
}

void shares_remove(struct shares *s, const char *topic, int32_t partition)
{
    struct share *share = find(s, topic, partition);
    if (share == NULL) {
        return;
    }
    size_t at = (size_t)(share - s->list);
    memmove(share, share + 1, (--s->count - at) * sizeof(*share));
}

void shares_set_at_end(struct shares *s, const char *topic, int32_t partition, bool at_end)
{
    struct share *share = find(s, topic, partition);
    if (share != NULL) {
        share->at_end = at_end;
    }
}

const struct share *shares_first_before_end(const struct shares *s)
{
    for (size_t i = 0; i < s->count; i++) {
        if (!s->list[i].at_end) {
            return &s->list[i];
        }
    }
    return NULL;
}

/* Returns true if `b` is the partition that directly follows `a` in the same topic. */
static bool follows(const struct share *a, const struct share *b)
{
    return strcmp(a->topic, b->topic) == 0 && b->partition == a->partition + 1;
}

void shares_print(const struct shares *s, const char *group, FILE *out)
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
    fprintf(out, s->count == 0 ? " nothing: every partition has a reader\n" : "\n");
}

void shares_close(struct shares *s)
{
    free(s->list);
    *s = (struct shares){NULL, 0};
}
