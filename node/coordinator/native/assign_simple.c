/* Implements the range and round-robin assignors, which ignore the current owners and racks. */
#include "node/coordinator/native/assignor.h"

#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

assign_function *assignor_find(const char *name)
{
    if (name[0] == '\0' || strcmp(name, "sticky") == 0)
        return assign_sticky;
    if (strcmp(name, "range") == 0)
        return assign_range;
    return strcmp(name, "round-robin") == 0 ? assign_round_robin : NULL;
}

struct named {
    const char *name;
    uint32_t member;
    size_t passed; /* The number of its subscribed topics that precede the current one. */
};

static int compare_names(const void *a, const void *b)
{
    const struct named *x = a, *y = b;
    int order = strcmp(x->name, y->name);
    return order != 0 ? order : (x->member > y->member) - (x->member < y->member);
}

static struct named *members_by_name(const struct assign_problem *p)
{
    struct named *order = memory_alloc((p->member_count + 1) * sizeof(*order));
    for (uint32_t i = 0; i < p->member_count; i++)
        order[i] = (struct named){p->members[i].name, i, 0};
    qsort(order, p->member_count, sizeof(*order), compare_names);
    return order;
}

/* Must be called with ascending topics. */
static bool subscribes(const struct assign_problem *p, struct named *named, uint32_t topic)
{
    const struct assign_member *m = &p->members[named->member];
    while (named->passed < m->topic_count && m->topics[named->passed] < topic)
        named->passed++;
    return named->passed < m->topic_count && m->topics[named->passed] == topic;
}

static void assign_topic_ranges(struct assign_problem *p, const struct assign_topic *topic,
                                const uint32_t *members, uint32_t count)
{
    uint32_t share = topic->count / count, extra = topic->count % count, next = topic->first;
    for (uint32_t i = 0; i < count; i++)
        for (uint32_t left = share + (i < extra ? 1 : 0); left > 0; left--)
            p->owner[next++] = (int32_t)members[i];
}

void assign_range(struct assign_problem *p)
{
    struct named *order = members_by_name(p);
    uint32_t *subscribers = memory_alloc((p->member_count + 1) * sizeof(*subscribers));
    for (uint32_t t = 0; t < p->topic_count; t++) {
        uint32_t count = 0;
        for (size_t i = 0; i < p->member_count; i++)
            if (subscribes(p, &order[i], t))
                subscribers[count++] = order[i].member;
        if (count > 0)
            assign_topic_ranges(p, &p->topics[t], subscribers, count);
        for (uint32_t i = 0; count == 0 && i < p->topics[t].count; i++)
            p->owner[p->topics[t].first + i] = ASSIGN_NONE;
    }
    free(subscribers);
    free(order);
}

void assign_round_robin(struct assign_problem *p)
{
    struct named *order = members_by_name(p);
    size_t next = 0;
    for (uint32_t t = 0; t < p->topic_count; t++) {
        for (uint32_t i = 0; i < p->topics[t].count; i++) {
            int32_t *owner = &p->owner[p->topics[t].first + i];
            *owner = ASSIGN_NONE;
            for (size_t tried = 0; tried < p->member_count && *owner == ASSIGN_NONE; tried++) {
                struct named *candidate = &order[next++ % p->member_count];
                if (subscribes(p, candidate, t))
                    *owner = (int32_t)candidate->member;
            }
        }
    }
    free(order);
}
