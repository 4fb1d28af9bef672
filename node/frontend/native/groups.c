/* Handles LIST_GROUPS, DESCRIBE_GROUP and DELETE_GROUP, and contains the helpers of all consumer group
 * requests. */
#include "node/frontend/native/groups.h"
#include "node/base/memory.h"
#include "node/frontend/native/dispatch.h"
#include "node/service/groups/inspect.h"
#include "node/service/metadata_view.h"
#include "proto/error.h"
#include "proto/kafka/consumer_protocol.h"
#include <stdlib.h>
#include <string.h>

static void cancel_call(struct request *r)
{
    group_req_cancel(r->state);
}

void *native_group_call(struct request *r, size_t size, const char *group)
{
    struct group_req *req = request_state(r, size);
    req->data = r;
    req->group = group;
    r->cancel = cancel_call;
    return req;
}

void native_group_respond(struct group_req *req, int error)
{
    request_fail_routed(req->data, error, req->message, &req->call.route);
}

/* protobuf-c has no const strings, but packing does not write to them. */
static char *borrow(const char *text)
{
    return (char *)(uintptr_t)text;
}

static void encode_summary(const struct group_summary *group, Flotilla__GroupInfo *info)
{
    flotilla__group_info__init(info);
    info->group = borrow(group->name);
    info->state = borrow(group_phase_name(group->phase));
    info->protocol = borrow(group->kind == GROUP_KIND_CLASSIC ? "classic" : group->protocol_type);
    info->assignor = borrow(group->assignor);
    info->epoch = group->epoch;
    info->members = (uint32_t)group->member_count;
}

/* ---- list ---- */

struct group_list {
    struct request *request;
    Flotilla__GroupInfo **items;
    size_t count, capacity;
};

static bool grow(struct group_list *list)
{
    size_t capacity = list->capacity == 0 ? 64 : list->capacity * 2;
    Flotilla__GroupInfo **items = request_array(list->request, capacity, sizeof(*items));
    if (items == NULL)
        return false;
    if (list->count > 0)
        memcpy(items, list->items, list->count * sizeof(*items));
    list->items = items;
    list->capacity = capacity;
    return true;
}

static void add_group(void *data, const struct group_summary *group)
{
    struct group_list *list = data;
    Flotilla__GroupInfo *info = request_array(list->request, 1, sizeof(*info));
    if (info == NULL || (list->count == list->capacity && !grow(list)))
        return;
    encode_summary(group, info);
    list->items[list->count++] = info;
}

void native_list_groups(struct request *r, const ProtobufCMessage *message)
{
    struct group_list list = {.request = r};
    (void)message;
    int error = group_list(request_session(r), add_group, &list);
    if (error != 0) {
        request_fail(r, error, "some consumer groups have no coordinator: is a majority of the nodes up?");
        return;
    }
    if (r->arena.ran_out) {
        request_fail(r, ERR_TOO_LARGE, NULL);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ListGroupsResponse response = FLOTILLA__LIST_GROUPS_RESPONSE__INIT;
    response.status = &status;
    response.groups = list.items;
    response.n_groups = list.count;
    request_respond(r, &response.base);
}

/* ---- describe ---- */

/* A member's message, and the heap memory that it points to. */
struct encoded_member {
    Flotilla__GroupMember message;
    struct packed_partitions assigned, target;
    struct partition_set classic_assigned;
    char **classic_topics;
};

static void encoded_member_close(struct encoded_member *member)
{
    packed_partitions_close(&member->assigned);
    packed_partitions_close(&member->target);
    partition_set_close(&member->classic_assigned);
    free(member->classic_topics);
}

/* Decodes the subscriptions and assignments of Kafka consumers. Topics that do not exist, or that the session
 * may not describe, are left out. */
struct consumer_decoder {
    const struct session *session;
    struct encoded_member *member;
    /* Remaining number of topics and partitions to decode, for all members together. */
    size_t subscribed_budget, assigned_budget;
};

static bool spend(size_t *budget, size_t count)
{
    if (count > *budget)
        return false;
    *budget -= count;
    return true;
}

static bool add_subscribed(void *data, const struct consumer_topic *topic)
{
    struct consumer_decoder *d = data;
    Flotilla__GroupMember *m = &d->member->message;
    if (!spend(&d->subscribed_budget, 1))
        return false;
    const struct topic_meta *meta =
        view_visible_topic(d->session, topic->name.data, (size_t)topic->name.size);
    if (meta == NULL)
        return true;
    /* Grow the array if it is full. Its capacity is always a power of two minus one. */
    if ((m->n_topics & (m->n_topics + 1)) == 0)
        m->topics = d->member->classic_topics =
            memory_realloc(m->topics, (2 * m->n_topics + 1) * sizeof(char *));
    m->topics[m->n_topics++] = borrow(meta->name);
    return true;
}

static bool add_assigned(void *data, const struct consumer_topic *topic)
{
    struct consumer_decoder *d = data;
    if (!spend(&d->assigned_budget, 1 + (size_t)topic->partition_count))
        return false;
    const struct topic_meta *meta =
        view_visible_topic(d->session, topic->name.data, (size_t)topic->name.size);
    for (uint32_t i = 0; meta != NULL && i < topic->partition_count; i++) {
        uint32_t partition = consumer_topic_partition(topic, i);
        if (partition < meta->partition_count)
            partition_set_append(&d->member->classic_assigned, meta->id, partition);
    }
    return true;
}

static void encode_kafka_consumer(struct consumer_decoder *decoder, const struct group_member_view *from,
                                  struct encoded_member *to)
{
    decoder->member = to;
    (void)consumer_subscription_read(from->subscription.data, from->subscription.size, add_subscribed,
                                     decoder);
    (void)consumer_assignment_read(from->assignment.data, from->assignment.size, add_assigned, decoder);
    partition_set_sort(&to->classic_assigned);
    partition_set_pack(&to->classic_assigned, &to->assigned);
    to->message.assigned = to->message.target = to->assigned.pointers;
    to->message.n_assigned = to->message.n_target = to->assigned.count;
}

static void encode_native_consumer(const struct group_member_view *from, struct encoded_member *to)
{
    Flotilla__GroupMember *m = &to->message;
    m->rack = borrow(from->rack);
    m->topics = (char **)(uintptr_t)from->topics;
    m->n_topics = from->topic_count;
    m->pattern = borrow(from->pattern);
    partition_set_pack(from->assigned, &to->assigned);
    partition_set_pack(from->target, &to->target);
    m->assigned = to->assigned.pointers;
    m->n_assigned = to->assigned.count;
    m->target = to->target.pointers;
    m->n_target = to->target.count;
}

static void encode_member(struct consumer_decoder *decoder, const struct group_summary *group,
                          const struct group_member_view *from, struct encoded_member *to)
{
    Flotilla__GroupMember *m = &to->message;
    flotilla__group_member__init(m);
    m->member_id = borrow(from->id);
    if (from->instance_id != NULL)
        m->instance_id = borrow(from->instance_id);
    m->client_id = borrow(from->client_id);
    m->host = borrow(from->host + (from->host[0] == '/'));
    m->epoch = from->epoch;
    m->heartbeat_age_ms = from->heartbeat_age_ms;
    if (group->kind != GROUP_KIND_CLASSIC)
        encode_native_consumer(from, to);
    /* Other protocol types cannot be decoded. */
    else if (strcmp(group->protocol_type, CONSUMER_PROTOCOL_TYPE) == 0)
        encode_kafka_consumer(decoder, from, to);
}

static void respond_description(struct request *r, const struct group_description *group,
                                const struct offset_list *offsets)
{
    size_t count = group->summary.member_count;
    size_t budget = 2 * view_max_partitions_per_response(r->server->service);
    struct consumer_decoder decoder = {request_session(r), NULL, budget, budget};
    /* Allocate the members on the heap, because they are cleaned up after the response has freed the
     * request's arena. */
    struct encoded_member *members = memory_zalloc((count + 1) * sizeof(*members));
    Flotilla__GroupMember **pointers = memory_alloc((count + 1) * sizeof(*pointers));
    for (size_t i = 0; i < count; i++) {
        encode_member(&decoder, &group->summary, &group->members[i], &members[i]);
        pointers[i] = &members[i].message;
    }

    Flotilla__Status status = status_make(0, NULL);
    Flotilla__GroupInfo info;
    Flotilla__DescribeGroupResponse response = FLOTILLA__DESCRIBE_GROUP_RESPONSE__INIT;
    encode_summary(&group->summary, &info);
    response.status = &status;
    response.info = &info;
    response.members = pointers;
    response.n_members = count;
    response.offsets = offsets->items;
    response.n_offsets = offsets->count;
    request_respond(r, &response.base);

    for (size_t i = 0; i < count; i++)
        encoded_member_close(&members[i]);
    free(members);
    free(pointers);
}

static void on_described(struct group_req *base, int error)
{
    const struct group_read_req *req = container_of(base, struct group_read_req, base);
    struct offset_list offsets;
    if (error == 0)
        error = offset_list_build(&offsets, req);
    if (error == 0)
        respond_description(base->data, req->description, &offsets);
    else
        native_group_respond(base, error);
}

void native_describe_group(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DescribeGroupRequest *m = (const Flotilla__DescribeGroupRequest *)message;
    struct group_read_req *req = native_group_call(r, sizeof(*req), m->group);
    group_describe(request_session(r), req, on_described);
}

/* ---- delete ---- */

static void on_deleted(struct group_req *base, int status)
{
    partition_set_close(&container_of(base, struct group_delete_req, base)->partitions);
    native_group_respond(base, status);
}

void native_delete_group(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DeleteGroupRequest *m = (const Flotilla__DeleteGroupRequest *)message;
    struct group_delete_req *req = native_group_call(r, sizeof(*req), m->group);
    if (partition_set_unpack(m->offsets, m->n_offsets, &req->partitions) != 0) {
        partition_set_close(&req->partitions);
        request_fail(r, ERR_INVALID_ARGUMENT, "offsets need a topic id of 16 bytes");
    } else if (m->n_offsets > 0) {
        group_delete_offsets(request_session(r), req, on_deleted);
    } else {
        group_delete(request_session(r), req, on_deleted);
    }
}
