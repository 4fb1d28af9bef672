/* Runs the operations of node/api for the routes; see routes.h. */
#include "node/api/conversion.h"
#include "node/api/problem.h"
#include "node/api/values.h"
#include "node/base/assert.h"
#include "node/env/pace.h"
#include "node/frontend/management/routes.h"
#include "node/service/queues/definitions/definitions.h"
#include "node/session/pools.h"
#include "proto/node_id.h"
#include "proto/util/memory.h"
#include <string.h>

enum {
    CONCURRENT_MAX = 16, /* Each operation may wait for a node that does not respond. */
    OPERATION_COST = 200 * 1000,
};

/* One operation, which runs for several arguments. */
struct batch {
    struct api_call *call;
    const struct api_operation *operation;
    json_t *arguments, *results;
    void (*finish)(struct batch *b);
    management_cb next;
    size_t started;
    struct call_step {
        struct batch *batch;
        enum { STEP_FREE, STEP_DUE, STEP_RUNNING } state;
        size_t index;
    } steps[CONCURRENT_MAX];
    struct env_task task;
    struct pace pace;
    struct fair_hold memory;
    size_t result_bytes;
};

/* ---- batches ---- */

static void advance(struct batch *b);

static void on_deferred(struct env_task *task)
{
    advance(container_of(task, struct batch, task));
}

static void on_turn(struct pace *pace)
{
    advance(container_of(pace, struct batch, pace));
}

static bool is_paged(const struct batch *b)
{
    return schema_find(b->operation->parameters, "skip") != NULL;
}

static json_t *items_of(const struct call_step *s)
{
    return json_object_get(json_array_get(s->batch->results, s->index), "items");
}

static void on_result(void *data, unsigned status, json_t *body)
{
    struct call_step *s = data;
    struct batch *b = s->batch;
    json_t *page = json_object_get(body, "items");
    uint64_t cost = conversion_cost(body);
    if (status < 400 && items_of(s) != NULL)
        json_array_extend(items_of(s), page);
    else
        json_array_set_new(b->results, s->index, body != NULL ? json_incref(body) : json_null());
    bool has_more =
        is_paged(b) && json_array_size(page) > 0 &&
        (json_int_t)json_array_size(items_of(s)) < json_integer_value(json_object_get(body, "total"));
    s->state = has_more ? STEP_DUE : STEP_FREE;
    b->result_bytes += conversion_memory(body);
    fair_hold_set(&b->memory, b->result_bytes);
    pace_charge(b->call->service->env, cost);
    env_defer(b->call->service->env, &b->task, on_deferred);
}

static void start_step(struct call_step *s)
{
    struct error reason;
    struct batch *b = s->batch;
    json_t *arguments = json_copy(json_array_get(b->arguments, s->index));
    if (is_paged(b))
        json_object_update_new(
            arguments,
            json_pack("{sI si}", "skip", (json_int_t)json_array_size(items_of(s)), "limit", API_PAGE_MAX));
    s->state = STEP_RUNNING;
    /* An operation without a path belongs to this frontend, which has built its arguments. */
    if (b->operation->path == NULL || operation_accepts(b->operation, arguments, &reason)) {
        api_run(b->call, b->operation, arguments, on_result, s);
        return;
    }
    json_t *problem = problem_create(400, ERR_INVALID_ARGUMENT, reason.message);
    on_result(s, 400, problem);
    json_decref(problem);
    json_decref(arguments);
}

static void advance(struct batch *b)
{
    struct env *env = b->call->service->env;
    /* One batch may exceed the share, so that the largest list stays possible. */
    const uint64_t used_bytes = sessions_pool(&b->call->service->sessions, POOL_HTTP_RESPONSE_BYTES)->used;
    bool is_too_large =
        used_bytes > 2 * b->result_bytes && !session_may_output(b->call->session, b->result_bytes);
    bool is_stopped = is_too_large || api_is_canceled(b->call), is_busy = false, is_complete = true;
    if (pace_is_waiting(&b->pace))
        return;
    for (struct call_step *s = b->steps; s < b->steps + CONCURRENT_MAX; s++) {
        if (s->state == STEP_FREE && b->started < json_array_size(b->arguments))
            *s = (struct call_step){b, STEP_DUE, b->started++};
        if (s->state == STEP_DUE && !is_stopped && !pace_spend(env, &b->pace, OPERATION_COST, on_turn))
            return;
        is_complete &= s->state == STEP_FREE;
        is_busy |= s->state == STEP_RUNNING || (s->state == STEP_DUE && !is_stopped);
        if (s->state == STEP_DUE && !is_stopped)
            start_step(s);
    }
    if (is_busy)
        return;
    env_task_stop(env, &b->task);
    fair_hold_close(&b->memory);
    if (is_complete)
        b->finish(b);
    else if (is_too_large)
        api_fail(b->call, ERR_OVERLOADED, session_pool_message(b->call->session, POOL_HTTP_RESPONSE_BYTES));
    else
        api_fail(b->call, ERR_CANCELED, NULL);
}

static void start_batch(struct api_call *call, const struct api_operation *operation, json_t *arguments,
                        void (*finish)(struct batch *b), management_cb next)
{
    struct batch *b = api_allocate(call, sizeof(*b));
    ASSERT(operation != NULL);
    *b = (struct batch){call,
                        operation,
                        api_keep(call, arguments),
                        api_keep(call, json_array()),
                        finish,
                        next,
                        .pace.owner = turn_owner_of(call->session->account)};
    for (size_t i = 0; i < json_array_size(arguments); i++)
        json_array_append_new(b->results, json_null());
    fair_hold_open(&b->memory, sessions_pool(&call->service->sessions, POOL_HTTP_RESPONSE_BYTES),
                   session_pool_user(call->session));
    env_defer(call->service->env, &b->task, on_deferred);
}

/* ---- running operations ---- */

int management_error(const json_t *result)
{
    bool is_problem = json_is_integer(json_object_get(result, "status")) && json_object_get(result, "code");
    return is_problem ? problem_error(result) : 0;
}

bool management_failed(struct api_call *call, json_t *result)
{
    if (management_error(result) == 0)
        return false;
    api_fail_with(call, result);
    return true;
}

static json_t *alone(json_t *arguments)
{
    return json_pack("[o]", arguments != NULL ? arguments : json_object());
}

static void finish_try(struct batch *b)
{
    b->next(b->call, json_array_get(b->results, 0));
}

static void finish_run(struct batch *b)
{
    if (!management_failed(b->call, json_array_get(b->results, 0)))
        finish_try(b);
}

static void finish_each(struct batch *b)
{
    b->next(b->call, b->results);
}

void management_run(struct api_call *call, const char *id, json_t *arguments, management_cb next)
{
    start_batch(call, operation_by_id(id), alone(arguments), finish_run, next);
}

void management_try(struct api_call *call, const char *id, json_t *arguments, management_cb next)
{
    start_batch(call, operation_by_id(id), alone(arguments), finish_try, next);
}

void management_try_each(struct api_call *call, const struct api_operation *operation, json_t *arguments,
                         management_cb next)
{
    start_batch(call, operation, arguments, finish_each, next);
}

/* ---- lists in virtual hosts ---- */

static void finish_list(struct batch *b)
{
    json_t *all = api_keep(b->call, json_array());
    for (size_t i = 0; i < json_array_size(b->results); i++) {
        json_t *result = json_array_get(b->results, i), *items = json_object_get(result, "items");
        bool is_deleted =
            management_error(result) == ERR_UNKNOWN_VHOST && api_string(b->call, "vhost", NULL) == NULL;
        if (!is_deleted && management_failed(b->call, result))
            return;
        for (size_t k = 0; k < json_array_size(items); k++)
            management_copy(json_array_get(items, k), "vhost", json_array_get(b->arguments, i), "vhost");
        json_array_extend(all, items);
    }
    b->next(b->call, all);
}

struct list_arguments {
    json_t *common, *all;
};

static void add_vhost(void *data, const char *vhost)
{
    const struct list_arguments *a = data;
    json_t *arguments = json_pack("{so}", "vhost", value_of_text(vhost));
    json_object_update(arguments, a->common);
    json_array_append_new(a->all, arguments);
}

void management_list(struct api_call *call, const char *id, json_t *arguments, management_cb next)
{
    struct list_arguments a = {arguments, json_array()};
    if (api_string(call, "vhost", NULL) != NULL)
        add_vhost(&a, api_string(call, "vhost", NULL));
    else
        view_each_vhost_name(call->service, add_vhost, &a);
    json_decref(arguments);
    start_batch(call, operation_by_id(id), a.all, finish_list, next);
}

/* ---- responses and values ---- */

void management_respond_done(struct api_call *call, json_t *result)
{
    (void)result;
    api_respond_with(call, 204, NULL);
}

void management_respond_put(struct api_call *call, json_t *result)
{
    api_respond_with(call, json_is_true(json_object_get(result, "created")) ? 201 : 204, NULL);
}

const char *management_text(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "";
}

void management_copy(json_t *target, const char *to, const json_t *source, const char *from)
{
    if (json_object_get(source, from) != NULL)
        json_object_set(target, to, json_object_get(source, from));
}

json_t *management_node_name(json_int_t node_id)
{
    return json_sprintf("flotilla@%" JSON_INTEGER_FORMAT, (json_int_t)host_of_node((uint32_t)node_id));
}
