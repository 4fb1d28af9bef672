/* The request of partition_produce (partition.h). It has a header of its own, so that the service layer can
 * embed it in its calls without exposing the cluster and storage headers to the frontends. */
#ifndef PARTITION_PRODUCE_REQ_H
#define PARTITION_PRODUCE_REQ_H

#include "node/base/buf.h"
#include "node/base/queue.h"
#include <stdbool.h>
#include <stdint.h>

enum { ACKS_ALL = -1, ACKS_NONE = 0, ACKS_LEADER = 1 };

/* The base sequences of the first and the last batch that a producer has sent before, in the same epoch, to
 * the same partition and on the same connection, and that have not been acknowledged: they are in flight, or
 * were rejected with a retriable error. */
struct unacked_sequences {
    bool tracked;       /* false: the frontend does not track them, and all fields are zero */
    bool first_attempt; /* the new batch is not a retry of one of them */
    bool any;           /* false: there are none */
    int32_t first;
    int32_t last;
};

struct produce_req {
    void *data;
    struct unacked_sequences earlier; /* set by the caller, or left zero */
    int64_t base_offset;              /* results; -1 on an error */
    int64_t log_append_time_ms;       /* -1: not used */
    int durability;                   /* the acks this answer stands for */
    bool duplicate;    /* a repeat of a batch that is in the log, or on its way into it, already */
    char message[160]; /* on an error: what and why, or "" */
    void (*cb)(struct produce_req *req, int status); /* private from here */
    struct queue node;
    struct slice batch; /* while it waits in the produce queue */
    uint64_t term;      /* at its arrival */
    bool has_timestamps;
    int acks;
    int status;
    uint64_t started_ns;
};

#endif
