/* Decides where a produced batch is validated (validation.h), and keeps the batches of a partition in order.
 *
 * A batch that is cheap to validate is handled on the event loop, inside partition_produce. An expensive
 * batch goes to a worker thread, and later batches of the same partition wait behind it. Each partition uses
 * at most one worker at a time, and the node uses a fixed number. decode_pool.h limits their memory.
 * Partitions get workers in round-robin order, but the record checks of one topic never get all of them.
 *
 * This header is private to the partition module. Call its functions only on the event loop. */
#ifndef PARTITION_PRODUCE_QUEUE_H
#define PARTITION_PRODUCE_QUEUE_H

#include "node/partition/partition.h"

enum produce_queue_state {
    PRODUCE_QUEUE_IDLE,    /* The queue is empty. */
    PRODUCE_QUEUE_WAITING, /* The first batch is waiting for a worker. */
    PRODUCE_QUEUE_WORKING, /* A worker is validating the first batch, or it waits for its check or the gate.
                            */
};

/* A partition's queue of batches that await validation. It holds a reference to the partition unless it is
 * idle. */
struct produce_queue {
    enum produce_queue_state state;
    struct list requests; /* The queued produce_reqs, in arrival order. */
    size_t bytes;
    /* True if the queue exceeded its limit while it was working. When that work ends, all remaining
     * batches are rejected. */
    bool overflowed;
    struct validation *gated; /* That of the first batch while it waits for the gate (gate.h), or NULL. */
    struct list node;         /* Link in produce_workers.waiting or produce_workers.running. */
};

/* The node-wide state of the validation workers. */
struct produce_workers {
    struct list waiting; /* The produce_queues that are waiting for a worker. */
    struct list running; /* Those that have one. */
    unsigned busy;
    size_t queued_bytes;   /* Total size of the batches in all queues. */
    uint64_t iteration_ns; /* Start time of the loop iteration that `inline_bytes` refers to. */
    size_t inline_bytes;   /* Bytes decompressed on the event loop during that iteration. */
};

void produce_workers_init(struct produce_workers *w);
void produce_queue_init(struct produce_queue *q);
/* Passes the request to produce_submit or produce_reject, immediately or later, and after all earlier
 * requests of the partition. Takes its own reference to `batch` if it needs one. */
void produce_queue_add(struct partition *p, struct produce_req *req, const struct slice *batch);

#endif
