/* The move tasks that the metadata keeps with each queue. A queue's own logs could not hold them without an
 * agreement among its partitions.
 *
 * Putting a task in the state `running` adds it. That fails with ERR_EXISTS if the queue has a task with its
 * id, and with ERR_IN_USE while another one is active. As an exception, a counted task replaces the same one
 * that is still counting. Putting any other state changes the active task with the same id, or fails with
 * ERR_NOT_FOUND. A task that has ended therefore never changes. */
#ifndef CLUSTER_METADATA_QUEUES_MOVE_TASKS_H
#define CLUSTER_METADATA_QUEUES_MOVE_TASKS_H

#include "node/cluster/metadata/queues/metadata_queues.h"

enum { MOVE_TASKS_KEPT = 10 }; /* Per queue. A different value changes the format. */

/* The values are stored in the metadata log and must not change. The first two states are active. */
enum move_task_state {
    MOVE_TASK_RUNNING = 1,
    MOVE_TASK_CANCELING = 2,
    MOVE_TASK_COMPLETED = 3,
    MOVE_TASK_CANCELED = 4,
    MOVE_TASK_FAILED = 5,
};

/* Returns the queue's active task, or NULL. */
static inline const Flotilla__MoveTaskRecord *queue_active_move_task(const struct queue_meta *q)
{
    return q->move_task_count > 0 && q->move_tasks[0]->state <= MOVE_TASK_CANCELING ? q->move_tasks[0] : NULL;
}

/* Returns the task with this id, or NULL. */
static inline const Flotilla__MoveTaskRecord *queue_move_task(const struct queue_meta *q, uint64_t id)
{
    for (size_t i = 0; i < q->move_task_count; i++)
        if (q->move_tasks[i]->id == id)
            return q->move_tasks[i];
    return NULL;
}

#endif
