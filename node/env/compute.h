/* Background jobs that must not wait for a disk. */
#ifndef ENV_COMPUTE_H
#define ENV_COMPUTE_H

#include "node/env/env.h"

/* Works like env_work, but on separate threads, which a slow disk cannot occupy. Use it for the node's own
 * jobs that access no file in the data directory, and for the two that must never wait for a thread: the
 * WAL's frame and the disk probe. A client's job needs an owner: see costly_job.h and decode_pool.h. */
void env_compute(struct env *env, struct env_work *job, void (*work)(struct env_work *job),
                 void (*done)(struct env_work *job));

#endif
