/* Validates the items of an administrative request and runs them with limited concurrency. */
#include "node/frontend/kafka/admin/admin_call.h"
#include "node/frontend/kafka/metadata/duplicate_names.h"
#include "node/frontend/kafka/metadata/lookup.h"
#include "proto/error.h"
#include <string.h>

enum {
    /* Maximum number of one request's items that are in flight at a time. */
    PARALLEL_MAX = 64,
};

struct admin_call *admin_call_create(struct request *r, size_t count)
{
    struct admin_item *items = arena_alloc(&r->arena, count * sizeof(*items));
    if (items == NULL) {
        kafka_reject_too_large(r);
        return NULL;
    }
    struct admin_call *call = request_state(r, sizeof(*call));
    call->request = r;
    call->session = *request_session(r);
    call->began_ms = env_now_ms(r->server->env);
    call->items = items;
    call->count = count;
    memset(items, 0, count * sizeof(*items));
    for (size_t i = 0; i < count; i++) {
        items[i].call = call;
        items[i].key = kafka_string_null();
        items[i].req.data = &items[i];
    }
    return call;
}

void admin_reject(struct admin_item *item, int16_t error, const char *message)
{
    item->error = error;
    item->message = message;
}

void admin_item_set_topic(struct admin_item *item, struct kafka_string name, int16_t error_if_invalid)
{
    const char *text = name.size <= TOPIC_NAME_MAX ? kafka_request_text(item->call->request, name) : NULL;
    item->key = name;
    if (text == NULL || topic_name_check(text) != 0)
        admin_reject(item, error_if_invalid, error_text(ERR_INVALID_TOPIC));
    else
        item->name = text;
}

bool admin_item_authorize(struct admin_item *item, enum acl_operation operation,
                          const struct topic_meta **topic)
{
    int16_t denial = kafka_topic_by_name(item->call->request, operation, item->key, topic);
    if (denial != KAFKA_ERR_NONE)
        admin_reject(item, denial, error_text(ERR_TOPIC_DENIED));
    return denial == KAFKA_ERR_NONE;
}

const struct topic_meta *admin_item_find_topic(struct admin_item *item, enum acl_operation operation)
{
    const struct topic_meta *topic;
    if (admin_item_authorize(item, operation, &topic) && topic == NULL)
        admin_reject(item, kafka_unknown_topic(item->call->request->server), "there is no such topic");
    return topic;
}

static struct kafka_string item_key(const void *items, size_t index)
{
    return ((const struct admin_item *)items)[index].key;
}

void admin_reject_duplicates(struct admin_call *call)
{
    const enum repeat *repeats = repeats_find(&call->request->arena, call->items, call->count, item_key);
    for (size_t i = 0; i < call->count; i++) {
        struct admin_item *item = &call->items[i];
        if (repeats == NULL) {
            admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "the request lists too many topics");
        } else if (repeats[i] != REPEAT_NONE) {
            admin_reject(item, KAFKA_ERR_INVALID_REQUEST, "the request names this topic more than once");
            item->is_repeat = repeats[i] == REPEAT_LATER;
        }
    }
}

/* ---- running ---- */

/* Starts items up to the concurrency limit, and responds once none is pending. Service calls never complete
 * synchronously, so this loop is not re-entered. */
static void start_items(struct admin_call *call)
{
    while (call->next < call->count && call->pending < PARALLEL_MAX) {
        size_t index = call->next++;
        struct admin_item *item = &call->items[index];
        if (call->request->connection == NULL && call->request->server->service->draining)
            /* The node is about to close its cluster module. */
            admin_reject(item, KAFKA_ERR_NOT_CONTROLLER, NULL);
        if (item->error != KAFKA_ERR_NONE)
            continue;
        call->pending++;
        call->begin(item, index);
        if (item->error != KAFKA_ERR_NONE)
            call->pending--; /* `begin` rejected the item instead of submitting it. */
    }
    if (call->pending == 0)
        call->respond(call);
}

void admin_call_run(struct admin_call *call, void (*begin)(struct admin_item *item, size_t index),
                    void (*respond)(struct admin_call *call))
{
    call->begin = begin;
    call->respond = respond;
    start_items(call);
}

int16_t admin_error_from(int status)
{
    switch (status) {
    case ERR_LEADER_NOT_AVAILABLE:
        return KAFKA_ERR_NOT_CONTROLLER; /* The client looks up the controller and retries. */
    case ERR_TOO_LARGE:
        return KAFKA_ERR_POLICY_VIOLATION; /* Clients would report MESSAGE_TOO_LARGE as a large record. */
    default:
        return kafka_error_from(status);
    }
}

int16_t admin_assignment_error_from(int status)
{
    return status == ERR_INVALID_ARGUMENT ? KAFKA_ERR_INVALID_REPLICA_ASSIGNMENT : admin_error_from(status);
}

struct replica_list admin_replica_list(const int32_t *ids, int32_t count)
{
    return (struct replica_list){(const uint32_t *)ids, count > 0 ? (size_t)count : 0, .names_cores = true};
}

static void finish_item(struct admin_item *item, int status, int16_t error)
{
    struct admin_call *call = item->call;
    if (status != 0) {
        const char *text = error_describe(item->req.error);
        const char *copy = arena_strndup(&call->request->arena, text, strlen(text));
        admin_reject(item, error, copy != NULL ? copy : error_text(status));
    }
    call->pending--;
    start_items(call);
}

void admin_item_done(struct admin_req *req, int status)
{
    finish_item(req->data, status, admin_error_from(status));
}

void admin_item_assigned(struct admin_req *req, int status)
{
    finish_item(req->data, status, admin_assignment_error_from(status));
}

uint64_t admin_time_left_ms(const struct admin_call *call, int32_t timeout_ms)
{
    uint64_t total_ms = admin_timeout_ms(timeout_ms > 0 ? (uint64_t)timeout_ms : 0);
    uint64_t elapsed_ms = env_now_ms(call->request->server->env) - call->began_ms;
    return elapsed_ms < total_ms ? total_ms - elapsed_ms : 1;
}
