/* A move task redrives the messages that a queue has when the task starts. It runs in the cluster with the
 * rights of the client that started it, and survives the failure of any node
 * (docs/decisions/0096-move-tasks.md). `struct queue_meta` lists the recent tasks.
 *
 * The caller owns the request. It keeps the request, the session and the strings in place until the callback,
 * which runs exactly once, never from inside the submitting call. Every call can fail like queue_find and
 * queue_describe. */
#ifndef SERVICE_QUEUES_MOVE_TASKS_H
#define SERVICE_QUEUES_MOVE_TASKS_H

#include "node/cluster/metadata/move_tasks.h"
#include "node/service/service.h"
#include "proto/queue/stats.h"

struct move_task_req {
    void *data;
    const char *vhost, *queue;
    uint64_t timeout_ms; /* For the queue's leaders. 0 means no limit. */

    /* Results. */
    uint64_t queue_id, task_id;
    uint64_t moved; /* The progress of the active task. */
    char message[512];
};
typedef void (*move_task_cb)(struct move_task_req *req, int status);

/* Starts a task and sets `task_id`. If `target` is NULL, each message returns to the queue in which it died.
 * `rate` limits the messages per second unless it is 0. It needs the rights to read the queue and to write to
 * the target. Errors: ERR_IN_USE while the queue has an active task, ERR_INVALID_ARGUMENT if the target is
 * the queue itself. */
void move_task_start(const struct session *session, struct move_task_req *req, const char *target,
                     uint32_t rate, move_task_cb cb);
/* Makes the task stop after its current step, and sets `moved`. It needs the right to read the queue. Fails
 * with ERR_NOT_FOUND unless the task is active. */
void move_task_cancel(const struct session *session, struct move_task_req *req, uint64_t task_id,
                      move_task_cb cb);
/* Sets `queue_id`, and `moved` if a task is active. It needs the right to describe the queue. */
void move_task_describe(const struct session *session, struct move_task_req *req, move_task_cb cb);

/* Returns the number of messages that an active task has taken from a queue with these counts. */
uint64_t move_task_progress(const Flotilla__MoveTaskRecord *task, const struct queue_stats *stats);

#endif
