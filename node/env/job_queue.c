/* Implements job_queue.h. */
#include "node/env/job_queue.h"
#include "proto/util/memory.h"

struct vacancy {
    const struct job_queue *queue;
    unsigned owner_max; /* The most places that the new job's owner may have with it. */
    bool is_reserved;
};

void job_queue_init(struct job_queue *q)
{
    *q = (struct job_queue){0};
    list_init(&q->running);
}

void job_queue_close(struct job_queue *q)
{
    turn_queue_close(&q->waiting);
}

static bool may_take(const struct turn *turn, const void *data)
{
    const struct vacancy *v = data;
    unsigned own = 0;
    LIST_FOR_EACH (node, &v->queue->running)
        own += LIST_ITEM(node, struct queued_job, node)->turn.owner == turn->owner;
    return own < v->owner_max &&
           !(v->is_reserved && container_of(turn, struct queued_job, turn)->avoids_reserve);
}

struct queued_job *job_queue_take(struct job_queue *q, struct job_places places)
{
    const bool is_reserved = q->used.common >= places.common;
    if (is_reserved && q->used.reserved >= places.reserved)
        return NULL;
    const struct vacancy v = {q, is_reserved ? 1 : places.common, is_reserved};
    struct turn *turn = turn_queue_pop_if(&q->waiting, may_take, &v);
    if (turn == NULL)
        return NULL;
    struct queued_job *job = container_of(turn, struct queued_job, turn);
    job->is_in_reserve = is_reserved;
    job_queue_occupy(q, job);
    return job;
}

void job_queue_occupy(struct job_queue *q, struct queued_job *job)
{
    list_push(&q->running, &job->node);
    q->used.reserved += job->is_in_reserve;
    q->used.common += !job->is_in_reserve;
}

void job_queue_release(struct job_queue *q, struct queued_job *job)
{
    list_remove(&job->node);
    turn_queue_yield(&q->waiting, job->turn.owner);
    q->used.reserved -= job->is_in_reserve;
    q->used.common -= !job->is_in_reserve;
}

bool job_queue_try_stop(struct job_queue *q, struct queued_job *job)
{
    const bool is_waiting = job->turn.slot.position != 0;
    turn_queue_remove(&q->waiting, &job->turn);
    return is_waiting;
}
