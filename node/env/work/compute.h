/* Background jobs that must not wait for a disk. */
#ifndef ENV_WORK_COMPUTE_H
#define ENV_WORK_COMPUTE_H

#include "node/env/env.h"

/* Works like env_work, but on separate threads, which a slow disk cannot occupy. Use it for every job that
 * accesses no file in the data directory. */
void env_compute(struct env *env, struct env_work *job, void (*work)(struct env_work *job),
                 void (*done)(struct env_work *job));

#endif
