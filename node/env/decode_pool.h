/* Limits the memory of worker jobs that expand data from clients, by decompressing or parsing it
 * (decision 25).
 *
 * The size of the expansion is known only afterwards. A job therefore first runs with a small limit, beside a
 * few others. If it reaches that limit, it waits for its turn among the large jobs and runs again without
 * one. Small and large jobs wait separately, so large ones do not delay ordinary ones. A job keeps its
 * place until its `done` has returned, which covers the memory of its result. Each `env` has one pool.
 *
 * A job can take seconds, so the owners share the places (job_queue.h). The reserved place for large jobs has
 * a quarter of their memory. Only a job that exceeds this too waits for that of another owner. */
#ifndef ENV_DECODE_POOL_H
#define ENV_DECODE_POOL_H

#include "node/env/job_queue.h"

enum {
    DECODE_SMALL_JOBS = 8,
    DECODE_LARGE_BYTES = 128 * 1024 * 1024, /* The default of decode_pool_large_bytes. */
};

enum decode_size { DECODE_SMALL, DECODE_LARGE, DECODE_SIZES };

struct decode_job {
    size_t max_bytes; /* Read-only: what `work` may expand its data to, or SIZE_MAX. */
    bool needs_more;  /* Set by `work` to run again. It must then leave nothing large allocated. */

    struct queued_job queued; /* The remaining fields are private. */
    struct env *env;
    uint32_t owner;
    enum decode_size size;
    bool reads_files;
    void (*work)(struct decode_job *job);
    void (*done)(struct decode_job *job);
};

/* All fields are private. */
struct decode_pool {
    uint64_t share_bytes;
    size_t large_bytes;
    unsigned large_places;
    struct job_queue queues[DECODE_SIZES];
    bool is_completing; /* A job's `done` is running, and its memory is still in use. */
    uint64_t large_jobs;
};

/* Works like env_compute, except that `work` runs again after it has set `needs_more`. */
void decode_job_start(struct env *env, struct decode_job *job, uint32_t owner,
                      void (*work)(struct decode_job *job), void (*done)(struct decode_job *job));
/* Does the same, like env_work, for a job that reads files and frees what it expands before `work` returns.
 * Its first run takes no place, so that a slow disk cannot delay the small jobs. */
void decode_job_start_reading(struct env *env, struct decode_job *job, uint32_t owner,
                              void (*work)(struct decode_job *job), void (*done)(struct decode_job *job));

/* Returns true if the job was waiting. Its callbacks then do not run again. It may be zeroed. */
bool decode_job_try_stop(struct decode_job *job);

/* Starts further work from the job's `done`. A large job keeps its turn, which thus covers the results that
 * it still holds. */
void decode_job_continue(struct decode_job *job, void (*work)(struct decode_job *job),
                         void (*done)(struct decode_job *job));

/* Returns the lower of the job's limit and `max_bytes`. [worker] */
size_t decode_job_limit(const struct decode_job *job, size_t max_bytes);
/* Takes the status of an expansion within decode_job_limit. Sets `needs_more` and returns true if it failed
 * because of the job's limit. [worker] */
bool decode_job_exceeded(struct decode_job *job, int status);

void decode_pool_init(struct decode_pool *pool);
void decode_pool_close(struct decode_pool *pool);
/* Sets the memory that the small jobs share. */
void decode_pool_set_share(struct env *env, uint64_t share_bytes);
/* Sets the number of concurrent large jobs, and the memory of each. */
void decode_pool_set_large(struct env *env, unsigned places, size_t bytes);
/* Returns the memory of a large job. A job rejects a client's new data if that needs more. The pool does not
 * enforce it, because data that a node with more memory has stored must stay readable. [any thread] */
size_t decode_pool_large_bytes(const struct env *env);
/* Returns the memory that the running jobs count as. */
uint64_t decode_pool_reserved_bytes(const struct env *env);
/* Returns the number of jobs that have exceeded the small limit. */
const uint64_t *decode_pool_large_jobs(const struct env *env);

#endif
