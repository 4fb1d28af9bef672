/* Tests that the timer returns unused heap memory to the system while the loop runs. */
#include "node/env/heap_trim_timer.h"
#include "tests/unit/env/helper_env.h"
#include <stdlib.h>
#include <string.h>

enum { MIB = 1024 * 1024, BLOCKS = 512, BLOCK_BYTES = 100 * 1024 };

static void *take_memory(void *blocks[BLOCKS])
{
    for (unsigned i = 0; i < BLOCKS; i++) {
        blocks[i] = malloc(BLOCK_BYTES);
        assert_non_null(blocks[i]);
        memset(blocks[i], 1, BLOCK_BYTES);
    }
    return blocks[BLOCKS - 1];
}

/* Frees all blocks but the last, which keeps free() from trimming the heap. */
static void free_memory(void *blocks[BLOCKS])
{
    for (unsigned i = 0; i + 1 < BLOCKS; i++)
        free(blocks[i]);
}

TEST_FIXTURE(helper_env_create, helper_env_destroy);

TEST(test_heap_trim_timer_releases_unused_memory_repeatedly)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    skip(); /* Sanitizers replace malloc. */
#endif
    static void *blocks[BLOCKS];
    struct env *env = *state;
    struct heap_trim_timer timer;
    size_t before = heap_unused_bytes();
    heap_trim_timer_start(&timer, env, 2 * MS);
    for (unsigned round = 0; round < 2; round++) {
        void *last = take_memory(blocks);
        free_memory(blocks);
        assert_true(heap_unused_bytes() > before + 40 * MIB);
        RUN_UNTIL(env, heap_unused_bytes() < before + 10 * MIB);
        free(last);
    }
    heap_trim_timer_stop(&timer);
}
