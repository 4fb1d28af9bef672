/* The operations that start, describe and cancel redrives. */
#include "node/api/operations/redrives.h"
#include "node/api/operations/queues.h"
#include "node/api/values.h"
#include <inttypes.h>

const struct field redrive_fields[] = {
    STRING("id", REQUIRED, "Identifies the redrive within its queue."),
    STRING("state", REQUIRED, "running, canceling, completed, canceled or failed."),
    INTEGER("started_ms", REQUIRED, "The time of its start."),
    STRING("to", OPTIONAL, "The target. Without one, each message returns to the queue in which it died."),
    STRING("dead_from", OPTIONAL, "Only the dead letters of this queue are selected."),
    STRING("filter", OPTIONAL, "The selector, with the conditions on the reason and the message id."),
    INTEGER("rate", OPTIONAL, "The limit on messages per second."),
    INTEGER("total", OPTIONAL, "The number of selected messages. It is absent until they are counted."),
    INTEGER("moved", OPTIONAL, "The messages taken so far. Those that are in flight are passed over."),
    INTEGER("moving", OPTIONAL, "While it is active: the queue's messages that have not arrived yet."),
    STRING("error", OPTIONAL, "The reason of a failure."),
    {0},
};

static json_t *text_if_set(const char *text)
{
    return text[0] != '\0' ? value_of_text(text) : NULL;
}

static json_t *integer_if(bool is_known, uint64_t value)
{
    return is_known ? json_integer((json_int_t)value) : NULL;
}

json_t *redrive_describe(const Flotilla__MoveTaskRecord *task, const struct queue_stats *stats)
{
    static const char *const states[] = {[MOVE_TASK_RUNNING] = "running",
                                         [MOVE_TASK_CANCELING] = "canceling",
                                         [MOVE_TASK_COMPLETED] = "completed",
                                         [MOVE_TASK_CANCELED] = "canceled",
                                         [MOVE_TASK_FAILED] = "failed"};
    json_t *result = json_pack(
        "{so ss sI so* so* so* so* so* so* so*}", "id", json_sprintf("%" PRIx64, task->id), "state",
        states[task->state <= MOVE_TASK_FAILED ? task->state : MOVE_TASK_FAILED], "started_ms",
        (json_int_t)task->started_ms, "to", text_if_set(task->target), "dead_from", text_if_set(task->source),
        "filter", text_if_set(task->selector), "rate", integer_if(task->rate > 0, task->rate), "total",
        integer_if(!task->is_counting, task->total), "moved",
        integer_if(task->state > MOVE_TASK_CANCELING, task->moved), "error",
        text_if_set(task->error_message));
    if (task->state <= MOVE_TASK_CANCELING && stats != NULL)
        json_object_update_new(result,
                               json_pack("{sI sI}", "moved", (json_int_t)move_task_progress(task, stats),
                                         "moving", (json_int_t)stats->moving));
    return result;
}
