/* The operations that start, describe and cancel redrives, and the edit of a dead letter. */
#include "node/api/operations/redrives.h"
#include "node/api/gather.h"
#include "node/api/operations/selection.h"
#include "node/api/values.h"
#include "node/service/metadata_view.h"
#include "node/service/queues/move_tasks/edit.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

enum { ID_DIGITS_MAX = 16, PROGRESS_TIMEOUT_MS = 2000, EDITED_JSON_MAX = 1024 * 1024 };

const struct field redrive_fields[] = {
    STRING("id", REQUIRED, "Identifies the redrive within its queue."),
    STRING("state", REQUIRED, "running, canceling, completed, canceled or failed."),
    INTEGER("started_ms", REQUIRED | CLUSTER_TIME, "The time of its start."),
    STRING("to", OPTIONAL, "The target. Without one, each message returns to the queue in which it died."),
    STRING("dead_from", OPTIONAL, "Only the dead letters of this queue are selected."),
    STRING("filter", OPTIONAL, "The selector, with the conditions on the reason and the message id."),
    INTEGER("rate", OPTIONAL, "The limit on messages per second."),
    INTEGER("total", OPTIONAL, "The number of selected messages. It is absent until they are counted."),
    INTEGER("moved", OPTIONAL, "The messages taken so far. Those that are in flight are passed over."),
    INTEGER("moving", OPTIONAL, "While it is active: the queue's messages that have not arrived yet."),
    STRING("error", OPTIONAL, "The reason of a failure."),
    NAMED("Redrive"),
};

static json_t *text_if_set(const char *text)
{
    return text[0] != '\0' ? value_of_text(text) : NULL;
}

static json_t *integer_if(bool is_known, uint64_t value)
{
    return is_known ? json_integer((json_int_t)value) : NULL;
}

json_t *redrive_describe(const struct session *session, const Flotilla__MoveTaskRecord *task,
                         const struct queue_stats *stats)
{
    static const char *const states[] = {[MOVE_TASK_RUNNING] = "running",
                                         [MOVE_TASK_CANCELING] = "canceling",
                                         [MOVE_TASK_COMPLETED] = "completed",
                                         [MOVE_TASK_CANCELED] = "canceled",
                                         [MOVE_TASK_FAILED] = "failed"};
    const struct move_task_texts texts = move_task_texts(session, task);
    json_t *result = json_pack(
        "{so ss sI so* so* so* so* so* so* so*}", "id", json_sprintf("%" PRIx64, task->id), "state",
        states[task->state <= MOVE_TASK_FAILED ? task->state : MOVE_TASK_FAILED], "started_ms",
        (json_int_t)task->started_ms, "to", text_if_set(task->target), "dead_from", text_if_set(task->source),
        "filter", text_if_set(texts.selector), "rate", integer_if(task->rate > 0, task->rate), "total",
        integer_if(!task->is_counting, task->total), "moved",
        integer_if(task->state > MOVE_TASK_CANCELING, task->moved), "error", text_if_set(texts.error));
    if (task->state <= MOVE_TASK_CANCELING && stats != NULL)
        json_object_update_new(result,
                               json_pack("{sI sI}", "moved", (json_int_t)move_task_progress(task, stats),
                                         "moving", (json_int_t)(stats->moving - stats->waiting)));
    return result;
}

/* ---- responses ---- */

static struct move_task_req *create_request(struct api_call *call, uint64_t timeout_ms)
{
    struct move_task_req *req = api_allocate(call, sizeof(*req));
    *req = (struct move_task_req){
        .data = call, .vhost = api_vhost(call), api_string(call, "queue", NULL), .timeout_ms = timeout_ms};
    return req;
}

/* Fails the call and returns NULL if `status` is an error or the queue is gone. */
static const struct queue_meta *queue_or_fail(struct move_task_req *req, int status)
{
    struct api_call *call = req->data;
    const struct queue_meta *q = status == 0 ? view_queue(call->session, req->queue_id) : NULL;
    if (q == NULL)
        api_fail_from(call, status != 0 ? status : ERR_UNKNOWN_QUEUE, req->error);
    return q;
}

static void respond_with_task(struct move_task_req *req, int status)
{
    const struct queue_meta *q = queue_or_fail(req, status);
    if (q == NULL)
        return;
    struct api_call *call = req->data;
    const Flotilla__MoveTaskRecord *task = queue_move_task(q, req->task_id);
    if (task != NULL)
        api_respond(call, redrive_describe(call->session, task, req->has_stats ? &req->stats : NULL));
    else
        api_fail(req->data, ERR_NOT_FOUND,
                 "the queue has no redrive with this id; it keeps only its last ten");
}

/* Returns the argument "id". If that is invalid, it fails the call and returns 0. */
static uint64_t id_or_fail(struct api_call *call)
{
    const char *text = api_string(call, "id", NULL);
    uint64_t id = text[strspn(text, "0123456789abcdef")] == '\0' ? strtoull(text, NULL, 16) : 0;
    if (id == 0)
        api_fail(call, ERR_INVALID_ARGUMENT,
                 "the id of a redrive has 1 to 16 of the digits 0-9 and a-f, and is not 0");
    return id;
}

/* ---- starting and canceling ---- */

static int compare_positions(const void *a, const void *b)
{
    const struct message_ref *x = a, *y = b;
    return x->partition != y->partition ? (x->partition > y->partition) - (x->partition < y->partition)
                                        : (x->offset > y->offset) - (x->offset < y->offset);
}

/* Sorting keeps the queue's order, and shows the repetitions, which must not be counted. */
static void set_messages(struct api_call *call, const json_t *list, struct move_task_spec *spec)
{
    size_t count = json_array_size(list);
    struct message_ref *messages = api_allocate(call, (count + 1) * sizeof(*messages));
    for (size_t i = 0; i < count; i++) {
        messages[i].partition = row_partition(json_array_get(list, i));
        messages[i].offset = row_integer(json_array_get(list, i), "offset");
    }
    qsort(messages, count, sizeof(*messages), compare_positions);
    for (size_t i = 0; i < count; i++)
        if (i == 0 || compare_positions(&messages[i], &messages[spec->message_count - 1]) != 0)
            messages[spec->message_count++] = messages[i];
    spec->messages = messages;
}

static void start(struct api_call *call)
{
    const json_t *list = json_object_get(call->arguments, "messages");
    struct move_task_spec spec = {.target = api_string(call, "to", NULL),
                                  .rate = (uint32_t)api_integer(call, "rate", 0),
                                  .source = api_string(call, "dead_from", NULL)};
    bool has_id = api_string(call, "id", NULL) != NULL;
    if ((has_id && (spec.id = id_or_fail(call)) == 0) || (spec.selector = selection_selector(call)) == NULL)
        return;
    set_messages(call, list, &spec);
    if (list != NULL && spec.message_count == 0)
        api_fail(call, ERR_INVALID_ARGUMENT, "messages must not be empty");
    else
        move_task_start(call->session, create_request(call, call->timeout_ms), &spec, respond_with_task);
}

/* The task may have ended by itself, or by an earlier attempt. The result shows its state. */
static void on_canceled(struct move_task_req *req, int status)
{
    respond_with_task(req, status == ERR_NOT_FOUND ? 0 : status);
}

static void cancel(struct api_call *call)
{
    uint64_t id = id_or_fail(call);
    if (id != 0)
        move_task_abort(call->session, create_request(call, call->timeout_ms), id, on_canceled);
}

/* ---- describing ---- */

static void on_described(struct move_task_req *req, int status)
{
    struct api_call *call = req->data;
    /* Without a leader, only the progress is unknown. */
    if (status == ERR_TIMED_OUT && req->queue_id != 0)
        status = 0;
    if (req->task_id != 0) {
        respond_with_task(req, status);
        return;
    }
    const struct queue_meta *q = queue_or_fail(req, status);
    if (q == NULL)
        return;
    struct api_page page = api_page_start(call);
    for (size_t i = 0; i < q->move_task_count; i++)
        if (api_page_includes_next(&page))
            json_array_append_new(page.items, redrive_describe(call->session, q->move_tasks[i],
                                                               req->has_stats ? &req->stats : NULL));
    api_respond_page(call, &page);
}

static void describe(struct api_call *call)
{
    struct move_task_req *req = create_request(call, MIN(call->timeout_ms / 2 + 1, PROGRESS_TIMEOUT_MS));
    if (api_string(call, "id", NULL) == NULL || (req->task_id = id_or_fail(call)) != 0)
        move_task_describe(call->session, req, on_described);
}

/* ---- editing ---- */

static void on_edited(struct edit_req *req, int status)
{
    if (status != 0)
        api_fail_from(req->data, status, req->error);
    else
        api_respond(req->data, json_pack("{so}", "to", value_of_text(req->target_name)));
}

static void edit(struct api_call *call)
{
    struct edit_req *req = api_allocate(call, sizeof(*req));
    *req =
        (struct edit_req){.data = call,
                          .vhost = api_vhost(call),
                          api_string(call, "queue", NULL),
                          {row_partition(call->arguments), .offset = row_integer(call->arguments, "offset")},
                          api_string(call, "to", NULL),
                          .timeout_ms = call->timeout_ms,
                          .key_json = api_string(call, "key_json", NULL),
                          .value_json = api_string(call, "value_json", NULL)};
    const char *reason = value_to_record(call, call->arguments, &req->changes);
    if ((req->key_json != NULL && req->changes.key != NULL) ||
        (req->value_json != NULL && req->changes.value != NULL))
        reason = "key_json and value_json exclude the other forms of the key and the value";
    if (reason != NULL)
        api_fail(call, ERR_INVALID_ARGUMENT, reason);
    else if (api_check_quota(call, QUOTA_PRODUCE))
        dead_letter_edit(call->session, req, on_edited);
}

static const struct field edit_body[] = {
    INTEGER_IN("partition", REQUIRED, 0, INT32_MAX, "The dead letter's partition."),
    INTEGER_IN("offset", REQUIRED, 0, INT64_MAX - 1, "Its position in the partition."),
    STRING_IN("to", OPTIONAL, 1, QUEUE_NAME_MAX, "The target. The default is the queue in which it died."),
    STRING("value", OPTIONAL, "The new body, as text. Whatever the request omits stays."),
    STRING("value_base64", OPTIONAL, "The new body, if it is binary."),
    STRING_IN("value_json", OPTIONAL, 1, EDITED_JSON_MAX,
              "The new body as JSON text, to be encoded with the schema of the old one."),
    STRING("key", OPTIONAL, "The new key, as text."),
    STRING("key_base64", OPTIONAL, "The new key, if it is binary."),
    STRING_IN("key_json", OPTIONAL, 1, EDITED_JSON_MAX, "The same for the key."),
    MAP("headers", OPTIONAL, "The headers to set. Null removes one."),
    {0},
};
static const struct field task_parameters[] = {
    QUEUE_PARAMETER,
    STRING_IN("id", REQUIRED, 1, ID_DIGITS_MAX,
              "A hexadecimal number. Choose a random one for a new redrive."),
    VHOST_PARAMETER,
    {0},
};
static const struct field start_body[] = {
    STRING_IN("to", OPTIONAL, 1, QUEUE_NAME_MAX,
              "The target. By default, each message returns to the queue in which it died. An attached queue "
              "reopens the record in its topic."),
    INTEGER_IN("rate", OPTIONAL, 1, INT32_MAX, "The most messages per second."),
    SELECTION_FIELDS,
    LISTED_FIELD,
    NAMED("Redrive"),
};

const struct api_operation redrive_operations[] = {
    {"listRedrives", "GET", "/v1/queues/{queue}/redrives", "List the last ten redrives, the newest first",
     "describe on the queue",
     .parameters = (const struct field[]){QUEUE_PARAMETER, VHOST_PARAMETER, PAGE_PARAMETERS, {0}},
     .result = (const struct field[]){PAGE_RESULT(redrive_fields), {0}}, .run = describe},
    {"startRedrive", "PUT", "/v1/queues/{queue}/redrives/{id}",
     "Start moving messages to another queue, unless the redrive exists",
     "read on the queue, and write on each target", .parameters = task_parameters, .body = start_body,
     .result = redrive_fields, .run = start},
    {"redriveMessages", "POST", "/v1/queues/{queue}/redrive",
     "Start a redrive with an id that the node chooses", "read on the queue, and write on each target",
     .parameters = queue_parameters, .body = start_body, .result = redrive_fields, .status = 202,
     .run = start},
    {"editDeadLetter", "POST", "/v1/queues/{queue}/edit",
     "Change one dead letter and redrive it, in one step", "read on the queue, and write on the target",
     .parameters = queue_parameters, .body = edit_body,
     .result = (const struct field[]){STRING("to", REQUIRED, "The queue to which the message moves."), {0}},
     .run = edit},
    {"getRedrive", "GET", "/v1/queues/{queue}/redrives/{id}", "Show a redrive's progress",
     "describe on the queue", .parameters = task_parameters, .result = redrive_fields, .run = describe},
    {"cancelRedrive", "POST", "/v1/queues/{queue}/redrives/{id}/cancel",
     "Stop a redrive, unless it has ended", "read on the queue", .parameters = task_parameters,
     .result = redrive_fields, .is_idempotent = true, .run = cancel},
    {0},
};
