/* The life cycle of a call, on this node or another; see call.h. */
#include "node/api/call.h"
#include "node/api/conversion.h"
#include "node/api/decoding.h"
#include "node/api/gather.h"
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/api/times.h"
#include "node/base/assert.h"
#include "node/config/config.h"
#include "node/env/activity.h"
#include "node/service/metadata_view.h"
#include "proto/util/memory.h"
#include "proto/util/minmax.h"
#include "proto/util/units.h"
#include <stdlib.h>
#include <string.h>

/* The other node's own timeout expires first, because its error is more specific. */
enum { RELAY_MARGIN_MS = 2000 };

#define CONGESTED_TEXT "too many large responses of the user are in progress on this node"

struct allocation {
    struct allocation *next;
    max_align_t bytes[];
};

/* An operation that a call runs through api_run_on. */
struct part {
    struct env *env;
    bool is_read;
    uint32_t owner;         /* For turns on the workers. */
    struct list node;       /* Link in api_call.parts, until the part ends or is canceled. */
    struct api_call *local; /* NULL if another node executes the part. */
    struct relay_ticket remote;
    struct env_task rejection; /* Reports `error` if the part could not be sent. */
    int error;
    api_done_cb done;
    void *data;
};

struct timed_call {
    struct api_call call; /* It comes first, so freeing it frees the whole. */
    uint64_t started_ns;
    struct env_task start;
    unsigned status; /* This field and the next are the arguments of `done`. */
    json_t *body;
};

static enum name_need need_of(const struct api_operation *operation)
{
    if (operation->gate == API_GATE_PARTITION || operation->path == NULL)
        return NAMES_PREFERRED_BRIEFLY;
    return operation_is_read(operation) ? NAMES_PREFERRED : NAMES_REQUIRED;
}

static void run(struct name_wait *wait, int status)
{
    struct api_call *call = container_of(wait, struct api_call, names);
    call->names_status = status;
    enum name_need need = need_of(call->operation);
    /* A read may use stale metadata. Without any, it would report that nothing exists. */
    if (status != 0 &&
        (need == NAMES_REQUIRED || (need == NAMES_PREFERRED && !view_is_loaded(call->service)))) {
        call->has_failed_at_gate = true;
        api_fail(call, status, names_error_text(status));
        return;
    }
    /* The end of the call may free its session. */
    char user[sizeof(call->session->user)];
    struct env *env = call->service->env;
    struct activity activity = {"operation", call->operation->id, .user = strcpy(user, call->session->user)};
    activity_begin(env, &activity);
    call->operation->run(call);
    activity_end(env);
}

/* The wait counts against the timeout, so that the operation's error arrives before the client gives up. The
 * operation keeps half of its time in any case, because this node may have been frozen. */
static void run_after_wait(struct name_wait *wait, int status)
{
    struct timed_call *t = container_of(wait, struct timed_call, call.names);
    uint64_t waited_ms = (env_clock_ns(t->call.service->env) - t->started_ns) / NS_PER_MS;
    t->call.timeout_ms -= min_u64(waited_ms, t->call.timeout_ms / 2);
    run(wait, status);
}

static void pass_gate(struct env_task *task)
{
    struct api_call *call = &container_of(task, struct timed_call, start)->call;
    if (call->service->is_stopped) {
        api_fail(call, ERR_SHUTTING_DOWN, NULL);
        return;
    }
    call->names.timeout_ms = (uint32_t)call->timeout_ms;
    int status = call->operation->gate == API_GATE_NONE
                     ? 0
                     : names_await(call->service, &call->names, need_of(call->operation), run_after_wait);
    if (status != NAMES_PENDING)
        run(&call->names, status);
}

static bool reads_messages_immediately(const struct api_call *call)
{
    const struct api_operation *o = call->operation;
    return o->messages != NULL && !call->is_relayed && operation_is_read(o) && !o->is_stream &&
           schema_find(o->parameters, "wait_ms") == NULL;
}

/* A change of positions keeps a row for each partition until it commits. Unlike the result of a read, that
 * cannot be dropped under overload. */
static bool moves_positions(const struct api_call *call)
{
    return !call->is_relayed && call->operation->moves_positions;
}

static void on_memory_taken(void *data)
{
    struct timed_call *t = data;
    env_defer(t->call.service->env, &t->start, pass_gate); /* An operation may end its call immediately. */
}

static void deliver(struct async *a);
static void cancel_call(struct async *a);
static const struct async_type call_type = {.deliver = deliver, .cancel = cancel_call, .has_timeout = true};

static struct api_call *start(const struct api_call *prototype)
{
    struct timed_call *timed = memory_alloc(sizeof(*timed));
    *timed = (struct timed_call){*prototype, .started_ns = env_clock_ns(prototype->session->service->env)};
    struct api_call *call = &timed->call;
    call->service = call->session->service;
    if (call->timeout_ms == 0 || call->timeout_ms > API_TIMEOUT_MAX_MS)
        call->timeout_ms = call->timeout_ms == 0 ? API_TIMEOUT_MS : API_TIMEOUT_MAX_MS;
    list_init(&call->parts);
    async_begin(&call->async, &call_type, call->service->env);
    if (!(reads_messages_immediately(call) || moves_positions(call)) ||
        read_memory_acquire(&call->memory, call->session, on_memory_taken, timed))
        on_memory_taken(timed);
    async_submitted(&call->async);
    return call;
}

struct api_call *api_call_start(const struct monitoring *monitoring, const struct api_operation *operation,
                                const struct session *session, json_t *arguments, uint32_t timeout_ms,
                                api_done_cb done, void *data)
{
    return start(&(struct api_call){.operation = operation,
                                    .session = session,
                                    .monitoring = monitoring,
                                    .arguments = arguments,
                                    .timeout_ms = timeout_ms,
                                    .done = done,
                                    .data = data});
}

void *api_allocate(struct api_call *call, size_t size)
{
    struct allocation *a = memory_zalloc(sizeof(*a) + size);
    a->next = call->allocations;
    call->allocations = a;
    return a->bytes;
}

json_t *api_keep(struct api_call *call, json_t *value)
{
    if (call->kept == NULL)
        call->kept = json_array();
    json_array_append_new(call->kept, value);
    return value;
}

/* ---- arguments ---- */

const char *api_string(const struct api_call *call, const char *name, const char *fallback)
{
    const json_t *value = json_object_get(call->arguments, name);
    return value != NULL ? json_string_value(value) : fallback;
}

int64_t api_integer(const struct api_call *call, const char *name, int64_t fallback)
{
    const json_t *value = json_object_get(call->arguments, name);
    return value != NULL ? json_integer_value(value) : fallback;
}

bool api_boolean(const struct api_call *call, const char *name)
{
    return json_is_true(json_object_get(call->arguments, name));
}

const char *api_vhost(const struct api_call *call)
{
    return api_string(call, "vhost", VHOST_DEFAULT);
}

/* ---- ending a call ---- */

static void deliver(struct async *header)
{
    struct api_call *call = container_of(header, struct api_call, async);
    const struct timed_call *t = container_of(call, struct timed_call, call);
    read_memory_release(&call->memory);
    call->done(call->data, t->status, t->body);
    env_task_stop(call->service->env, &call->cancel_task);
    for (struct allocation *a = call->allocations, *next; a != NULL; a = next) {
        next = a->next;
        free(a);
    }
    json_decref(call->arguments);
    json_decref(call->kept);
    free(call);
}

/* Aborts if a result disagrees with /openapi.json (decision 61). That document omits the parts that nodes
 * run on each other, and the routes that imitate other products. */
static void check_result(const struct api_call *call, json_t *result)
{
    const struct api_operation *o = call->operation;
    struct error reason;
    if (!call->is_relayed && o->id != NULL && operation_for_client(o->id, &reason) == o &&
        !operation_describes(o, result, &reason))
        assert_failed(reason.message, __FILE__, __LINE__, o->id);
}

static void complete(void *data, unsigned status, json_t *body)
{
    struct timed_call *t = data;
    if (status < 400 && env_is_simulated(t->call.service->env))
        check_result(&t->call, body);
    t->status = status;
    t->body = body;
    async_complete(&t->call.async, status >= 400 ? problem_error(body) : 0);
}

static void report_error(api_done_cb done, void *data, int error, const char *detail)
{
    json_t *problem = problem_create(problem_status(error), error, detail);
    done(data, problem_status(error), problem);
    json_decref(problem);
}

/* An operation that runs without a majority reports only a symptom, such as a missing coordinator. Returns
 * the problem with the cause and the next step added, or else `body`. The call owns a new problem. */
static json_t *explain_outage(struct api_call *call, unsigned status, json_t *body)
{
    if ((status != 503 && status != 504) || call->is_relayed || call->has_failed_at_gate ||
        call->names_status != ERR_LEADER_NOT_AVAILABLE || names_are_current(call->service))
        return body;
    const char *detail = json_string_value(json_object_get(body, "detail"));
    const char *cause = names_error_text(call->names_status);
    if (detail == NULL)
        return body;
    json_t *problem = api_keep(call, json_copy(body));
    json_object_set_new(problem, "detail", json_pack("s++", detail, "; ", cause));
    return problem;
}

/* Implements api_done_cb for the call in `data`. */
static void end(void *data, unsigned status, json_t *body)
{
    struct api_call *call = data;
    if (status < 400 && !call->is_relayed)
        body = api_show_times(call, body);

    if (status == 404 && call->names_status != 0)
        report_error(complete, call, call->names_status, names_error_text(call->names_status));
    else if (call->operation->messages != NULL && !call->is_relayed && status < 400)
        api_decode_messages(call, body, complete);
    else
        complete(call, status, explain_outage(call, status, body));
}

void api_respond(struct api_call *call, json_t *result)
{
    api_respond_with(call, operation_status(call->operation), result);
}

void api_respond_with(struct api_call *call, unsigned status, json_t *result)
{
    if (call->operation->method != NULL && operation_is_read(call->operation) &&
        conversion_is_congested(call->service->env, turn_owner_of(call->session->account),
                                conversion_cost(result)))
        report_error(end, call, ERR_OVERLOADED, CONGESTED_TEXT);
    else
        end(call, status, result);
    json_decref(result);
}

void api_fail(struct api_call *call, int error, const char *detail)
{
    if (error == ERR_NOT_PRIMARY && (detail == NULL || detail[0] == '\0') && !call->service->is_stopped)
        detail = view_write_rejection(call->service);
    report_error(end, call, error, detail);
}

void api_fail_format(struct api_call *call, int error, const char *format, ...)
{
    struct error cause;
    va_list arguments;
    va_start(arguments, format);
    (void)error_vset(&cause, error, format, arguments);
    va_end(arguments);
    api_fail_from(call, error, &cause);
}

void api_fail_from(struct api_call *call, int error, const struct error *cause)
{
    call->may_quote_secret = cause->may_quote_secret;
    api_fail(call, error, cause->message);
}

void api_fail_with(struct api_call *call, json_t *problem)
{
    end(call, (unsigned)json_integer_value(json_object_get(problem, "status")), problem);
}

void api_finish(struct api_call *call, int error, const char *detail)
{
    if (error != 0)
        api_fail(call, error, detail);
    else
        api_respond(call, NULL);
}

void api_finish_from(struct api_call *call, int error, const struct error *cause)
{
    if (error != 0)
        api_fail_from(call, error, cause);
    else
        api_respond(call, NULL);
}

bool api_check_quota(struct api_call *call, enum quota_kind kind)
{
    if (session_charge(call->session, kind, 0) == 0)
        return true;
    api_fail(call, ERR_OVERLOADED, "the client has exceeded its quota");
    return false;
}

/* ---- cancellation ---- */

static void run_cancel(struct env_task *task)
{
    struct api_call *call = container_of(task, struct api_call, cancel_task);
    void (*cancel)(struct api_call *) = call->cancel;
    call->cancel = NULL;
    if (cancel != NULL)
        cancel(call);
}

void api_on_cancel(struct api_call *call, void (*cancel)(struct api_call *call))
{
    call->cancel = cancel;
    if (call->async.is_canceled)
        env_defer(call->service->env, &call->cancel_task, run_cancel);
}

static void cancel_awaited(struct api_call *call)
{
    async_cancel(call->awaited);
}

void api_cancel_with(struct api_call *call, struct async *request)
{
    call->awaited = request;
    api_on_cancel(call, cancel_awaited);
}

bool api_is_canceled(const struct api_call *call)
{
    return call->async.is_canceled;
}

static void cancel_call(struct async *a)
{
    struct api_call *call = container_of(a, struct api_call, async);
    env_defer(call->service->env, &call->cancel_task, run_cancel);
    api_cancel_parts(call);
}

void api_cancel_parts(struct api_call *call)
{
    while (!list_empty(&call->parts)) {
        struct part *part = LIST_ITEM(list_first(&call->parts), struct part, node);
        list_remove(&part->node);
        if (part->local != NULL)
            async_cancel(&part->local->async);
        else
            relay_cancel(call->service, part->remote);
    }
}

/* ---- other nodes. A request is [operation id, arguments, timeout], and a response is [status, body]. ----
 */

/* Takes over `message`. */
static struct slice encode(json_t *message)
{
    char *text = json_dumps(message, JSON_COMPACT);
    struct slice encoded = text != NULL ? slice_copy(text, strlen(text)) : slice_none();
    free(text);
    json_decref(message);
    return encoded;
}

static json_t *decode(struct slice encoded)
{
    return encoded.size > 0 ? json_loadb((const char *)encoded.data, encoded.size, 0, NULL) : NULL;
}

/* Implements api_done_cb for the part in `data`. */
static void end_part(void *data, unsigned status, json_t *body)
{
    struct part *part = data;
    list_remove(&part->node);
    part->done(part->data, status, body);
    free(part);
}

/* A response between two nodes, in one or both of its forms. */
struct relayed_response {
    void *receiver;
    json_t *message;
    struct slice encoded;
};

static void decode_response(void *data)
{
    struct relayed_response *response = data;
    response->message = decode(response->encoded);
}

static void on_response_decoded(void *data)
{
    struct relayed_response *response = data;
    json_t *body = json_array_get(response->message, 1);
    json_int_t status = json_integer_value(json_array_get(response->message, 0));
    if (status < 200 || status > 599)
        report_error(end_part, response->receiver, ERR_UNKNOWN, NULL);
    else
        end_part(response->receiver, (unsigned)status, json_is_object(body) ? body : NULL);
    json_decref(response->message);
    slice_unref(&response->encoded);
    free(response);
}

static void on_relay_response(void *data, int error, struct slice encoded)
{
    struct part *part = data;
    if (error == ERR_CONNECTION_LOST) {
        report_error(end_part, part, ERR_OUTCOME_UNKNOWN,
                     "the connection to the node that executed the request was lost");
    } else if (error == ERR_TIMED_OUT && part->remote.channel == RELAY_API_LEADER) {
        report_error(end_part, part, ERR_OUTCOME_UNKNOWN,
                     "the leader that received the request does not respond");
    } else if (error != 0) {
        report_error(end_part, part, error, NULL);
    } else if (part->is_read &&
               conversion_is_congested(part->env, part->owner, CONVERSION_BYTE_COST * encoded.size)) {
        report_error(end_part, part, ERR_OVERLOADED, CONGESTED_TEXT);
    } else {
        const struct relayed_response response = {part,
                                                  .encoded = encoded.owner != NULL || encoded.size == 0
                                                                 ? slice_ref(encoded)
                                                                 : slice_copy(encoded.data, encoded.size)};
        list_remove(&part->node); /* Nothing is left to cancel. */
        conversion_run(part->env, part->owner, CONVERSION_BYTE_COST * encoded.size, decode_response,
                       on_response_decoded, memory_dup(&response, sizeof(response)));
    }
}

static void on_rejected(struct env_task *task)
{
    struct part *part = container_of(task, struct part, rejection);
    report_error(end_part, part, part->error, "the node that must execute the request is not available");
}

static void run_on(struct api_call *call, enum relay_channel channel, uint32_t node_id, bool is_relayed,
                   const struct api_operation *operation, json_t *arguments, api_done_cb done, void *data)
{
    struct part *part = memory_alloc(sizeof(*part));
    *part = (struct part){.env = call->service->env,
                          .is_read = operation->method != NULL && operation_is_read(operation),
                          .owner = turn_owner_of(call->session->account),
                          .done = done,
                          .data = data};
    list_init(&part->node);
    if (node_id == call->service->config->node_id) {
        part->local = start(&(struct api_call){.operation = operation,
                                               .session = call->session,
                                               .monitoring = call->monitoring,
                                               .arguments = arguments,
                                               .timeout_ms = call->timeout_ms,
                                               .is_relayed = is_relayed,
                                               .done = end_part,
                                               .data = part});
    } else {
        unsigned timeout_ms = operation->relay_timeout_ms != 0 ? operation->relay_timeout_ms
                                                               : (unsigned)call->timeout_ms + RELAY_MARGIN_MS;
        int rv = relay_send(call->session, channel, node_id,
                            encode(json_pack("[soi]", operation->id, arguments, (int)call->timeout_ms)),
                            timeout_ms, &part->remote, on_relay_response, part);
        if (rv != 0) {
            /* ERR_UNREACHABLE would tell the client that it has reached no node at all. */
            part->error = rv == ERR_UNREACHABLE ? ERR_LEADER_NOT_AVAILABLE : rv;
            env_defer(part->env, &part->rejection, on_rejected);
            return;
        }
    }
    list_push(&call->parts, &part->node);
    if (call->async.is_canceled)
        api_cancel_parts(call);
}

void api_run_on(struct api_call *call, uint32_t node_id, const struct api_operation *operation,
                json_t *arguments, api_done_cb done, void *data)
{
    run_on(call, RELAY_API, node_id, true, operation, arguments, done, data);
}

void api_run(struct api_call *call, const struct api_operation *operation, json_t *arguments,
             api_done_cb done, void *data)
{
    run_on(call, RELAY_API, call->service->config->node_id, false, operation, arguments, done, data);
}

static void forward(struct api_call *call, enum relay_channel channel, uint32_t node_id)
{
    if (call->is_relayed || node_id == 0)
        api_fail(call, ERR_LEADER_NOT_AVAILABLE, NULL);
    else
        run_on(call, channel, node_id, true, call->operation, json_incref(call->arguments), end, call);
}

void api_forward(struct api_call *call, uint32_t node_id)
{
    forward(call, RELAY_API, node_id);
}

void api_forward_to_leader(struct api_call *call, uint32_t node_id)
{
    forward(call, RELAY_API_LEADER, node_id);
}

static void encode_response(void *data)
{
    struct relayed_response *response = data;
    response->encoded = encode(json_incref(response->message));
}

static void on_response_encoded(void *data)
{
    struct relayed_response *response = data;
    relay_respond(response->receiver, 0, response->encoded);
    json_decref(response->message);
    free(response);
}

static void respond_to_node(void *data, unsigned status, json_t *body)
{
    const struct relayed_response response = {data, .message = json_pack("[iO?]", (int)status, body)};
    relay_on_cancel(data, NULL, NULL);
    const struct session *session = relay_session(data);
    conversion_run(session->service->env, turn_owner_of(session->account), conversion_cost(body),
                   encode_response, on_response_encoded, memory_dup(&response, sizeof(response)));
}

static void cancel_relayed(void *data)
{
    struct api_call *call = data;
    async_cancel(&call->async);
}

void api_serve_relayed(void *data, struct relayed_request *r, const struct session *session,
                       struct slice request)
{
    json_t *message = decode(request), *arguments = json_array_get(message, 1);
    const char *id = json_string_value(json_array_get(message, 0));
    const struct api_operation *operation = id != NULL ? operation_by_id(id) : NULL;
    struct api_call *call = NULL;
    struct error reason;
    /* The other node may run a newer version, with more operations and arguments. */
    if (operation == NULL || !operation_accepts(operation, arguments, &reason))
        relay_respond(r, ERR_UNSUPPORTED, slice_none());
    else
        call =
            start(&(struct api_call){.operation = operation,
                                     .session = session,
                                     .monitoring = data,
                                     .arguments = json_incref(arguments),
                                     .timeout_ms = (uint32_t)json_integer_value(json_array_get(message, 2)),
                                     .is_relayed = true,
                                     .done = respond_to_node,
                                     .data = r});
    if (call != NULL)
        relay_on_cancel(r, cancel_relayed, call);
    json_decref(message);
}

/* ---- lists ---- */

struct api_page api_page_start(const struct api_call *call)
{
    return (struct api_page){.items = json_array(),
                             .skip = api_integer(call, "skip", 0),
                             .limit = api_integer(call, "limit", API_PAGE_DEFAULT),
                             .search = api_string(call, "search", "")};
}

bool api_page_includes_next(struct api_page *page)
{
    int64_t index = page->total++;
    return index >= page->skip && index < page->skip + page->limit;
}

bool api_page_includes_name(struct api_page *page, const char *name)
{
    return strcasestr(name, page->search) != NULL && api_page_includes_next(page);
}

void api_respond_page(struct api_call *call, struct api_page *page)
{
    api_respond(call, json_pack("{so sI}", "items", page->items, "total", (json_int_t)page->total));
}
