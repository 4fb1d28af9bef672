/* Handles DeleteGroups. */
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/groups/handlers.h"
#include "node/frontend/kafka/metadata/duplicate_names.h"
#include "proto/util/memory.h"

enum { GROUPS_MAX = 10000 };

struct delete_call {
    struct group_batch batch;
    struct kafka_delete_groups_response response;
};

struct delete_item {
    struct group_delete_req req;
    struct kafka_delete_groups_response_result *result;
};

static void respond(struct group_batch *batch)
{
    kafka_respond(batch->request, &container_of(batch, struct delete_call, batch)->response);
}

static void on_deleted(struct group_req *base, int status)
{
    container_of(base, struct delete_item, req.base)->result->error_code = kafka_group_error(base, status);
    group_batch_release(base->data);
}

static void start(struct delete_call *call, struct kafka_string group_id)
{
    struct request *r = call->batch.request;
    struct delete_item *item = group_batch_add(&call->batch, sizeof(*item), group_id);
    if (item == NULL)
        return;
    item->result = &call->response.results.items[call->response.results.count++];
    item->result->group_id = group_id;
    group_delete(request_session(r), &item->req, on_deleted);
}

static struct kafka_string group_id_at(const void *group_ids, size_t index)
{
    return ((const struct kafka_string *)group_ids)[index];
}

void kafka_delete_groups(struct request *r)
{
    const struct kafka_delete_groups_request *m = r->message;
    size_t count = (size_t)m->groups_names.count;
    if (count > GROUPS_MAX) {
        kafka_reject(r, "too many groups in one request");
        return;
    }
    struct delete_call *call = group_batch_create(r, sizeof(*call), count, respond);
    call->response = kafka_delete_groups_response_default;
    call->response.results.items = KAFKA_NEW(&r->arena, delete_groups_response_result, count);
    const enum repeat *repeats = repeats_find(&r->arena, m->groups_names.items, count, group_id_at);
    call->batch.full |= call->response.results.items == NULL || repeats == NULL;
    /* Delete a repeated group id only once, because each deletion writes one record per offset of the
     * group. */
    for (size_t i = 0; i < count && !call->batch.full; i++)
        if (repeats[i] != REPEAT_LATER)
            start(call, m->groups_names.items[i]);
    group_batch_release(&call->batch);
}
