/* The xoshiro256** pseudorandom number generator (Blackman and Vigna). It is fast and seedable, but not
 * cryptographically secure. */
#ifndef BASE_PRNG_H
#define BASE_PRNG_H

#include <stdint.h>

struct prng {
    uint64_t state[4];
};

void prng_init(struct prng *p, uint64_t seed);
uint64_t prng_next(struct prng *p);
/* Returns a uniformly distributed number in [0, bound). `bound` must be positive. */
uint64_t prng_below(struct prng *p, uint64_t bound);

#endif
