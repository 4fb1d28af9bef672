/* A sliding window over the outcomes of the most recent messages, which detects a high share of dead letters.
 * A zeroed struct is an empty window. */
#ifndef QUEUE_LEADER_BREAKER_H
#define QUEUE_LEADER_BREAKER_H

#include <stdbool.h>
#include <stdint.h>

struct breaker {
    bool *is_dead; /* All fields are private. A ring, which exists only after the first dead letter. */
    uint32_t window, position, dead;
};

/* Empties the window and frees its memory. */
void breaker_reset(struct breaker *b);
/* Adds `count` equal outcomes. Returns true if dead letters now exceed `percent` of the window. A change of
 * `window` empties it first. */
bool breaker_add(struct breaker *b, uint32_t window, int64_t percent, uint64_t count, bool is_dead);

#endif
