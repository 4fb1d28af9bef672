/* Decides where a produced batch is validated (validation.h), and keeps the batches of a partition in order.
 *
 * A cheap batch is validated on the loop, inside partition_produce. An expensive one goes to a worker thread,
 * and later batches of its partition wait behind it. A partition uses one worker at a time and the node a
 * fixed number, which limits the memory for decompression. Partitions get workers in round-robin order.
 *
 * Loop only. Internal to this module. */
#ifndef PARTITION_PRODUCE_QUEUE_H
#define PARTITION_PRODUCE_QUEUE_H

#include "node/partition/partition.h"

enum produce_queue_state {
    PRODUCE_QUEUE_IDLE,    /* empty */
    PRODUCE_QUEUE_WAITING, /* the first batch waits for a worker */
    PRODUCE_QUEUE_WORKING, /* a worker has the first batch */
};

/* One per partition. Holds a reference to the partition unless idle. */
struct produce_queue {
    enum produce_queue_state state;
    struct queue requests; /* produce_req, in arrival order */
    size_t bytes;
    bool overflowed;   /* while working: reject all batches but the first once the worker is done */
    struct queue node; /* in produce_workers.waiting */
};

/* One per node. */
struct produce_workers {
    struct queue waiting; /* produce_queue */
    unsigned busy;
    size_t queued_bytes;   /* of all queues */
    uint64_t iteration_ns; /* the start of the loop iteration that `inline_bytes` counts for */
    size_t inline_bytes;   /* decompressed on the loop */
};

void produce_workers_init(struct produce_workers *w);
void produce_queue_init(struct produce_queue *q);
/* Passes the request to produce_submit or produce_reject, immediately or later, and after all earlier
 * requests of the partition. Takes its own reference to `batch` if it needs one. */
void produce_queue_add(struct partition *p, struct produce_req *req, const struct slice *batch);

#endif
