/* Worker jobs of which clients can cause any number, and whose cost (pace.h) is known beforehand. Only a few
 * run concurrently. The owners share them (job_queue.h). An owner's cheap jobs overtake its costly ones,
 * and jobs that take long never occupy all places. */
#ifndef ENV_COSTLY_JOB_H
#define ENV_COSTLY_JOB_H

#include "node/env/job_queue.h"

/* All fields are private. */
struct costly_job {
    struct queued_job queued;
    struct env *env;
    bool is_long;
    void (*work)(struct costly_job *job);
    void (*done)(struct costly_job *job);
};

/* Works like env_compute. */
void costly_job_start(struct env *env, struct costly_job *job, uint32_t owner, uint64_t cost,
                      void (*work)(struct costly_job *job), void (*done)(struct costly_job *job));
/* Returns true if the job was waiting. Its callbacks then never run. It may be zeroed. */
bool costly_job_try_stop(struct costly_job *job);

/* Returns the total cost of the owner's jobs that have not begun. */
uint64_t costly_jobs_backlog(const struct env *env, uint32_t owner);

#endif
