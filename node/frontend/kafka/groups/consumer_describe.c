/* Handles ConsumerGroupDescribe (KIP-848), which describes native groups, and ShareGroupDescribe (KIP-932),
 * whose response has a subset of the same fields. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/service/groups/polling_members.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <stdio.h>

enum { MEMBER_TYPE_CLASSIC = 0, MEMBER_TYPE_CONSUMER = 1 };

struct describe_call {
    struct group_batch batch;
    enum group_kind kind;
    bool includes_operations;
    struct kafka_consumer_describe_response response;
};

struct describe_item {
    struct group_read_req req;
    struct kafka_consumer_describe_group *result;
};

/* The caller of the encode functions must check whether the arena has run out. */

static struct kafka_consumer_describe_assignment *encode_assignment(struct request *r,
                                                                    const struct partition_set *set)
{
    struct kafka_consumer_describe_assignment *a = KAFKA_NEW(&r->arena, consumer_describe_assignment, 1);
    struct kafka_consumer_describe_topic *topics =
        KAFKA_NEW(&r->arena, consumer_describe_topic, kafka_count_topics(set));
    if (a == NULL || topics == NULL)
        return NULL;
    a->topic_partitions.items = topics;
    for (size_t i = 0; i < set->count;) {
        const struct topic_meta *topic = view_visible_topic_by_id(request_session(r), set->items[i].topic_id);
        struct kafka_consumer_describe_topic *t = &topics[a->topic_partitions.count];
        memcpy(t->topic_id.bytes, set->items[i].topic_id, TOPIC_ID_SIZE);
        t->partitions.items = kafka_copy_partitions(r, set, i, &t->partitions.count);
        i += (size_t)t->partitions.count;
        if (topic == NULL)
            continue;
        t->topic_name = kafka_copy_text(r, topic->name);
        a->topic_partitions.count++;
    }
    return a;
}

static void encode_member(struct request *r, const struct group_member_view *from,
                          struct kafka_consumer_describe_member *m)
{
    char host[1 + SESSION_PEER_SIZE];
    snprintf(host, sizeof(host), "/%s", from->host); /* Kafka's tools show hosts as "/10.0.0.7". */
    m->member_id = kafka_copy_text(r, from->id);
    if (from->instance_id != NULL)
        m->instance_id = kafka_copy_text(r, from->instance_id);
    if (from->rack[0] != '\0')
        m->rack_id = kafka_copy_text(r, from->rack);
    m->member_epoch = from->is_away ? POLL_STEP_AWAY : (int32_t)from->epoch;
    m->client_id = kafka_copy_text(r, from->client_id);
    m->client_host = kafka_copy_text(r, host);
    struct kafka_string *names = arena_alloc(&r->arena, (from->topic_count + 1) * sizeof(*names));
    for (size_t i = 0; names != NULL && i < from->topic_count; i++)
        names[i] = kafka_copy_text(r, from->topics[i]);
    m->subscribed_topic_names.items = names;
    m->subscribed_topic_names.count = (int32_t)from->topic_count;
    m->subscribed_topic_regex = kafka_copy_text(r, from->polls ? from->pattern : "");
    m->assignment = encode_assignment(r, from->assigned);
    m->target_assignment = encode_assignment(r, from->target);
    m->member_type = from->is_classic ? MEMBER_TYPE_CLASSIC : MEMBER_TYPE_CONSUMER;
}

static void encode_group(struct request *r, const struct group_description *description,
                         struct kafka_consumer_describe_group *g)
{
    const struct group_summary *group = &description->summary;
    bool is_uniform = group->assignor[0] == '\0' || strcmp(group->assignor, "sticky") == 0;
    g->group_state = kafka_string_of(kafka_group_state(group->phase));
    /* Every transition computes its own target assignment, so the two epochs never differ. */
    g->group_epoch = g->assignment_epoch = (int32_t)group->epoch;
    g->assignor_name = kafka_copy_text(r, is_uniform ? "uniform" : group->assignor);
    g->members.items = KAFKA_NEW(&r->arena, consumer_describe_member, group->member_count);
    for (size_t i = 0; i < group->member_count && !r->arena.ran_out; i++)
        encode_member(r, &description->members[i], &g->members.items[g->members.count++]);
}

static void on_described(struct group_req *base, int status)
{
    struct describe_item *item = container_of(base, struct describe_item, req.base);
    struct kafka_consumer_describe_group *g = item->result;
    struct group_batch *batch = base->data;
    struct request *r = batch->request;
    const struct describe_call *call = container_of(batch, struct describe_call, batch);
    if (kafka_string_is_empty(g->group_id) && (status == 0 || status == ERR_UNKNOWN_GROUP))
        status = ERR_INVALID_GROUP; /* Only a classic group can have the empty id. */
    if (status != 0) {
        g->error_code = kafka_group_error(base, status);
        g->error_message = kafka_string_of(kafka_group_error_message(status, error_text(status)));
    } else if (item->req.description->summary.kind != call->kind) {
        /* Tools try DescribeGroups only after this error. */
        g->error_code = KAFKA_ERR_GROUP_ID_NOT_FOUND;
        g->error_message =
            kafka_string_of(call->kind == GROUP_KIND_SHARE ? "the group is not a share group"
                                                           : "the group is a classic group or a share group");
    } else if (!r->arena.ran_out) {
        encode_group(r, item->req.description, g);
    }
    if (g->error_code == KAFKA_ERR_NONE && call->includes_operations && r->connection != NULL)
        g->authorized_operations = (int32_t)authorize_operations(request_session(r), ACL_GROUP, base->group);
    batch->described_members += status == 0 ? item->req.description->summary.member_count : 0;
    group_batch_release(batch);
}

static void respond(struct group_batch *batch)
{
    kafka_respond(batch->request, &container_of(batch, struct describe_call, batch)->response);
}

static struct kafka_share_describe_group to_share_group(struct request *r,
                                                        const struct kafka_consumer_describe_group *g)
{
    struct kafka_share_describe_member *members =
        KAFKA_NEW(&r->arena, share_describe_member, (size_t)g->members.count);
    for (int32_t i = 0; members != NULL && i < g->members.count; i++) {
        const struct kafka_consumer_describe_member *m = &g->members.items[i];
        members[i] = (struct kafka_share_describe_member){
            m->member_id,
            m->rack_id,
            m->member_epoch,
            m->client_id,
            m->client_host,
            {.items = m->subscribed_topic_names.items, .count = m->subscribed_topic_names.count},
            m->assignment};
    }
    return (struct kafka_share_describe_group){g->error_code,
                                               g->error_message,
                                               g->group_id,
                                               g->group_state,
                                               g->group_epoch,
                                               g->assignment_epoch,
                                               g->assignor_name,
                                               {.items = members, .count = g->members.count},
                                               g->authorized_operations};
}

static void respond_share(struct group_batch *batch)
{
    struct request *r = batch->request;
    const struct kafka_consumer_describe_response *from =
        &container_of(batch, struct describe_call, batch)->response;
    struct kafka_share_describe_response response = kafka_share_describe_response_default;
    response.groups.items = KAFKA_NEW(&r->arena, share_describe_group, (size_t)from->groups.count);
    for (int32_t i = 0; i < from->groups.count && !r->arena.ran_out; i++)
        response.groups.items[response.groups.count++] = to_share_group(r, &from->groups.items[i]);
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, &response);
}

static void describe(struct request *r, enum group_kind kind, const struct kafka_string *ids, int32_t count,
                     bool includes_operations)
{
    struct describe_call *call = group_batch_create(r, sizeof(*call), (size_t)count,
                                                    kind == GROUP_KIND_SHARE ? respond_share : respond);
    call->kind = kind;
    call->includes_operations = includes_operations;
    call->response = kafka_consumer_describe_response_default;
    call->response.groups.items = KAFKA_NEW(&r->arena, consumer_describe_group, (size_t)count);
    call->batch.full |= call->response.groups.items == NULL;
    for (int32_t i = 0; i < count; i++) {
        struct describe_item *item = group_batch_add(&call->batch, sizeof(*item), ids[i]);
        if (item == NULL)
            break;
        item->result = &call->response.groups.items[call->response.groups.count++];
        item->result->group_id = ids[i];
        item->req.skips_offsets = true;
        group_describe(request_session(r), &item->req, on_described);
    }
    group_batch_release(&call->batch);
}

void kafka_consumer_describe(struct request *r)
{
    const struct kafka_consumer_describe_request *m = r->message;
    describe(r, GROUP_KIND_NATIVE, m->group_ids.items, m->group_ids.count, m->include_authorized_operations);
}

void kafka_share_describe(struct request *r)
{
    const struct kafka_share_describe_request *m = r->message;
    describe(r, GROUP_KIND_SHARE, m->group_ids.items, m->group_ids.count, m->include_authorized_operations);
}
