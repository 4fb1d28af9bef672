/* Helpers that run a real event loop until a condition holds, so tests need no fixed sleeps. */
#ifndef TESTS_UNIT_RUN_UNTIL_H
#define TESTS_UNIT_RUN_UNTIL_H

#include "node/env/env.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

#define MS UINT64_C(1000000)

static inline void on_wait_timeout(struct env_timer *timer)
{
    (void)timer;
}

/* Runs one loop iteration, which blocks for at most 2 ms. */
static inline void helper_run_once(struct env *env)
{
    struct env_timer timer = {0};

    env_timer_start(env, &timer, 2 * MS, on_wait_timeout);
    env_run_once(env, true);
    env_timer_stop(env, &timer);
}

/* Runs the loop until `condition` holds; fails the test when that takes too long. */
#define RUN_UNTIL(env, condition)                                                                            \
    do {                                                                                                     \
        uint64_t run_until_end_ = env_clock_ns(env) + 60000 * MS;                                            \
        while (!(condition)) {                                                                               \
            assert_true(env_clock_ns(env) < run_until_end_);                                                 \
            helper_run_once(env);                                                                            \
        }                                                                                                    \
    } while (0)

#endif
