/* Tests the default of memory-bytes and its division. */
#include "node/config/memory_budget.h"

#include "tests/runner/c_test.h"

#define MIB (UINT64_C(1) << 20)
#define GIB (UINT64_C(1) << 30)

TEST(test_default_is_quarter_of_host_within_its_range)
{
    assert_int_equal(memory_budget_default(0), 128 * MIB);
    assert_int_equal(memory_budget_default(256 * MIB), 128 * MIB);
    assert_int_equal(memory_budget_default(2 * GIB), 512 * MIB);
    assert_int_equal(memory_budget_default(512 * GIB), 128 * GIB);
}

TEST(test_shares_of_any_budget_fit_into_it)
{
    for (uint64_t bytes = MEMORY_BUDGET_MIN_BYTES; bytes <= 1024 * GIB; bytes *= 2) {
        struct node_config c = {.memory_bytes = bytes};
        memory_budget_divide(&c, 0);
        uint64_t sum = c.log_cache_bytes + c.entry_memory_total_bytes + c.clients_bytes + c.requests_bytes +
                       c.producer_state_bytes + c.cleaner_memory_bytes + c.queue_cache_bytes +
                       c.queue_transient_bytes + c.queue_publish_bytes + c.queue_delivery_bytes +
                       c.fetch_sessions_bytes + c.decoding_bytes + c.schema_cache_bytes +
                       memory_budget_large_jobs(&c) * memory_budget_large_job_bytes(&c) +
                       memory_budget_index_bytes(&c) - c.memory_bytes / 32;
        assert_in_range(sum, bytes / 4 * 3, bytes / 64 * 61);
        assert_in_range(memory_budget_open_ranges(&c), bytes / 4096, bytes / 2048);
        /* Reading stops, even with every fair share in use, before a batch has to wait. */
        assert_true(c.requests_bytes + c.clients_bytes / 2 < c.produce_bytes);
    }
}

TEST(test_remote_cache_reduces_the_other_shares_only_with_an_archive)
{
    struct node_config plain = {.memory_bytes = 64 * MIB},
                       archived = {.memory_bytes = 64 * MIB, .archive.url = "file:///a"};
    memory_budget_divide(&plain, 0);
    memory_budget_divide(&archived, 0);
    assert_int_equal(archived.remote_cache_bytes, 4 * MIB);
    assert_int_equal(plain.clients_bytes, 48 * MIB / 8);
    assert_int_equal(archived.clients_bytes, 44 * MIB / 8);
}

TEST(test_division_keeps_limits_that_are_set)
{
    struct node_config c = {.cache_bytes = 1000};
    memory_budget_divide(&c, 8 * GIB);
    assert_int_equal(c.memory_bytes, 2 * GIB);
    assert_int_equal(c.cache_bytes, 1000);
    assert_int_equal(c.entry_memory_bytes, 2 * MIB);
}
