/* Tests that freed memory is returned to the system only after it has been unused for a while. */
#include "node/base/heap_trim.h"
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { MIB = 1024 * 1024, BLOCKS = 512, BLOCK_BYTES = 100 * 1024 };

TEST(test_heap_is_trimmed_when_memory_stays_unused)
{
    struct heap_trim s = {.sample_count = 0};
    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 1; i < HEAP_TRIM_SAMPLES; i++)
            assert_false(heap_trim_sample(&s, 40 * MIB));
        assert_true(heap_trim_sample(&s, 40 * MIB));
        heap_trim_set_unreleasable(&s, 1 * MIB);
    }
}

/* Fragmented memory cannot be released, so repeated trims would only waste time. */
TEST(test_heap_trim_is_not_repeated_for_unreleasable_memory)
{
    struct heap_trim s = {.sample_count = 0};
    for (unsigned i = 1; i < HEAP_TRIM_SAMPLES; i++)
        assert_false(heap_trim_sample(&s, 60 * MIB));
    assert_true(heap_trim_sample(&s, 60 * MIB));
    heap_trim_set_unreleasable(&s, 30 * MIB);
    for (unsigned i = 0; i < 10 * HEAP_TRIM_SAMPLES; i++)
        assert_false(heap_trim_sample(&s, (30 + i % 4) * MIB));
    for (unsigned i = 1; i < HEAP_TRIM_SAMPLES; i++)
        assert_false(heap_trim_sample(&s, 60 * MIB)); /* More memory becomes unused. */
    assert_true(heap_trim_sample(&s, 60 * MIB));
    heap_trim_set_unreleasable(&s, 30 * MIB);
    for (unsigned i = 0; i < HEAP_TRIM_SAMPLES; i++)
        assert_false(heap_trim_sample(&s, 5 * MIB)); /* Even the fragmented part is reused. */
    for (unsigned i = 1; i < HEAP_TRIM_SAMPLES; i++)
        assert_false(heap_trim_sample(&s, 30 * MIB));
    assert_true(heap_trim_sample(&s, 30 * MIB));
}

TEST(test_heap_is_not_trimmed_while_memory_is_reused)
{
    struct heap_trim s = {.sample_count = 0};
    for (unsigned i = 0; i < 10 * HEAP_TRIM_SAMPLES; i++)
        assert_false(heap_trim_sample(&s, i % HEAP_TRIM_SAMPLES == 1 ? 1 * MIB : 40 * MIB));
}

TEST(test_heap_trim_returns_freed_memory_to_system)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    skip(); /* Sanitizers replace malloc. */
#endif
    static void *blocks[BLOCKS];
    size_t before = heap_unused_bytes();
    for (unsigned i = 0; i < BLOCKS; i++) {
        blocks[i] = malloc(BLOCK_BYTES);
        assert_non_null(blocks[i]);
        memset(blocks[i], 1, BLOCK_BYTES);
    }
    for (unsigned i = 0; i + 1 < BLOCKS; i++) /* The last block keeps free() from trimming the heap. */
        free(blocks[i]);
    size_t freed = heap_unused_bytes();
    assert_true(freed > before + 40 * MIB);
    heap_trim_release();
    assert_true(heap_unused_bytes() < before + 10 * MIB);
    free(blocks[BLOCKS - 1]);
}

TEST(test_heap_trim_after_costly_sample_pauses_longer)
{
    const uint64_t ms = 1000000, interval_ns = 1000 * ms;
    assert_int_equal(heap_trim_pause_ns(interval_ns, 0), interval_ns);
    assert_int_equal(heap_trim_pause_ns(interval_ns, 1 * ms), interval_ns);
    assert_int_equal(heap_trim_pause_ns(interval_ns, 50 * ms), 25 * interval_ns);
    /* The process was frozen during a sample. */
    assert_int_equal(heap_trim_pause_ns(interval_ns, 3600000 * ms), 60 * interval_ns);
}
