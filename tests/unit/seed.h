/* Provides the seed for a test's random choices. The seed is printed, and setting SEED in the environment
 * reproduces the run. Tests that use several seeds count up from this one. */
#ifndef TESTS_UNIT_SEED_H
#define TESTS_UNIT_SEED_H

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

static inline uint64_t unit_seed(void)
{
    const char *given = getenv("SEED");
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    uint64_t seed = given != NULL ? strtoull(given, NULL, 0)
                                  : (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
    printf("SEED=%" PRIu64 "\n", seed);
    fflush(stdout); /* Show the seed even if an assertion aborts the process. */
    return seed;
}

#endif
