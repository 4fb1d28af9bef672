/* Seeds the random generator and fills buffers with random bytes. */
#include "tests/unit/proto/helper_random.h"
#include "tests/unit/seed.h"
#include <stdio.h>

void random_init(struct prng *p, const char *test)
{
    printf("%s: ", test);
    prng_init(p, unit_seed());
}

void random_fill(struct prng *p, void *data, size_t size)
{
    unsigned char *out = data;
    for (size_t i = 0; i < size; i++)
        out[i] = (unsigned char)prng_next(p);
}
