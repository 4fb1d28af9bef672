/* A move task redrives a selection of the messages that a queue has at its start. It runs in the cluster with
 * the rights of the client that started it, and survives the failure of any node. `struct queue_meta` lists
 * the recent tasks.
 *
 * The caller owns the request. It keeps the request, the session and the strings in place until the callback,
 * which runs exactly once, never from inside the submitting call. Every call can fail like queue_find and
 * queue_describe. */
#ifndef SERVICE_QUEUES_MOVE_TASKS_MOVE_TASKS_H
#define SERVICE_QUEUES_MOVE_TASKS_MOVE_TASKS_H

#include "node/cluster/metadata/queues/move_tasks.h"
#include "node/env/async.h"
#include "node/service/service.h"
#include "proto/queue/message.h"
#include "proto/queue/stats.h"

struct move_task_req {
    /* `timeout_ms` limits each wait for a leader. A canceled request runs to its end. */
    ASYNC_HEADER;

    const char *vhost, *queue;

    /* Results. */
    uint64_t queue_id, task_id;
    bool has_stats; /* False if no task is active, or after an error. */
    struct queue_stats stats;

    /* Private. */
    void (*cb)(struct move_task_req *req, int status);
};
typedef void (*move_task_cb)(struct move_task_req *req, int status);

struct move_task_spec {
    uint64_t id;        /* Chosen by the client, so that it can repeat the call. 0 selects a random one. */
    const char *target; /* If NULL, each message returns to the queue in which it died. */
    uint32_t rate;      /* The limit on messages per second, or 0. */
    /* The conditions. Each may be NULL. */
    const char *selector;
    const char *source;                 /* The queue in which a message died. */
    const struct message_ref *messages; /* Only their partitions and offsets count. */
    size_t message_count;
};

/* Starts a task and sets `task_id`. It succeeds without an effect if the queue has an equal task with the id.
 * It needs the rights to read the queue and to write to the target, and waits up to two seconds for the end
 * of a task that has just started. `spec` is copied, but not what it points to. Errors: ERR_IN_USE while the
 * queue has an active task, ERR_DEFINITION_DIFFERS if another task has the id, ERR_INVALID_SELECTOR, and
 * ERR_INVALID_ARGUMENT if the queue is exclusive or is the target. */
void move_task_start(const struct session *session, struct move_task_req *req,
                     const struct move_task_spec *spec, move_task_cb cb);
/* Makes the task stop after its current step, and sets `stats`. It needs the right to read the queue. Fails
 * with ERR_NOT_FOUND unless the task is active. */
void move_task_abort(const struct session *session, struct move_task_req *req, uint64_t task_id,
                     move_task_cb cb);
/* Sets `queue_id`, and `stats` if a task is active. It needs the right to describe the queue. */
void move_task_describe(const struct session *session, struct move_task_req *req, move_task_cb cb);

/* The texts of a task that may quote a message. Each is empty if the task has none. */
struct move_task_texts {
    const char *selector, *error;
};
/* Returns them as the session may see them. They live as long as the task. */
struct move_task_texts move_task_texts(const struct session *session, const Flotilla__MoveTaskRecord *task);

/* Returns the number of messages that a task has taken from a queue with these counts. They are unused, and
 * may be NULL, if the task has ended. */
uint64_t move_task_progress(const Flotilla__MoveTaskRecord *task, const struct queue_stats *stats);

#endif
