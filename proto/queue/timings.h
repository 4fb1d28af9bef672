/* How long the messages of a queue wait, and how long its consumers take. */
#ifndef PROTO_QUEUE_TIMINGS_H
#define PROTO_QUEUE_TIMINGS_H

#include "proto/util/durations.h"

/* The values are positions in QueueStats.timings, which peers exchange. */
enum queue_timing {
    TIMING_WAITING = 0,  /* From the later of a message's timestamp and due time to its first delivery. */
    TIMING_HANDLING = 1, /* From a delivery to its acknowledgement, release or failure. */
    QUEUE_TIMINGS,
};

struct queue_timings {
    struct durations of[QUEUE_TIMINGS];
};

#endif
