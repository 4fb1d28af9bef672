/* Measures how long an event waits for the event loop, as the lateness of a periodic timer. The durations of
 * iterations do not show this: one stall disappears among thousands of short iterations, and the wait for a
 * CPU precedes an iteration. For use on the loop only. */
#ifndef ENV_LOOP_LAG_H
#define ENV_LOOP_LAG_H

#include "node/base/metrics.h"
#include "node/env/env.h"

struct loop_lag {
    struct histogram lag_ns; /* Read-only. The other fields are private. */
    struct env *env;
    struct env_timer timer;
    uint64_t due_ns;
    unsigned periods_left; /* 0 while the timer is stopped. */
};

void loop_lag_init(struct loop_lag *l, struct env *env);
void loop_lag_close(struct loop_lag *l);
/* Takes samples for the next few periods. Call it for each request, so that an idle node does not wake up. */
void loop_lag_keep_sampling(struct loop_lag *l);

#endif
