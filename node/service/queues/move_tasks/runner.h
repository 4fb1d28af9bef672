/* Runs the active move tasks of the queues whose first partition this node leads.
 *
 * A task is a series of redrive scans up to fixed offsets. A scan moves a message exactly once and passes
 * over those that are gone, so a successor starts from the beginning, and it is harmless if two nodes run a
 * task during an election.
 *
 * Only the service and its owner call these functions, on the event loop. */
#ifndef SERVICE_QUEUES_MOVE_TASKS_RUNNER_H
#define SERVICE_QUEUES_MOVE_TASKS_RUNNER_H

#include "node/service/queues/move_tasks/move_tasks.h"

/* The queue router must exist during both calls. */
struct move_task_runner *move_task_runner_create(struct service *s);
void move_task_runner_destroy(struct move_task_runner *runner);
/* Reports that a queue's definition or a leader may have changed. */
void move_task_runner_review(struct move_task_runner *runner);

#endif
