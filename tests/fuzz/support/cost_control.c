/* A fuzz target that is wasteful on demand, for test_cost.sh. The input's first byte selects the waste. */
#include <stdint.h>
#include <stdlib.h>
#include <time.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void allocate(size_t size)
{
    void *volatile block = malloc(size);
    free(block);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const int waste = size > 0 ? data[0] : 0;
    if (waste == 'h')
        allocate(2 << 20);
    for (int i = 0; waste == 'a' && i < 200 * 1000; i++)
        allocate(1);
    while (waste == 'c' && clock() < CLOCKS_PER_SEC / 2 * CONTROL_SLOWDOWN)
        ;
    while (waste == 'e')
        (void)clock();
    return 0;
}
