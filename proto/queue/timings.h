/* How long the messages of a queue wait, and how long its consumers take. */
#ifndef PROTO_QUEUE_TIMINGS_H
#define PROTO_QUEUE_TIMINGS_H

#include "proto/util/durations.h"

/* The order is part of the peer protocol. */
enum queue_timing {
    TIMING_WAITING,  /* From the later of a message's timestamp and due time to its first delivery. */
    TIMING_HANDLING, /* From a delivery to its acknowledgement, release or failure. */
    QUEUE_TIMINGS,
};

struct queue_timings {
    struct durations of[QUEUE_TIMINGS];
};

#endif
