/* The per-partition wait queues and their retry timer; see wait_queue.h. */
#include "node/base/assert.h"
#include "node/base/hash.h"
#include "node/service/wait_queue.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"
#include <stdlib.h>

enum { QUEUES_PER_POLL_STEP = 64, POLL_MAX_MS = 50 };

struct wait_queue {
    uint64_t raft_group_id;
    struct list waiters;
    struct list changed_node;
    UT_hash_handle hh;
};

void wait_queues_init(struct wait_queues *q, struct env *env)
{
    *q = (struct wait_queues){.env = env};
    list_init(&q->changed);
}

static struct wait_queue *find_queue(const struct wait_queues *q, uint64_t raft_group_id)
{
    struct wait_queue *queue;
    HASH_FIND(hh, q->by_group, &raft_group_id, sizeof(raft_group_id), queue);
    return queue;
}

static struct wait_queue *create_queue(struct wait_queues *q, uint64_t raft_group_id)
{
    struct wait_queue *queue = memory_zalloc(sizeof(*queue));
    queue->raft_group_id = raft_group_id;
    list_init(&queue->waiters);
    list_init(&queue->changed_node);
    HASH_ADD(hh, q->by_group, raft_group_id, sizeof(queue->raft_group_id), queue);
    return queue;
}

static void delete_empty_queues(struct wait_queues *q)
{
    struct wait_queue *queue, *next;
    HASH_ITER (hh, q->by_group, queue, next) {
        if (!list_empty(&queue->waiters))
            continue;
        list_remove(&queue->changed_node);
        HASH_DEL(q->by_group, queue);
        free(queue);
    }
}

void wait_queues_close(struct wait_queues *q)
{
    delete_empty_queues(q);
    ASSERT(q->by_group == NULL);
    env_timer_stop(q->env, &q->poll);
    env_task_stop(q->env, &q->retry);
}

/* ---- waiters ---- */

void waiter_init(struct wait_queues *q, struct waiter *w, bool ordered, void (*retry)(struct waiter *w))
{
    list_init(&w->node);
    w->sequence = q->next_sequence++;
    w->arrived_ns = env_clock_ns(q->env);
    w->ordered = ordered;
    w->retry = retry;
}

bool waiter_is_queued(const struct waiter *w)
{
    return !list_empty(&w->node);
}

bool waiter_is_within(const struct wait_queues *q, const struct waiter *w, uint64_t limit_ms)
{
    return env_clock_ns(q->env) - w->arrived_ns < limit_ms * NS_PER_MS;
}

static bool must_follow(const struct wait_queue *queue, const struct waiter *w)
{
    return w->ordered && !list_empty(&queue->waiters) &&
           LIST_ITEM(list_first(&queue->waiters), struct waiter, node)->sequence < w->sequence;
}

bool wait_queue_must_follow(const struct wait_queues *q, const struct waiter *w, uint64_t raft_group_id)
{
    const struct wait_queue *queue = find_queue(q, raft_group_id);
    return queue != NULL && must_follow(queue, w);
}

/* ---- retries ---- */

/* Retries the waiters in order. A waiter that must keep waiting is back in the queue before the next one is
 * examined. */
static void retry_queue(struct wait_queue *queue)
{
    struct list waiters;
    list_move(&queue->waiters, &waiters);
    while (!list_empty(&waiters)) {
        struct waiter *w = LIST_ITEM(list_first(&waiters), struct waiter, node);
        list_remove(&w->node);
        if (must_follow(queue, w))
            list_push(&queue->waiters, &w->node);
        else
            w->retry(w);
    }
}

/* Returns a poll interval that grows with the number of queues. After a node fails, thousands of partitions
 * may have waiters, and polling must leave CPU time for their elections. */
static uint64_t poll_interval_ns(const struct wait_queues *q)
{
    uint64_t ms = WAIT_QUEUE_POLL_MS * (1 + (uint64_t)HASH_COUNT(q->by_group) / QUEUES_PER_POLL_STEP);
    return (ms < POLL_MAX_MS ? ms : POLL_MAX_MS) * NS_PER_MS;
}

/* A retry may add or remove waiters of any queue, so queues are deleted only after all retries. */
void wait_queues_retry_all(struct wait_queues *q)
{
    for (struct wait_queue *queue = q->by_group; queue != NULL; queue = queue->hh.next)
        retry_queue(queue);
    delete_empty_queues(q);
}

static void on_poll(struct env_timer *timer)
{
    struct wait_queues *q = container_of(timer, struct wait_queues, poll);
    wait_queues_retry_all(q);
    if (q->by_group != NULL)
        env_timer_start(q->env, timer, poll_interval_ns(q), on_poll);
}

static void on_retry(struct env_task *task)
{
    struct wait_queues *q = container_of(task, struct wait_queues, retry);
    while (!list_empty(&q->changed)) {
        struct wait_queue *queue = LIST_ITEM(list_first(&q->changed), struct wait_queue, changed_node);
        list_remove(&queue->changed_node);
        retry_queue(queue);
    }
}

void wait_queue_wake(struct wait_queues *q, uint64_t raft_group_id)
{
    struct wait_queue *queue = find_queue(q, raft_group_id);
    if (queue == NULL || !list_empty(&queue->changed_node))
        return;
    list_push(&q->changed, &queue->changed_node);
    env_defer(q->env, &q->retry, on_retry);
}

/* Inserts the waiter in arrival order. Appending is not enough, because a rejected batch may return after
 * later batches were queued. */
void wait_queue_add(struct wait_queues *q, struct waiter *w, uint64_t raft_group_id)
{
    struct wait_queue *queue = find_queue(q, raft_group_id);
    if (queue == NULL)
        queue = create_queue(q, raft_group_id);
    q->waits++;
    struct list *before = list_last(&queue->waiters);
    while (before != &queue->waiters && LIST_ITEM(before, struct waiter, node)->sequence > w->sequence)
        before = before->prev;
    list_push_front(before, &w->node);
    if (!env_timer_running(&q->poll))
        env_timer_start(q->env, &q->poll, WAIT_QUEUE_POLL_MS * NS_PER_MS, on_poll);
}

void wait_queue_remove(struct waiter *w)
{
    list_remove(&w->node);
}
