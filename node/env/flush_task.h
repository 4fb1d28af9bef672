/* Deferred tasks that hand the output of a loop iteration to the operating system. */
#ifndef ENV_FLUSH_TASK_H
#define ENV_FLUSH_TASK_H

#include "node/env/env.h"

/* Works like env_defer, but runs the task after the ordinary deferred tasks and after those that they defer,
 * so that one write or sync covers the output of all of them. A long chain of tasks delays it by at most
 * four of its steps. env_task_stop cancels it. */
void env_defer_flush(struct env *env, struct env_task *task, void (*cb)(struct env_task *task));

#endif
