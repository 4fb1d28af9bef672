/* The actions for move tasks. A task's handle is its id in hex, followed by the name of its queue. */
#include "node/service/queues/move_tasks/move_tasks.h"
#include "node/frontend/sqs/queues/attributes.h"
#include "node/frontend/sqs/queues/queues.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

enum { RATE_MAX = 500, ID_DIGITS = 16 };

static struct move_task_req *request_for(struct sqs_call *call, const char *queue)
{
    struct move_task_req *req = call->state;
    *req = (struct move_task_req){
        .data = call, .vhost = VHOST_DEFAULT, queue, .timeout_ms = SQS_LEADER_TIMEOUT_MS};
    return req;
}

static void fail(struct sqs_call *call, int status, const char *message)
{
    struct sqs_error error;
    if (status == ERR_IN_USE)
        status = ERR_INVALID_ARGUMENT;
    sqs_error_from_status(&error, status == ERR_UNKNOWN_QUEUE ? ERR_NOT_FOUND : status, message);
    sqs_fail(call, &error);
}

static json_t *handle_of(uint64_t task_id, const char *queue)
{
    return json_sprintf("%0*" PRIx64 "%s", ID_DIGITS, task_id, queue);
}

/* Sets `name` to NULL for an optional parameter that is absent or empty. */
static bool read_arn(const struct sqs_call *call, const char *parameter, bool is_optional, const char **name,
                     struct sqs_error *error)
{
    const char *arn = json_string_value(json_object_get(call->input, parameter));
    *name = NULL;
    if (is_optional && (arn == NULL || arn[0] == '\0'))
        return true;
    *name = sqs_arn_queue_name(arn);
    return *name != NULL ||
           sqs_error_set(error, "InvalidParameterValue", "%s must be the ARN of a queue.", parameter);
}

static bool check_range(const struct sqs_call *call, const char *parameter, int max, struct sqs_error *error)
{
    json_t *value = json_object_get(call->input, parameter);
    return value == NULL || (json_integer_value(value) >= 1 && json_integer_value(value) <= max) ||
           sqs_error_set(error, "InvalidParameterValue", "%s must be an integer from 1 to %d.", parameter,
                         max);
}

/* ---- starting and canceling ---- */

static void on_started(struct move_task_req *req, int status)
{
    if (status == 0)
        sqs_respond(req->data, json_pack("{s:o}", "TaskHandle", handle_of(req->task_id, req->queue)));
    else
        fail(req->data, status, req->error->message);
}

static void start_task(struct sqs_call *call)
{
    const char *source, *target;
    struct sqs_error error;
    json_int_t rate = json_integer_value(json_object_get(call->input, "MaxNumberOfMessagesPerSecond"));
    if (!read_arn(call, "SourceArn", false, &source, &error) ||
        !read_arn(call, "DestinationArn", true, &target, &error) ||
        !check_range(call, "MaxNumberOfMessagesPerSecond", RATE_MAX, &error))
        sqs_fail(call, &error);
    else if (target != NULL && sqs_name_is_fifo(source) != sqs_name_is_fifo(target))
        fail(call, ERR_INVALID_ARGUMENT, "The source and the destination must be the same type of queue.");
    else
        move_task_start(call->session, request_for(call, source),
                        &(struct move_task_spec){.target = target, .rate = (uint32_t)rate}, on_started);
}

static void on_canceled(struct move_task_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct queue_meta *q = status == 0 ? view_queue(call->session, req->queue_id) : NULL;
    const Flotilla__MoveTaskRecord *task = q != NULL ? queue_move_task(q, req->task_id) : NULL;
    if (task != NULL)
        sqs_respond(call, json_pack("{s:I}", "ApproximateNumberOfMessagesMoved",
                                    (json_int_t)move_task_progress(task, &req->stats)));
    else
        fail(call, status != 0 ? status : ERR_UNKNOWN_QUEUE, req->error->message);
}

static void cancel_task(struct sqs_call *call)
{
    const char *handle = json_string_value(json_object_get(call->input, "TaskHandle"));
    char id[ID_DIGITS + 1] = "";
    if (strspn(handle, "0123456789abcdef") < ID_DIGITS) {
        fail(call, ERR_INVALID_ARGUMENT, "Value for parameter TaskHandle is invalid.");
        return;
    }
    memcpy(id, handle, ID_DIGITS);
    move_task_abort(call->session, request_for(call, handle + ID_DIGITS), strtoull(id, NULL, 16),
                    on_canceled);
}

/* ---- listing ---- */

static const char *failure_reason(const struct sqs_call *call, const Flotilla__MoveTaskRecord *task)
{
    if (task->error == ERR_UNKNOWN_QUEUE)
        return "AWS.SimpleQueueService.NonExistentQueue";
    return task->error == ERR_NO_ROUTE ? "CouldNotDetermineMessageSource"
                                       : move_task_texts(call->session, task).error;
}

static json_t *describe(const struct sqs_call *call, const char *queue, const Flotilla__MoveTaskRecord *task,
                        uint64_t moved)
{
    static const char *const states[] = {[MOVE_TASK_RUNNING] = "RUNNING",
                                         [MOVE_TASK_CANCELING] = "CANCELLING",
                                         [MOVE_TASK_COMPLETED] = "COMPLETED",
                                         [MOVE_TASK_CANCELED] = "CANCELLED",
                                         [MOVE_TASK_FAILED] = "FAILED"};
    json_t *entry = json_object();
    json_object_set_new(
        entry, "Status",
        json_string(states[task->state <= MOVE_TASK_FAILED ? task->state : MOVE_TASK_FAILED]));
    json_object_set_new(entry, "SourceArn", sqs_queue_arn(call, queue));
    json_object_set_new(entry, "ApproximateNumberOfMessagesMoved", json_integer((json_int_t)moved));
    json_object_set_new(entry, "ApproximateNumberOfMessagesToMove", json_integer((json_int_t)task->total));
    json_object_set_new(entry, "StartedTimestamp", json_integer(task->started_ms));
    if (task->state == MOVE_TASK_RUNNING)
        json_object_set_new(entry, "TaskHandle", handle_of(task->id, queue));
    if (task->state == MOVE_TASK_FAILED)
        json_object_set_new(entry, "FailureReason", json_string(failure_reason(call, task)));
    if (task->target[0] != '\0')
        json_object_set_new(entry, "DestinationArn", sqs_queue_arn(call, task->target));
    if (task->rate > 0)
        json_object_set_new(entry, "MaxNumberOfMessagesPerSecond", json_integer(task->rate));
    return entry;
}

static void on_described(struct move_task_req *req, int status)
{
    struct sqs_call *call = req->data;
    const struct queue_meta *q = status == 0 ? view_queue(call->session, req->queue_id) : NULL;
    if (q == NULL) {
        fail(call, status != 0 ? status : ERR_UNKNOWN_QUEUE, req->error->message);
        return;
    }
    json_t *max_results = json_object_get(call->input, "MaxResults"), *results = json_array();
    size_t limit = max_results != NULL ? (size_t)json_integer_value(max_results) : 1;
    for (size_t i = 0; i < q->move_task_count && i < limit; i++) {
        const Flotilla__MoveTaskRecord *task = q->move_tasks[i];
        json_array_append_new(results, describe(call, q->name, task, move_task_progress(task, &req->stats)));
    }
    sqs_respond(call, json_pack("{s:o}", "Results", results));
}

static void list_tasks(struct sqs_call *call)
{
    const char *source;
    struct sqs_error error;
    if (read_arn(call, "SourceArn", false, &source, &error) &&
        check_range(call, "MaxResults", MOVE_TASKS_KEPT, &error))
        move_task_describe(call->session, request_for(call, source), on_described);
    else
        sqs_fail(call, &error);
}

static const struct sqs_parameter start_parameters[] = {{"SourceArn", JSON_STRING, true},
                                                        {"DestinationArn", JSON_STRING, false},
                                                        {"MaxNumberOfMessagesPerSecond", JSON_INTEGER, false},
                                                        {0}};
static const struct sqs_parameter cancel_parameters[] = {{"TaskHandle", JSON_STRING, true}, {0}};
static const struct sqs_parameter list_parameters[] = {
    {"SourceArn", JSON_STRING, true}, {"MaxResults", JSON_INTEGER, false}, {0}};

const struct sqs_action sqs_start_message_move_task = {"StartMessageMoveTask", start_parameters, 0,
                                                       sizeof(struct move_task_req), .run = start_task};
const struct sqs_action sqs_cancel_message_move_task = {"CancelMessageMoveTask", cancel_parameters, 0,
                                                        sizeof(struct move_task_req), .run = cancel_task};
const struct sqs_action sqs_list_message_move_tasks = {"ListMessageMoveTasks", list_parameters, 0,
                                                       sizeof(struct move_task_req), .run = list_tasks};
