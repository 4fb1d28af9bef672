/* Exponential backoff for retries. The delay doubles after each failure, up to one minute. It returns to the
 * initial delay once the operation has worked for more than a minute. */
#ifndef BASE_RETRY_H
#define BASE_RETRY_H

#include <stdint.h>

struct retry {
    unsigned failures;     /* Number of consecutive failures. */
    uint64_t succeeded_ns; /* Time of the last success, or 0 if a failure has occurred since. */
};

void retry_note_success(struct retry *r, uint64_t now_ns);
/* Records a failure and returns the delay before the next attempt, in nanoseconds. The first failure returns
 * `first_pause_ns`. */
uint64_t retry_note_failure(struct retry *r, uint64_t now_ns, uint64_t first_pause_ns);

#endif
