/* Measures a coordinator's limited spaces; see space.h. */
#include "node/coordinator/space.h"
#include "node/coordinator/classic/classic_internal.h"
#include "node/coordinator/coordinator_internal.h"

struct space_usage coordinator_space(const struct coordinator *c, enum group_space space)
{
    const struct classic *classic = classic_coordinator_groups(c->classic);
    switch (space) {
    case SPACE_OFFSETS:
        return (struct space_usage){offsets_table_bytes(c->state->offsets), OFFSETS_KEPT_BYTES_MAX};
    case SPACE_NATIVE_MEMBERS:
        return (struct space_usage){c->state->groups.bytes, c->service->options.engine.table_bytes_max};
    case SPACE_CLASSIC_MEMBERS:
        return (struct space_usage){classic->table->bytes + classic->in_flight_bytes,
                                    classic->settings.table_bytes_max};
    default:
        return (struct space_usage){c->service->classic_bytes, classic->settings.node_bytes_max};
    }
}

size_t coordinator_group_bytes(const struct coordinator *c, enum group_space space, const char *group)
{
    if (space == SPACE_OFFSETS)
        return offsets_table_group_bytes(c->state->offsets, group);
    if (space != SPACE_NATIVE_MEMBERS) {
        const struct classic_group *g = classic_group_find(classic_coordinator_groups(c->classic), group);
        return g != NULL ? classic_group_size(g) : 0;
    }
    const struct consumer_group *g = group_table_find(&c->state->groups, group);
    size_t bytes = 0;
    for (const struct consumer_member *m = g != NULL ? g->members : NULL; m != NULL; m = m->hh.next)
        bytes += member_value_bytes(m->value) + member_share_bytes(&m->share);
    return bytes;
}

size_t coordinator_member_growth(const struct coordinator *c, const char *group, const char *member_id,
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

size_t coordinator_commit_growth(const struct coordinator *c, const char *group,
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
