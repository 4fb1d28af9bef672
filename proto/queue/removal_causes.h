/* Finds the ways in which a change of a queue's settings can remove messages that the queue has already,
 * whether it drops them or makes them dead letters. All functions are pure. */
#ifndef PROTO_QUEUE_REMOVAL_CAUSES_H
#define PROTO_QUEUE_REMOVAL_CAUSES_H

#include "proto/queue/settings.h"

enum {
    CAUSE_TTL = 1 << 0,
    CAUSE_MAX_LENGTH = 1 << 1,
    CAUSE_MAX_BYTES = 1 << 2,
    CAUSE_MAX_ATTEMPTS = 1 << 3, /* In most queues, it takes one more failure. */
    CAUSE_MAX_AGE = 1 << 4,
    CAUSE_EXPIRES = 1 << 5,
    CAUSE_HOLD = 1 << 6,        /* The topic's retention may delete them. */
    CAUSE_DEAD_LETTER = 1 << 7, /* The dead letters that wait for a route are dropped. */
};
enum { REMOVAL_CAUSES_SIZE = 128 };

/* Returns the causes as bits. Both `ttl` are the queue's own, because a policy's spares the backlog. */
unsigned removal_causes_of(const struct queue_settings *before, const struct queue_settings *after);
/* Writes the names of their settings, separated by commas, and returns `out`. */
const char *removal_causes_text(unsigned causes, char out[REMOVAL_CAUSES_SIZE]);

#endif
