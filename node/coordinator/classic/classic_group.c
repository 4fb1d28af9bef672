/* Manages a classic group's member list, selects its protocol and builds its record. */
#include "node/base/assert.h"
#include "node/coordinator/classic/classic_internal.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

void classic_text_set(char **text, const char *value)
{
    char *copy = memory_strdup(value);
    free(*text);
    *text = copy;
}

const struct classic_group *classic_group_find(const struct classic *c, const char *name)
{
    struct classic_group *g;
    HASH_FIND_STR(c->groups, name, g);
    return g;
}

struct classic_group *classic_group_modify(struct classic *c, const char *name)
{
    struct classic_group *g;
    HASH_FIND_STR(c->groups, name, g);
    if (g != NULL)
        timer_heap_start(&c->checks, &g->check, 0);
    return g;
}

struct classic_group *classic_group_create(struct classic *c, const char *name)
{
    struct classic_group *g = memory_zalloc(sizeof(*g));
    g->classic = c;
    g->name = memory_strdup(name);
    g->protocol_type = memory_strdup("");
    g->protocol = memory_strdup("");
    g->leader = memory_strdup("");
    list_init(&g->members);
    HASH_ADD_KEYPTR(hh, c->groups, g->name, strlen(g->name), g);
    timer_heap_start(&c->checks, &g->check, 0);
    return g;
}

void classic_group_destroy(struct classic_group *g)
{
    while (!list_empty(&g->members))
        classic_group_remove(g, LIST_ITEM(list_first(&g->members), struct classic_member, node));
    while (g->pending != NULL)
        classic_group_drop_pending(g, g->pending);
    timer_heap_stop(&g->classic->checks, &g->check);
    HASH_DEL(g->classic->groups, g);
    free(g->name);
    free(g->protocol_type);
    free(g->protocol);
    free(g->leader);
    free(g);
}

void classic_group_check(const struct classic_group *g)
{
    size_t count = 0;
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        ASSERT(!sm_is(&m->sm, CLASSIC_MEMBER_NEW));
        ASSERT(g->state == CLASSIC_COMPLETING ? !classic_member_is_joining(m)
                                              : !classic_member_is_syncing(m));
        count++;
    }
    ASSERT(count == g->member_count);

    /* A preparing group without members may be waiting for a pending id. */
    ASSERT(g->state == CLASSIC_PREPARING || (g->state == CLASSIC_EMPTY) == (count == 0));
    ASSERT(g->state != CLASSIC_COMPLETING || classic_group_member(g, g->leader) != NULL);
    ASSERT(!g->persisting || g->state == CLASSIC_COMPLETING);
    ASSERT(g->sync_ms == 0 || g->state == CLASSIC_COMPLETING || g->state == CLASSIC_STABLE);
    ASSERT(g->extends_until_ms == 0 || g->state == CLASSIC_PREPARING);
}

struct classic_member *classic_group_member(const struct classic_group *g, const char *id)
{
    struct classic_member *m;
    HASH_FIND(by_id, g->by_id, id, strlen(id), m);
    return m;
}

struct classic_member *classic_group_instance(const struct classic_group *g, const char *instance_id)
{
    struct classic_member *m;
    HASH_FIND(by_instance, g->by_instance, instance_id, strlen(instance_id), m);
    return m;
}

void classic_group_add(struct classic_group *g, struct classic_member *m)
{
    list_push(&g->members, &m->node);
    g->member_count++;
    HASH_ADD_KEYPTR(by_id, g->by_id, m->id, strlen(m->id), m);
    if (m->instance_id != NULL)
        HASH_ADD_KEYPTR(by_instance, g->by_instance, m->instance_id, strlen(m->instance_id), m);
}

void classic_group_rename(struct classic_group *g, struct classic_member *m, const char *id)
{
    HASH_DELETE(by_id, g->by_id, m);
    classic_text_set(&m->id, id);
    HASH_ADD_KEYPTR(by_id, g->by_id, m->id, strlen(m->id), m);
}

void classic_group_remove(struct classic_group *g, struct classic_member *m)
{
    ASSERT(!classic_member_is_joining(m) && !classic_member_is_syncing(m));
    list_remove(&m->node);
    g->member_count--;
    HASH_DELETE(by_id, g->by_id, m);
    if (m->instance_id != NULL)
        HASH_DELETE(by_instance, g->by_instance, m);
    classic_member_destroy(m);
}

struct classic_pending *classic_group_pending(const struct classic_group *g, const char *id)
{
    struct classic_pending *p;
    HASH_FIND_STR(g->pending, id, p);
    return p;
}

static size_t pending_size(const struct classic_pending *p)
{
    return sizeof(*p) + strlen(p->id);
}

void classic_group_add_pending(struct classic_group *g, const char *id, uint64_t expires_ms)
{
    struct classic_pending *p = memory_zalloc(sizeof(*p));
    p->id = memory_strdup(id);
    p->expires_ms = expires_ms;
    HASH_ADD_KEYPTR(hh, g->pending, p->id, strlen(p->id), p);
    *g->classic->settings.node_bytes += pending_size(p);
}

void classic_group_drop_pending(struct classic_group *g, struct classic_pending *p)
{
    *g->classic->settings.node_bytes -= pending_size(p);
    HASH_DEL(g->pending, p);
    free(p->id);
    free(p);
}

size_t classic_group_size(const struct classic_group *g)
{
    size_t size = 0;
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        size += m->metadata_bytes + m->assignment.size;
    }
    return size;
}

/* ---- protocols ---- */

static bool all_support(const struct classic_group *g, const char *protocol)
{
    LIST_FOR_EACH (node, &g->members)
        if (classic_member_metadata(LIST_ITEM(node, struct classic_member, node), protocol) == NULL)
            return false;
    return true;
}

bool classic_group_accepts(const struct classic_group *g, const struct classic_join *join)
{
    if (join->protocol_count == 0 || join->protocol_type[0] == '\0')
        return false;
    if (g == NULL || g->member_count == 0)
        return true;
    if (strcmp(g->protocol_type, join->protocol_type) != 0)
        return false;
    for (size_t i = 0; i < join->protocol_count; i++)
        if (all_support(g, join->protocols[i].name))
            return true;
    return false;
}

/* Returns the index, in the protocol list of `candidates`, of the member's preferred common protocol. Returns
 * the length of that list if there is none. */
static size_t vote_of(const struct classic_member *m, const struct classic_member *candidates,
                      const bool *common)
{
    size_t count = candidates->protocol_count;
    for (size_t i = 0; i < m->protocol_count; i++)
        for (size_t k = 0; k < count; k++)
            if (common[k] && strcmp(m->protocols[i].name, candidates->protocols[k].name) == 0)
                return k;
    return count;
}

/* Each member votes for the first of its protocols that all members support. */
const char *classic_group_vote(const struct classic_group *g)
{
    ASSERT(g->member_count > 0);
    const struct classic_member *first = LIST_ITEM(list_first(&g->members), struct classic_member, node);
    size_t votes[CLASSIC_PROTOCOLS_MAX + 1] = {0}, best = 0;
    bool common[CLASSIC_PROTOCOLS_MAX];
    for (size_t i = 0; i < first->protocol_count; i++)
        common[i] = all_support(g, first->protocols[i].name);
    LIST_FOR_EACH (node, &g->members)
        votes[vote_of(LIST_ITEM(node, struct classic_member, node), first, common)]++;
    for (size_t i = 1; i < first->protocol_count; i++)
        if (votes[i] > votes[best])
            best = i;
    return votes[best] > 0 ? first->protocols[best].name : "";
}

/* ---- the group's record ---- */

static ProtobufCBinaryData binary(const struct owned_bytes *b)
{
    return b != NULL ? (ProtobufCBinaryData){b->size, b->data} : (ProtobufCBinaryData){0, NULL};
}

static void describe_member(const struct classic_group *g, const struct classic_member *m,
                            Flotilla__ClassicMember *out)
{
    flotilla__classic_member__init(out);
    out->member_id = m->id;
    if (m->instance_id != NULL)
        out->instance_id = m->instance_id;
    out->client_id = m->client_id;
    out->client_host = m->client_host;
    out->session_timeout_ms = m->session_timeout_ms;
    out->rebalance_timeout_ms = m->rebalance_timeout_ms;
    out->subscription = binary(classic_member_metadata(m, g->protocol));
    out->assignment = binary(&m->assignment);
    out->generation = m->generation;
}

static Flotilla__ClassicValue *copy_of(const Flotilla__ClassicValue *value)
{
    size_t size = flotilla__classic_value__get_packed_size(value);
    uint8_t *bytes = memory_alloc(size + 1);
    flotilla__classic_value__pack(value, bytes);
    Flotilla__ClassicValue *copy = flotilla__classic_value__unpack(NULL, size, bytes);
    ASSERT(copy != NULL);
    free(bytes);
    return copy;
}

static bool stop_at_partition(void *data, const struct consumer_topic *topic)
{
    (void)data;
    return topic->partition_count == 0;
}

/* Returns true if the member waits for a generation and holds no partitions. It may not know its id yet. */
static bool is_unassigned(const struct classic_group *g, const struct classic_member *m)
{
    const struct owned_bytes *metadata = classic_member_metadata(m, g->protocol);
    struct kafka_string rack;
    return metadata == NULL ||
           (classic_member_is_joining(m) && m->assignment.size == 0 &&
            consumer_subscription_read_owned(metadata->data, metadata->size, stop_at_partition, NULL, &rack));
}

static Flotilla__ClassicValue *describe(const struct classic_group *g, bool with_unassigned)
{
    Flotilla__ClassicValue value = FLOTILLA__CLASSIC_VALUE__INIT;
    Flotilla__ClassicMember *members = memory_alloc((g->member_count + 1) * sizeof(*members));
    Flotilla__ClassicMember **list = memory_alloc((g->member_count + 1) * sizeof(*list));
    value.protocol_type = g->protocol_type;
    value.protocol = g->protocol;
    value.leader = g->leader;
    value.generation = g->generation;
    value.creator = g->creator;
    value.members = list;
    LIST_FOR_EACH (node, &g->members) {
        const struct classic_member *m = LIST_ITEM(node, struct classic_member, node);
        if (!with_unassigned && is_unassigned(g, m))
            continue;
        list[value.n_members] = &members[value.n_members];
        describe_member(g, m, list[value.n_members++]);
    }
    if (value.n_members == 0)
        value.empty_since_ms = g->classic->effects->wall_ms(g->classic->data);
    Flotilla__ClassicValue *copy = copy_of(&value);
    free(list);
    free(members);
    return copy;
}

Flotilla__ClassicValue *classic_copy_group(const struct classic *c, const char *group)
{
    return classic_has_members(c, group) ? describe(classic_group_find(c, group), false) : NULL;
}

bool classic_group_fits(const struct classic_group *g)
{
    Flotilla__ClassicValue *value = describe(g, true);
    size_t more = classic_table_growth(g->classic->table, g->name, value);
    flotilla__classic_value__free_unpacked(value, NULL);
    return more == 0 || classic_table_has_capacity(g->classic, more);
}

struct classic_transition *classic_transition_create(struct classic_group *g)
{
    struct classic_transition *transition = memory_zalloc(sizeof(*transition));
    transition->classic = g->classic;
    transition->group = memory_strdup(g->name);
    transition->generation = g->generation;
    return transition;
}

void classic_group_replicate(struct classic_group *g, struct classic_transition *transition)
{
    struct classic *c = g->classic;
    transition->value = describe(g, true);
    transition->added_bytes = classic_table_growth(c->table, g->name, transition->value);
    c->in_flight_bytes += transition->added_bytes;
    list_push(&c->transitions, &transition->node);
    c->effects->replicate(c->data, transition);
}
