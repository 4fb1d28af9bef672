/* Decides whether a node repeats a failed request (decision 28), and how long it pauses before that. */
#ifndef BASE_RETRY_H
#define BASE_RETRY_H

#include <stdbool.h>
#include <stdint.h>

/* Returns true if the cause of an error of proto/error.h passes by itself, as an election does. The caller
 * still needs a deadline if a client waits for the result. tests/style/test_entry_points.py lists the loops
 * that do not call this function. */
bool retry_can_help(int status);
/* Returns true for the errors of a full table. Protocols make their clients retry some of them, but a node
 * must not, because only a user or an operator makes room. */
bool retry_meets_full_table(int status);

/* Exponential backoff. The delay doubles after each failure, up to one minute. It returns to the initial
 * delay once the operation has worked for more than a minute. */
struct retry {
    unsigned failures;     /* Number of consecutive failures. */
    uint64_t succeeded_ns; /* Time of the last success, or 0 if a failure has occurred since. */
};

void retry_note_success(struct retry *r, uint64_t now_ns);
/* Records a failure and returns the delay before the next attempt, in nanoseconds. The first failure returns
 * `first_pause_ns`. */
uint64_t retry_note_failure(struct retry *r, uint64_t now_ns, uint64_t first_pause_ns);

#endif
