/* Periodically samples the unused heap memory and trims the heap when it stays large (see
 * node/base/heap_trim.h). A process needs only one such timer, because all its threads share the heap. */
#ifndef ENV_HEAP_TRIM_TIMER_H
#define ENV_HEAP_TRIM_TIMER_H

#include "node/base/heap_trim.h"
#include "node/env/env.h"

struct heap_trim_timer {
    struct env *env; /* private from here */
    uint64_t interval_ns;
    struct env_timer timer;
    struct heap_trim heap_trim;
};

/* Starts the timer. `t` must stay valid until the timer is stopped. */
void heap_trim_timer_start(struct heap_trim_timer *t, struct env *env, uint64_t interval_ns);
void heap_trim_timer_stop(struct heap_trim_timer *t);

#endif
