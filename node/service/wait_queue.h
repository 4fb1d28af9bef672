/* Queues of calls that wait until a partition has a leader or has capacity again.
 *
 * There is one queue per partition, in a hash table by Raft group id. A queue is sorted by the arrival of its
 * calls at the node. Waiters are retried in that order when the partition's leader changes, and also
 * periodically, because no event reports free capacity, an abandoned leadership transfer or a time limit.
 *
 * Invariant: an ordered waiter is not retried while an earlier waiter of its partition is still queued.
 *
 * This module only queues. partition_router.h and leader_wait.h decide which calls wait, and for how
 * long. */
#ifndef SERVICE_WAIT_QUEUE_H
#define SERVICE_WAIT_QUEUE_H

#include "node/env/env.h"

enum {
    WAIT_QUEUE_POLL_MS = 5, /* Shortest retry interval. It grows with the number of queues. */
};

struct wait_queue;

struct wait_queues {
    uint64_t waits; /* Number of wait_queue_add calls, for metrics. Read-only. */

    /* The remaining fields are private. */
    struct env *env;
    struct wait_queue *by_group;
    struct list changed; /* Queues whose leader has changed since their last retry. */
    struct env_timer poll;
    struct env_task retry;
    uint64_t next_sequence;
};

/* Embedded in a call that may have to wait. All fields are private. */
struct waiter {
    struct list node;
    uint64_t sequence; /* Position in the order of arrival at the node. */
    uint64_t arrived_ns;
    bool ordered;
    void (*retry)(struct waiter *w);
};

void wait_queues_init(struct wait_queues *q, struct env *env);
/* Frees the queues. No waiter may be queued. */
void wait_queues_close(struct wait_queues *q);

/* Records the arrival of a call. The waiter is removed from its queue before `retry` is called; `retry` may
 * add it again, and may remove any other waiter. */
void waiter_init(struct wait_queues *q, struct waiter *w, bool ordered, void (*retry)(struct waiter *w));
bool waiter_is_queued(const struct waiter *w);
/* Returns true if the call arrived less than `limit_ms` ago. */
bool waiter_is_within(const struct wait_queues *q, const struct waiter *w, uint64_t limit_ms);

/* Returns true if the waiter is ordered and an earlier waiter of the partition is queued. */
bool wait_queue_must_follow(const struct wait_queues *q, const struct waiter *w, uint64_t raft_group_id);
void wait_queue_add(struct wait_queues *q, struct waiter *w, uint64_t raft_group_id);
/* Removes the waiter from its queue. Has no effect if it is not queued. */
void wait_queue_remove(struct waiter *w);
/* Retries the partition's waiters at the end of this loop iteration. */
void wait_queue_wake(struct wait_queues *q, uint64_t raft_group_id);
/* Retries all waiters immediately. Must not be called from a retry. */
void wait_queues_retry_all(struct wait_queues *q);

#endif
