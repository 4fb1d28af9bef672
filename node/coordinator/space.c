/* Measures a coordinator's limited spaces; see space.h. */
#include "node/coordinator/space.h"
#include "node/coordinator/coordinator_internal.h"
#include "node/env/limit_usage.h"
#include "proto/util/minmax.h"

struct space_usage coordinator_space(const struct group_coordinator *c, enum group_space space)
{
    const struct classic *classic = classic_coordinator_groups(c->classic);
    switch (space) {
    case SPACE_OFFSETS:
        return (struct space_usage){offsets_table_bytes(c->state->offsets),
                                    limit_value(c->service->options.env, LIMIT_OFFSET_BYTES)};
    case SPACE_NATIVE_MEMBERS:
        return (struct space_usage){c->state->groups.bytes,
                                    min_u64(c->service->options.engine.table_bytes_max,
                                            limit_value(c->service->options.env, LIMIT_MEMBER_BYTES))};
    case SPACE_CLASSIC_MEMBERS:
        return (struct space_usage){classic_table_bytes(classic),
                                    c->service->options.classic.settings.table_bytes_max};
    default:
        return (struct space_usage){c->service->classic_bytes,
                                    limit_value(c->service->options.env, LIMIT_CLASSIC_MEMBER_BYTES)};
    }
}

struct largest {
    const struct classic *classic;
    enum limit_id id;
    uint64_t size;
};

static void measure_classic(void *data, const struct classic_view *view)
{
    struct largest *l = data;
    size_t size =
        l->id == LIMIT_GROUP_MEMBERS ? view->member_count : classic_usage_of(l->classic, view->group).bytes;
    l->size = max_u64(l->size, size);
}

static uint64_t largest_group(const struct group_coordinator *c, enum limit_id id)
{
    struct largest l = {classic_coordinator_groups(c->classic), id, 0};
    classic_each(l.classic, measure_classic, &l);

    if (id == LIMIT_GROUP_MEMBERS)
        for (const struct consumer_group *g = c->state->groups.groups; g != NULL; g = g->hh.next)
            l.size = max_u64(l.size, HASH_COUNT(g->members));
    return l.size;
}

static uint64_t usage_of(const struct group_coordinator *c, enum limit_id id)
{
    switch (id) {
    case LIMIT_GROUPS:
        return (uint64_t)(coordinator_fullness(c) * c->service->options.engine.groups_max + 0.5);
    case LIMIT_OFFSET_BYTES:
        return offsets_table_bytes(c->state->offsets);
    case LIMIT_MEMBER_BYTES:
        return c->state->groups.bytes;
    case LIMIT_CLASSIC_TABLE_BYTES:
        return c->state->classic.bytes;
    case LIMIT_CLASSIC_MEMBER_BYTES:
        return c->service->classic_bytes;
    case LIMIT_PENDING_OFFSET_BYTES:
        return c->state->pending.bytes;
    default:
        return largest_group(c, id);
    }
}

static uint64_t read_usage(const void *data, enum limit_id id)
{
    const struct groups *g = data;
    uint64_t most = 0;
    LIST_FOR_EACH (node, &g->coordinators)
        most = max_u64(most, usage_of(LIST_ITEM(node, struct group_coordinator, node), id));
    return most;
}

void groups_watch_limits(struct groups *g)
{
    const struct groups_options *o = &g->options;
    (void)limit_configure(o->env, LIMIT_GROUPS, o->engine.groups_max);
    (void)limit_configure(o->env, LIMIT_GROUP_MEMBERS, o->engine.members_max);
    (void)limit_configure(o->env, LIMIT_CLASSIC_MEMBER_BYTES, o->classic.settings.node_bytes_max);
    for (enum limit_id id = LIMIT_GROUPS; id <= LIMIT_PENDING_OFFSET_BYTES; id++)
        limit_watch(o->env, id, read_usage, g);
}

size_t coordinator_group_bytes(const struct group_coordinator *c, enum group_space space, const char *group)
{
    if (space == SPACE_OFFSETS)
        return offsets_table_group_bytes(c->state->offsets, group);
    if (space != SPACE_NATIVE_MEMBERS) {
        struct classic_usage usage = classic_usage_of(classic_coordinator_groups(c->classic), group);
        return space == SPACE_CLASSIC_MEMORY ? usage.bytes + usage.overhead_bytes : usage.bytes;
    }

    const struct consumer_group *g = group_table_find(&c->state->groups, group);
    size_t bytes = 0;
    for (const struct consumer_member *m = g != NULL ? g->members : NULL; m != NULL; m = m->hh.next)
        bytes += member_value_bytes(m->value) + member_assignment_bytes(&m->share);
    return bytes;
}

uint64_t coordinator_group_creator(const struct group_coordinator *c, enum group_space space,
                                   const char *group)
{
    if (space == SPACE_OFFSETS)
        return offsets_table_group_creator(c->state->offsets, group);
    if (space == SPACE_NATIVE_MEMBERS) {
        const struct consumer_group *g = group_table_find(&c->state->groups, group);
        return g != NULL ? g->creator : 0;
    }
    return classic_creator_of(classic_coordinator_groups(c->classic), group);
}

struct created_sum {
    const struct group_coordinator *coordinator;
    enum group_space space;
    uint64_t creator;
    size_t total;
};

static void visit_space(struct created_sum *sum, void (*each)(void *data, const char *group))
{
    const struct group_coordinator *c = sum->coordinator;
    if (sum->space == SPACE_OFFSETS)
        offsets_table_each_group(c->state->offsets, each, sum);
    else if (sum->space == SPACE_NATIVE_MEMBERS)
        for (const struct consumer_group *g = c->state->groups.groups; g != NULL; g = g->hh.next)
            each(sum, g->name);
    else
        classic_each_name(classic_coordinator_groups(c->classic), each, sum);
}

/* A group that is in several spaces counts in the first. */
static void count_group(void *data, const char *group)
{
    struct created_sum *sum = data;
    for (enum group_space space = SPACE_OFFSETS; space <= sum->space; space++) {
        if (coordinator_group_creator(sum->coordinator, space, group) == sum->creator) {
            sum->total += space == sum->space;
            return;
        }
    }
}

size_t coordinator_created_groups(const struct group_coordinator *c, uint64_t creator)
{
    struct created_sum sum = {c, SPACE_OFFSETS, creator, 0};
    for (; sum.space <= SPACE_CLASSIC_MEMBERS; sum.space++)
        visit_space(&sum, count_group);
    return sum.total;
}

static void add_group_bytes(void *data, const char *group)
{
    struct created_sum *sum = data;
    if (coordinator_group_creator(sum->coordinator, sum->space, group) == sum->creator)
        sum->total += coordinator_group_bytes(sum->coordinator, sum->space, group);
}

size_t coordinator_created_bytes(const struct group_coordinator *c, enum group_space space, uint64_t creator)
{
    struct created_sum sum = {c, space, creator, 0};
    if (space != SPACE_CLASSIC_MEMORY) {
        visit_space(&sum, add_group_bytes);
        return sum.total;
    }
    LIST_FOR_EACH (node, &c->service->coordinators) {
        sum.coordinator = LIST_ITEM(node, struct group_coordinator, node);
        visit_space(&sum, add_group_bytes);
    }
    return sum.total;
}

size_t coordinator_member_growth(const struct group_coordinator *c, const char *group, const char *member_id,
                                 char *const *topics, size_t topic_count)
{
    const struct consumer_group *g = group_table_find(&c->state->groups, group);
    const struct consumer_member *m = NULL;
    if (g != NULL)
        HASH_FIND_STR(g->members, member_id, m);
    Flotilla__MemberValue value = FLOTILLA__MEMBER_VALUE__INIT;
    value.topics = (char **)topics;
    value.n_topics = topic_count;
    size_t before = member_value_bytes(m != NULL ? m->value : NULL), after = member_value_bytes(&value);
    return after > before ? after - before : 0;
}

size_t coordinator_commit_growth(const struct group_coordinator *c, const char *group,
                                 const struct offset_commit *commits, size_t count)
{
    size_t bytes = 0;
    for (const struct offset_commit *o = commits; o < commits + count; o++) {
        struct offsets_entry previous;
        if (!offsets_table_find(c->state->offsets, group, o->topic_id, o->partition, &previous))
            bytes += sizeof(previous) + strlen(group) + o->metadata_size;
        else if (o->metadata_size > previous.metadata_size)
            bytes += o->metadata_size - previous.metadata_size;
    }
    return bytes > 0 ? bytes + partition_in_flight_bytes(c->state->partition) : 0;
}

size_t coordinator_pending_bytes(const struct group_coordinator *c, int64_t producer_id)
{
    return producer_id < 0 ? c->state->pending.bytes
                           : pending_offsets_bytes_of(&c->state->pending, producer_id);
}
