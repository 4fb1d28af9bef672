/* The worker thread pool. libuv's pool is not used because it has 4 threads unless an environment variable is
 * set, and the fdatasync calls of many files must run concurrently. */
#include "node/base/assert.h"
#include "node/env/core_count.h"
#include "node/env/linux/env_uv.h"
#include "proto/util/memory.h"
#include "proto/util/thread.h"
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdlib.h>

/* Threads start on demand. Those for computations exceed the places of all job queues (work/job_queue.h), so
 * a job that has a place never waits for another. */
enum { FILE_THREADS = 16, MAX_THREADS = 32 };

/* A first-in-first-out list linked by env_work.private_. */
struct job_list {
    struct env_work *first;
    struct env_work *last;
};

struct work_pool {
    struct loop_wake wake; /* Wakes the loop when jobs have finished. */
    size_t outstanding;    /* This and the next two fields are accessed only on the loop. */
    unsigned threads;
    pthread_t ids[MAX_THREADS];

    /* Counts the waiting jobs, and at the end the threads. A condition variable would need twice the system
     * calls for each job. */
    sem_t work_or_end;

    pthread_mutex_t lock; /* Protects the following fields. */
    struct job_list waiting;
    unsigned waiting_count;
    unsigned idle; /* Number of threads that are waiting for a job or about to. */
    struct job_list finished;
};

static void job_list_push(struct job_list *list, struct env_work *job)
{
    job->private_ = NULL;
    if (list->first == NULL)
        list->first = job;
    else
        list->last->private_ = job;
    list->last = job;
}

static struct env_work *job_list_pop(struct job_list *list)
{
    struct env_work *job = list->first;
    if (job != NULL)
        list->first = job->private_;
    return job;
}

/* Waits for the next job and returns it, or NULL when the pool shuts down. */
static struct env_work *next_job(struct work_pool *pool)
{
    while (sem_wait(&pool->work_or_end) != 0)
        ASSERT(errno == EINTR);
    pthread_mutex_lock(&pool->lock);
    struct env_work *job = job_list_pop(&pool->waiting);
    if (job != NULL) {
        pool->idle--;
        pool->waiting_count--;
    }
    pthread_mutex_unlock(&pool->lock);
    return job;
}

/* Queues the job for completion on the loop. */
static void finish_job(struct work_pool *pool, struct env_work *job)
{
    pthread_mutex_lock(&pool->lock);
    /* If the list is not empty, a wake-up is already pending. */
    bool wake = pool->finished.first == NULL;
    job_list_push(&pool->finished, job);
    pool->idle++;
    pthread_mutex_unlock(&pool->lock);
    if (wake)
        loop_wake_send(&pool->wake);
}

static void *worker_main(void *arg)
{
    struct work_pool *pool = arg;
    struct env_work *job;
    while ((job = next_job(pool)) != NULL) {
        job->work(job);
        finish_job(pool, job);
    }
    return NULL;
}

/* Invokes the `done` callback, which may free the job. */
static void end_job(struct work_pool *pool, struct env_work *job)
{
    pool->outstanding--;
    job->done(job);
}

static void on_finished(struct loop_wake *wake)
{
    struct work_pool *pool = container_of(wake, struct work_pool, wake);
    pthread_mutex_lock(&pool->lock);
    struct job_list finished = pool->finished;
    pool->finished = (struct job_list){NULL, NULL};
    pthread_mutex_unlock(&pool->lock);

    struct env_work *job;
    while ((job = job_list_pop(&finished)) != NULL)
        end_job(pool, job);
}

struct work_pool *work_pool_create(uv_loop_t *loop)
{
    struct work_pool *pool = memory_zalloc(sizeof(*pool));
    loop_wake_init(&pool->wake, loop, on_finished);
    pthread_mutex_init(&pool->lock, NULL);
    sem_init(&pool->work_or_end, 0, 0);
    return pool;
}

static bool start_worker(struct work_pool *pool)
{
    if (thread_start(&pool->ids[pool->threads], worker_main, pool) != 0)
        return false;
    pthread_setname_np(pool->ids[pool->threads], "worker");
    pool->threads++;
    return true;
}

/* The cores of a host divide half of the threads for files. Each keeps the other half, so that its slow jobs
 * leave some to the urgent ones. */
static unsigned threads_max(const struct work_pool *pool)
{
    const struct env_uv *e = container_of(pool->wake.poll.loop, struct env_uv, loop);
    return pool == e->compute_pool ? MAX_THREADS
                                   : FILE_THREADS / 2 + FILE_THREADS / 2 / env_core_count(&e->base);
}

void work_pool_submit(struct work_pool *pool, struct env_work *job)
{
    pool->outstanding++;
    pthread_mutex_lock(&pool->lock);
    job_list_push(&pool->waiting, job);
    pool->waiting_count++;
    bool grow = pool->waiting_count > pool->idle && pool->threads < threads_max(pool);
    if (grow)
        pool->idle++;
    pthread_mutex_unlock(&pool->lock);
    /* Signal after unlocking, so the woken worker does not block. */
    sem_post(&pool->work_or_end);

    if (grow && !start_worker(pool)) {
        /* The pool can work with fewer threads, but it needs at least one to run the job. */
        ASSERT(pool->threads > 0);
        pthread_mutex_lock(&pool->lock);
        pool->idle--;
        pthread_mutex_unlock(&pool->lock);
    }
}

size_t work_pool_outstanding(const struct work_pool *pool)
{
    return pool->outstanding;
}

static void on_closed(struct loop_wake *wake)
{
    struct work_pool *pool = container_of(wake, struct work_pool, wake);
    pthread_mutex_destroy(&pool->lock);
    sem_destroy(&pool->work_or_end);
    free(pool);
}

void work_pool_destroy(struct work_pool *pool)
{
    ASSERT(pool->outstanding == 0);
    for (unsigned i = 0; i < pool->threads; i++)
        sem_post(&pool->work_or_end);
    for (unsigned i = 0; i < pool->threads; i++)
        pthread_join(pool->ids[i], NULL);
    loop_wake_close(&pool->wake, on_closed);
}
