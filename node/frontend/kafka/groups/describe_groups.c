/* DescribeGroups: classic groups, and native groups as if they were classic ones. */
#include "node/base/memory.h"
#include "node/frontend/kafka/authorized_operations.h"
#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/groups/groups.h"
#include "proto/kafka/consumer_protocol.h"
#include <stdlib.h>
#include <string.h>

static struct kafka_string copy(struct kafka_request *r, const char *text)
{
    return kafka_string_of(arena_strndup(&r->arena, text, strlen(text)));
}

static struct kafka_bytes copy_bytes(struct kafka_request *r, struct classic_bytes b)
{
    const char *data = arena_strndup(&r->arena, b.size > 0 ? b.data : "", b.size);
    return (struct kafka_bytes){(const unsigned char *)data, data != NULL ? (int32_t)b.size : 0};
}

static bool describe_classic(struct kafka_request *r, const struct classic_view *view,
                             struct kafka_describe_groups_response_group *g)
{
    /* During a rebalance the protocol, and with it each member's metadata, is not agreed yet. */
    bool is_stable = view->state == CLASSIC_STABLE;
    g->group_state = kafka_string_of(classic_state_name(view->state));
    g->protocol_type = copy(r, view->protocol_type);
    g->protocol_data = copy(r, is_stable ? view->protocol : "");
    g->members.items = KAFKA_NEW(&r->arena, describe_groups_response_member, view->member_count);
    if (g->members.items == NULL)
        return false;
    g->members.count = (int32_t)view->member_count;
    for (size_t i = 0; i < view->member_count; i++) {
        const struct classic_view_member *from = &view->members[i];
        struct kafka_describe_groups_response_member *m = &g->members.items[i];
        m->member_id = copy(r, from->member_id);
        m->group_instance_id = from->instance_id != NULL ? copy(r, from->instance_id) : kafka_string_null();
        m->client_id = copy(r, from->client_id);
        m->client_host = copy(r, from->client_host);
        if (is_stable)
            m->member_metadata = copy_bytes(r, from->subscription);
        m->member_assignment = copy_bytes(r, from->assignment);
    }
    return true;
}

/* ---- native groups ---- */

/* Moves `encoded` into the request's arena. */
static struct kafka_bytes take_bytes(struct kafka_request *r, struct bytes *encoded)
{
    struct kafka_bytes copied = copy_bytes(r, (struct classic_bytes){encoded->data, encoded->size});
    bytes_close(encoded);
    return copied;
}

/* The consumer protocol has no patterns: only the topics that the member names are listed. */
static struct kafka_bytes encode_subscription(struct kafka_request *r, const Flotilla__MemberValue *member)
{
    struct bytes encoded;
    bytes_init(&encoded);
    consumer_subscription_write(&encoded, (const char *const *)member->topics, member->n_topics);
    return take_bytes(r, &encoded);
}

static struct kafka_bytes encode_assignment(struct kafka_request *r, const struct partition_set *assigned)
{
    const struct metadata *metadata = cluster_metadata(r->server->cluster);
    struct consumer_partition *partitions = memory_alloc((assigned->count + 1) * sizeof(*partitions));
    size_t count = 0;
    struct bytes encoded;
    for (size_t i = 0; i < assigned->count; i++) {
        const struct topic_meta *topic = metadata_topic_by_id(metadata, assigned->items[i].topic_id);
        if (topic != NULL)
            partitions[count++] = (struct consumer_partition){topic->name, assigned->items[i].partition};
    }
    bytes_init(&encoded);
    consumer_assignment_write(&encoded, partitions, count);
    free(partitions);
    return take_bytes(r, &encoded);
}

static void describe_native_member(struct kafka_request *r, const struct consumer_member *from,
                                   struct kafka_describe_groups_response_member *m)
{
    const Flotilla__MemberValue *value = from->value;
    m->member_id = copy(r, from->id);
    m->group_instance_id = value->instance_id[0] != '\0' ? copy(r, value->instance_id) : kafka_string_null();
    m->client_id = copy(r, value->client_id);
    m->client_host = copy(r, value->host);
    m->member_metadata = encode_subscription(r, value);
    m->member_assignment = encode_assignment(r, &from->share.assigned);
}

static bool describe_native(struct kafka_request *r, const struct group_info *info,
                            struct kafka_describe_groups_response_group *g)
{
    g->group_state = kafka_string_of(classic_state_name(kafka_native_group_state(info)));
    g->protocol_type = kafka_string_of(kafka_native_protocol_type(info));
    g->protocol_data = copy(r, info->assignor);
    g->members.items = KAFKA_NEW(&r->arena, describe_groups_response_member, info->members);
    if (g->members.items == NULL)
        return false;
    const struct consumer_member *from = info->group != NULL ? info->group->members : NULL;
    for (; from != NULL && (size_t)g->members.count < info->members; from = from->hh.next)
        if (from->value != NULL)
            describe_native_member(r, from, &g->members.items[g->members.count++]);
    return true;
}

/* ---- the request ---- */

static bool describe(struct kafka_request *r, const struct kafka_group *group,
                     struct kafka_describe_groups_response_group *g)
{
    const struct classic *groups = classic_coordinator_groups(coordinator_classic(group->coordinator));
    struct classic_view view;
    struct group_info info;
    if (!kafka_group_is_native(group->coordinator, group->name) && classic_look(groups, group->name, &view)) {
        bool fits = describe_classic(r, &view, g);
        classic_view_close(&view);
        return fits;
    }
    if (coordinator_find_group(group->coordinator, group->name, &info))
        return describe_native(r, &info, g);
    g->group_state = kafka_string_of("Dead");
    return true;
}

void kafka_describe_groups(struct kafka_request *r)
{
    const struct kafka_describe_groups_request *m = r->message;
    struct kafka_describe_groups_response response = kafka_describe_groups_response_default;
    response.groups.items = KAFKA_NEW(&r->arena, describe_groups_response_group, (size_t)m->groups.count);
    bool fits = response.groups.items != NULL;
    for (int32_t i = 0; fits && i < m->groups.count; i++) {
        struct kafka_describe_groups_response_group *g = &response.groups.items[response.groups.count++];
        struct kafka_group group;
        g->group_id = m->groups.items[i];
        g->error_code = kafka_find_group(r, m->groups.items[i], &group);
        if (g->error_code != KAFKA_ERR_NONE)
            continue;
        if (m->include_authorized_operations)
            g->authorized_operations = KAFKA_GROUP_OPERATIONS;
        fits = describe(r, &group, g) && !r->arena.ran_out;
    }
    if (fits)
        kafka_respond(r, &response);
    else
        kafka_refuse_too_large(r);
}
