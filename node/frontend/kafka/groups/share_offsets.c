/* Handles DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets (KIP-932). If the
 * arena runs out, the lists remain incomplete and the request is rejected. */
#include "node/service/groups/share_offsets.h"
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "proto/error.h"
#include "proto/util/memory.h"
#include <string.h>

static void reserve_topics(struct request *r, struct share_offsets_req *req, int32_t count)
{
    req->topics = arena_alloc(&r->arena, (size_t)count * sizeof(req->topics[0]));
}

/* Returns the topic's offsets, which the caller fills, or NULL if the arena has run out. */
static struct share_offset *add_topic(struct request *r, struct share_offsets_req *req,
                                      struct kafka_string name, int32_t partitions)
{
    const char *text = kafka_request_text(r, name);
    struct share_offset *offsets = arena_alloc(&r->arena, (size_t)partitions * sizeof(*offsets));
    if (r->arena.ran_out)
        return NULL;
    req->topics[req->count++] =
        (struct share_topic_offsets){text != NULL ? text : "", offsets, .count = (size_t)partitions};
    return offsets;
}

static void encode_error(int status, int16_t *code, struct kafka_string *message)
{
    if (status == 0)
        return;
    *code = kafka_error_from(status);
    *message = kafka_string_of(error_text(status));
}

static void encode_group_error(struct request *r, const struct group_req *req, int status, int16_t *code,
                               struct kafka_string *message)
{
    if (status == 0)
        return;
    *code = kafka_share_group_error(req, status);
    *message = kafka_copy_text(r, kafka_group_error_message(status, error_describe(req->error)));
}

static void respond(struct request *r, const void *response)
{
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        kafka_respond(r, response);
}

/* ---- DescribeShareGroupOffsets ---- */

struct describe_call {
    struct group_batch batch;
    struct kafka_describe_share_offsets_response response;
};

struct describe_item {
    struct share_offsets_req req;
    struct kafka_describe_share_offsets_group *result;
};

static void encode_described(struct request *r, const struct share_topic_offsets *from,
                             struct kafka_describe_share_offsets_topic *t)
{
    t->topic_name = kafka_string_of(from->name);
    memcpy(t->topic_id.bytes, from->id, TOPIC_ID_SIZE);
    t->partitions.items = KAFKA_NEW(&r->arena, describe_share_offsets_partition, from->count);
    for (size_t i = 0; i < from->count && !r->arena.ran_out; i++) {
        struct kafka_describe_share_offsets_partition *p = &t->partitions.items[t->partitions.count++];
        p->partition_index = (int32_t)from->offsets[i].partition;
        p->start_offset = from->offsets[i].start_offset;
        p->leader_epoch = from->offsets[i].leader_epoch;
        p->lag = from->offsets[i].lag;
        encode_error(from->status, &p->error_code, &p->error_message);
    }
}

static void on_described(struct group_req *base, int status)
{
    const struct describe_item *item = container_of(base, struct describe_item, req.base);
    struct kafka_describe_share_offsets_group *g = item->result;
    struct group_batch *batch = base->data;
    struct request *r = batch->request;
    encode_group_error(r, base, status, &g->error_code, &g->error_message);
    g->topics.items = KAFKA_NEW(&r->arena, describe_share_offsets_topic, item->req.count);
    for (size_t i = 0; status == 0 && i < item->req.count && !r->arena.ran_out; i++)
        encode_described(r, &item->req.topics[i], &g->topics.items[g->topics.count++]);
    group_batch_release(batch);
}

static void respond_described(struct group_batch *batch)
{
    kafka_respond(batch->request, &container_of(batch, struct describe_call, batch)->response);
}

static void decode_group(struct request *r, const struct kafka_describe_share_offsets_request_group *g,
                         struct share_offsets_req *req)
{
    if (g->topics.count < 0)
        req->all_topics = &r->arena;
    else
        reserve_topics(r, req, g->topics.count);
    for (int32_t i = 0; i < g->topics.count; i++) {
        const struct kafka_describe_share_offsets_request_topic *t = &g->topics.items[i];
        struct share_offset *offsets = add_topic(r, req, t->topic_name, t->partitions.count);
        for (int32_t k = 0; offsets != NULL && k < t->partitions.count; k++)
            offsets[k] =
                (struct share_offset){(uint32_t)t->partitions.items[k], .start_offset = -1, .lag = -1};
    }
}

void kafka_describe_share_offsets(struct request *r)
{
    const struct kafka_describe_share_offsets_request *m = r->message;
    struct describe_call *call =
        group_batch_create(r, sizeof(*call), (size_t)m->groups.count, respond_described);
    call->response = kafka_describe_share_offsets_response_default;
    call->response.groups.items = KAFKA_NEW(&r->arena, describe_share_offsets_group, (size_t)m->groups.count);
    call->batch.full |= call->response.groups.items == NULL;
    for (int32_t i = 0; i < m->groups.count; i++) {
        struct describe_item *item =
            group_batch_add(&call->batch, sizeof(*item), m->groups.items[i].group_id);
        if (item == NULL)
            break;
        item->result = &call->response.groups.items[call->response.groups.count++];
        item->result->group_id = m->groups.items[i].group_id;
        decode_group(r, &m->groups.items[i], &item->req);
        share_offsets_describe(request_session(r), &item->req, on_described);
    }
    group_batch_release(&call->batch);
}

/* ---- AlterShareGroupOffsets ---- */

static void encode_altered(struct request *r, const struct share_topic_offsets *from,
                           struct kafka_alter_share_offsets_topic *t)
{
    t->topic_name = kafka_string_of(from->name);
    memcpy(t->topic_id.bytes, from->id, TOPIC_ID_SIZE);
    t->partitions.items = KAFKA_NEW(&r->arena, alter_share_offsets_partition, from->count);
    for (size_t i = 0; i < from->count && !r->arena.ran_out; i++) {
        struct kafka_alter_share_offsets_partition *p = &t->partitions.items[t->partitions.count++];
        p->partition_index = (int32_t)from->offsets[i].partition;
        encode_error(from->status != 0 ? from->status : from->offsets[i].status, &p->error_code,
                     &p->error_message);
    }
}

static void on_altered(struct group_req *base, int status)
{
    const struct share_offsets_req *req = container_of(base, struct share_offsets_req, base);
    struct request *r = base->data;
    struct kafka_alter_share_offsets_response response = kafka_alter_share_offsets_response_default;
    encode_group_error(r, base, status, &response.error_code, &response.error_message);
    response.responses.items = KAFKA_NEW(&r->arena, alter_share_offsets_topic, req->count);
    for (size_t i = 0; status == 0 && i < req->count && !r->arena.ran_out; i++)
        encode_altered(r, &req->topics[i], &response.responses.items[response.responses.count++]);
    respond(r, &response);
}

void kafka_alter_share_offsets(struct request *r)
{
    const struct kafka_alter_share_offsets_request *m = r->message;
    struct share_offsets_req *req = kafka_group_call(r, sizeof(*req), m->group_id);
    reserve_topics(r, req, m->topics.count);
    for (int32_t i = 0; i < m->topics.count; i++) {
        const struct kafka_alter_share_offsets_request_topic *t = &m->topics.items[i];
        struct share_offset *offsets = add_topic(r, req, t->topic_name, t->partitions.count);
        for (int32_t k = 0; offsets != NULL && k < t->partitions.count; k++)
            offsets[k] = (struct share_offset){(uint32_t)t->partitions.items[k].partition_index,
                                               .start_offset = t->partitions.items[k].start_offset};
    }
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        share_offsets_alter(request_session(r), req, on_altered);
}

/* ---- DeleteShareGroupOffsets ---- */

static void on_deleted(struct group_req *base, int status)
{
    const struct share_offsets_req *req = container_of(base, struct share_offsets_req, base);
    struct request *r = base->data;
    struct kafka_delete_share_offsets_response response = kafka_delete_share_offsets_response_default;
    encode_group_error(r, base, status, &response.error_code, &response.error_message);
    response.responses.items = KAFKA_NEW(&r->arena, delete_share_offsets_topic, req->count);
    for (size_t i = 0; status == 0 && i < req->count && !r->arena.ran_out; i++) {
        struct kafka_delete_share_offsets_topic *t = &response.responses.items[response.responses.count++];
        t->topic_name = kafka_string_of(req->topics[i].name);
        memcpy(t->topic_id.bytes, req->topics[i].id, TOPIC_ID_SIZE);
        encode_error(req->topics[i].status, &t->error_code, &t->error_message);
    }
    respond(r, &response);
}

void kafka_delete_share_offsets(struct request *r)
{
    const struct kafka_delete_share_offsets_request *m = r->message;
    struct share_offsets_req *req = kafka_group_call(r, sizeof(*req), m->group_id);
    reserve_topics(r, req, m->topics.count);
    for (int32_t i = 0; i < m->topics.count; i++)
        (void)add_topic(r, req, m->topics.items[i].topic_name, 0);
    if (r->arena.ran_out)
        kafka_reject_too_large(r);
    else
        share_offsets_delete(request_session(r), req, on_deleted);
}
