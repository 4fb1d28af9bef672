#include "node/frontend/kafka/dispatch.h"
#include "node/frontend/kafka/duplicate_names.h"
#include "node/frontend/kafka/groups/groups.h"
#include "node/frontend/kafka/lookup.h"

enum { GROUPS_MAX = 10000 };

struct delete_item {
    struct delete_call *call;
    struct kafka_delete_groups_response_result *answer;
    struct group_forget_req forget;
};

struct delete_call {
    struct kafka_request *request;
    struct kafka_delete_groups_response response;
    unsigned pending;
    struct delete_item items[];
};

static void release(struct delete_call *call)
{
    if (--call->pending == 0)
        kafka_respond(call->request, &call->response);
}

static void on_forgotten(struct group_forget_req *req, int status)
{
    struct delete_item *item = req->data;
    item->answer->error_code = kafka_group_error(status);
    release(item->call);
}

static void begin(struct delete_item *item, struct kafka_string group_id)
{
    struct kafka_group group;
    item->answer->group_id = group_id;
    item->answer->error_code = kafka_find_group(item->call->request, group_id, &group);
    item->forget.data = item;
    if (item->answer->error_code == KAFKA_ERR_NONE)
        coordinator_forget(group.coordinator, group.name, NULL, &item->forget, on_forgotten);
    else
        release(item->call);
}

static struct kafka_string group_id_at(const void *group_ids, size_t index)
{
    return ((const struct kafka_string *)group_ids)[index];
}

/* A repeated group id is deleted once: each deletion writes a record per offset of the group. */
static void begin_each_once(struct delete_call *call, const struct kafka_delete_groups_request *m,
                            const enum repeat *repeats)
{
    for (int32_t i = 0; i < m->groups_names.count; i++) {
        if (repeats[i] == REPEAT_LATER)
            continue;
        struct delete_item *item = &call->items[i];
        item->call = call;
        item->answer = &call->response.results.items[call->response.results.count++];
        call->pending++;
        begin(item, m->groups_names.items[i]);
    }
}

void kafka_delete_groups(struct kafka_request *r)
{
    const struct kafka_delete_groups_request *m = r->message;
    int32_t count = m->groups_names.count;
    if (count > GROUPS_MAX) {
        kafka_refuse(r, "too many groups in one request");
        return;
    }
    struct delete_call *call = kafka_request_state(r, sizeof(*call) + (size_t)count * sizeof(call->items[0]));
    call->request = r;
    call->pending = 1; /* for this function */
    call->response = kafka_delete_groups_response_default;
    call->response.results.items = KAFKA_NEW(&r->arena, delete_groups_response_result, (size_t)count);
    const enum repeat *repeats = repeats_find(&r->arena, m->groups_names.items, (size_t)count, group_id_at);
    if (call->response.results.items == NULL || repeats == NULL) {
        kafka_refuse_too_large(r);
        return;
    }
    begin_each_once(call, m, repeats);
    release(call);
}
