/* Handles DescribeGroups. Native groups are presented as classic ones. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/kafka/consumer_protocol.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

static struct kafka_bytes copy_bytes(struct request *r, struct classic_bytes b)
{
    const char *data = arena_strndup(&r->arena, b.size > 0 ? b.data : "", b.size);
    return (struct kafka_bytes){(const unsigned char *)data, data != NULL ? (int32_t)b.size : 0};
}

/* ---- native groups ---- */

/* Moves `encoded` into the request's arena. */
static struct kafka_bytes take_bytes(struct request *r, struct bytes *encoded)
{
    struct kafka_bytes copied = copy_bytes(r, (struct classic_bytes){encoded->data, encoded->size});
    bytes_close(encoded);
    return copied;
}

/* Encodes a native member's subscription. Kafka's consumer protocol has no patterns, so only explicitly named
 * topics are listed. */
static struct kafka_bytes encode_subscription(struct request *r, const struct group_member_view *member)
{
    struct bytes encoded;
    bytes_init(&encoded);
    consumer_subscription_write(&encoded, member->topics, member->topic_count);
    return take_bytes(r, &encoded);
}

static struct kafka_bytes encode_assignment(struct request *r, const struct partition_set *assigned)
{
    struct consumer_partition *partitions = memory_alloc((assigned->count + 1) * sizeof(*partitions));
    size_t count = 0;
    struct bytes encoded;
    for (size_t i = 0; i < assigned->count; i++) {
        const struct topic_meta *topic =
            view_visible_topic_by_id(request_session(r), assigned->items[i].topic_id);
        if (topic != NULL)
            partitions[count++] = (struct consumer_partition){topic->name, assigned->items[i].partition};
    }
    bytes_init(&encoded);
    consumer_assignment_write(&encoded, partitions, count);
    free(partitions);
    return take_bytes(r, &encoded);
}

/* ---- the request ---- */

struct describe_call {
    struct group_batch batch;
    struct kafka_describe_groups_response response;
};

struct describe_item {
    struct group_read_req req;
    struct kafka_describe_groups_response_group *result;
};

/* Returns false during a classic rebalance, because the group has not chosen a protocol yet and its members'
 * metadata depends on that choice. */
static bool has_protocol(const struct group_summary *group)
{
    return group->kind != GROUP_KIND_CLASSIC || group->phase == GROUP_PHASE_STABLE;
}

static void encode_member(struct request *r, const struct group_summary *group,
                          const struct group_member_view *from,
                          struct kafka_describe_groups_response_member *m)
{
    m->member_id = kafka_copy_text(r, from->id);
    m->group_instance_id =
        from->instance_id != NULL ? kafka_copy_text(r, from->instance_id) : kafka_string_null();
    m->client_id = kafka_copy_text(r, from->client_id);
    m->client_host = kafka_copy_text(r, from->host);
    if (group->kind != GROUP_KIND_CLASSIC) {
        m->member_metadata = encode_subscription(r, from);
        m->member_assignment = encode_assignment(r, from->assigned);
        return;
    }
    if (has_protocol(group))
        m->member_metadata = copy_bytes(r, from->subscription);
    m->member_assignment = copy_bytes(r, from->assignment);
}

/* Fills `g` from the description. The caller must check whether the arena has run out. */
static void encode_group(struct request *r, const struct group_description *description,
                         struct kafka_describe_groups_response_group *g)
{
    const struct group_summary *group = &description->summary;
    /* Clients of this API know only the states of classic groups. */
    enum group_phase phase = group->phase == GROUP_PHASE_RECONCILING ? GROUP_PHASE_PREPARING : group->phase;
    g->group_state = kafka_string_of(kafka_group_state(phase));
    g->protocol_type = kafka_copy_text(r, kafka_group_protocol_type(group));
    g->protocol_data = kafka_copy_text(r, has_protocol(group) ? group->assignor : "");
    g->members.items = KAFKA_NEW(&r->arena, describe_groups_response_member, group->member_count);
    for (size_t i = 0; i < group->member_count && g->members.items != NULL; i++)
        encode_member(r, group, &description->members[i], &g->members.items[g->members.count++]);
}

static void on_described(struct group_req *base, int status)
{
    struct describe_item *item = container_of(base, struct describe_item, req.base);
    struct group_batch *batch = base->data;
    struct request *r = batch->request;
    const struct kafka_describe_groups_request *m = r->message;
    if (status == ERR_UNKNOWN_GROUP ||
        (status == 0 && item->req.description->summary.kind == GROUP_KIND_SHARE))
        item->result->group_state = kafka_string_of("Dead");
    else if (status != 0)
        item->result->error_code = kafka_group_error(base, status);
    else if (!r->arena.ran_out)
        encode_group(r, item->req.description, item->result);
    if (item->result->error_code == KAFKA_ERR_NONE && m->include_authorized_operations &&
        r->connection != NULL)
        item->result->authorized_operations =
            (int32_t)authorize_operations(request_session(r), ACL_GROUP, base->group);
    batch->described_members += status == 0 ? item->req.description->summary.member_count : 0;
    group_batch_release(batch);
}

static void respond(struct group_batch *batch)
{
    kafka_respond(batch->request, &container_of(batch, struct describe_call, batch)->response);
}

void kafka_describe_groups(struct request *r)
{
    const struct kafka_describe_groups_request *m = r->message;
    struct describe_call *call = group_batch_create(r, sizeof(*call), (size_t)m->groups.count, respond);
    call->response = kafka_describe_groups_response_default;
    call->response.groups.items =
        KAFKA_NEW(&r->arena, describe_groups_response_group, (size_t)m->groups.count);
    call->batch.full |= call->response.groups.items == NULL;
    for (int32_t i = 0; i < m->groups.count; i++) {
        struct describe_item *item = group_batch_add(&call->batch, sizeof(*item), m->groups.items[i]);
        if (item == NULL)
            break;
        item->result = &call->response.groups.items[call->response.groups.count++];
        item->result->group_id = m->groups.items[i];
        item->req.skips_offsets = true;
        group_describe(request_session(r), &item->req, on_described);
    }
    group_batch_release(&call->batch);
}
