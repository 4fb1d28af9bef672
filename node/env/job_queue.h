/* Divides a number of places for worker jobs among their owners (decision 27). costly_job.h and
 * decode_pool.h are its two interfaces.
 *
 * Waiting owners take turns (turn_queue.h). A running job cannot be interrupted, so the last places are
 * reserved for owners that have none. One owner's jobs thus never keep another from starting. */
#ifndef ENV_JOB_QUEUE_H
#define ENV_JOB_QUEUE_H

#include "node/env/env.h"
#include "node/env/turn_queue.h"

struct queued_job {
    struct env_work base;
    struct turn turn;
    struct list node;    /* Link in `running`. */
    bool avoids_reserve; /* Set by the caller if a reserved place does not suffice. */
    bool is_in_reserve;  /* Read-only. */
};

struct job_places {
    unsigned common, reserved;
};

struct job_queue {
    struct turn_queue waiting; /* The caller pushes and removes the jobs' turns. */
    struct list running;
    struct job_places used; /* Read-only. */
};

void job_queue_init(struct job_queue *q);
void job_queue_close(struct job_queue *q);
/* Gives one of `places` to the next waiting job and returns it, or returns NULL if none may start. */
struct queued_job *job_queue_take(struct job_queue *q, struct job_places places);
void job_queue_release(struct job_queue *q, struct queued_job *job);
/* Gives a job the place back that it has just released. */
void job_queue_occupy(struct job_queue *q, struct queued_job *job);
/* Removes the job and returns true if it is waiting. */
bool job_queue_try_stop(struct job_queue *q, struct queued_job *job);

#endif
