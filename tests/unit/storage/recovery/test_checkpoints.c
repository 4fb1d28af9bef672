/* Tests that the cost of a recovery and the memory of the indexes do not follow the size of the log. */
#include "node/storage/log/log_internal.h"
#include "tests/unit/storage/helper_recovery.h"

enum { VALUE_BYTES = 20000, STEP_BATCHES = 16 }; /* Each step ends with a checkpoint. */

static void grow(struct fixture *f, unsigned steps, size_t value_bytes)
{
    for (unsigned i = 0; i < steps; i++) {
        for (unsigned k = 0; k < STEP_BATCHES; k++)
            fixture_data(f, 1, value_bytes);
        fixture_sync(f);
    }
}

static void open_with(struct fixture *f, uint64_t segment_bytes, unsigned steps)
{
    f->options.segment_bytes = segment_bytes;
    f->options.cache_bytes = 1;
    fixture_open_filled(f, 1, 1, 10);
    grow(f, steps, VALUE_BYTES);
}

static unsigned resident_entries(const struct fixture *f)
{
    unsigned n = 0;

    LIST_FOR_EACH (node, &f->log->segments)
        n += LIST_ITEM(node, struct segment, node)->index.n;
    return n;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_recovery_after_crash_scans_only_after_the_checkpoint)
{
    struct fixture *f = *state;

    open_with(f, 1 << 30, 16);
    fixture_data(f, 1, 1000);
    fixture_sync(f);
    assert_in_range(resident_entries(f), 1, 2 * STEP_BATCHES);
    fixture_crash(f);
    fixture_open(f);
    assert_in_range(f->recovery.scanned_bytes, 1000, 1200);
    fixture_check(f);
}

TEST(test_sealed_indexes_are_searched_without_being_loaded)
{
    struct fixture *f = *state;
    struct log_read_req read = {0};

    open_with(f, 5 << 20, 17);
    assert_in_range(resident_entries(f), 1, STEP_BATCHES);
    fixture_close(f, true);
    f->faults.bytes_read = 0;
    fixture_open(f);
    assert_in_range(f->faults.bytes_read, 1, 10000);
    assert_int_equal(fixture_read(f, &read, 200, INT64_MAX, 1), 0);
    assert_int_equal(read.next_offset, 201);
    helper_read_close(&read);
    assert_in_range(f->faults.bytes_read, VALUE_BYTES, 2 * VALUE_BYTES);
    assert_int_equal(resident_entries(f), 0);
}

TEST(test_truncation_removes_the_index_records_after_it)
{
    struct fixture *f = *state;

    open_with(f, 1 << 30, 6);
    fixture_truncate(f, 20);
    grow(f, 4, VALUE_BYTES + 777);
    fixture_check(f);
    fixture_crash(f);
    fixture_open(f);
    assert_int_equal(f->recovery.scanned_bytes, 0);
    fixture_check(f);
}

TEST(test_recovery_with_torn_index_uses_the_previous_checkpoint)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    open_with(f, 1 << 30, 4);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".idx", path);
    helper_flip(path, helper_file_size(path) / 2, 1);
    helper_truncate(path, helper_file_size(path) - 1);
    fixture_open(f);
    assert_int_equal(f->recovery.scanned_bytes / VALUE_BYTES, STEP_BATCHES);
    grow(f, 1, VALUE_BYTES);
    fixture_check(f);
}

TEST(test_corruption_before_the_checkpoint_is_recorded_by_a_read)
{
    struct fixture *f = *state;
    struct log_read_req read = {0};
    char path[HELPER_PATH_MAX];

    open_with(f, 1 << 30, 2);
    uint64_t last_index = log_last_index(f->log);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, VALUE_BYTES / 2, 1);
    fixture_open(f);
    assert_int_equal(fixture_read(f, &read, 1, INT64_MAX, 1), ERR_CORRUPT);
    assert_true(fixture_is_marked_corrupt(f));
    fixture_close(f, false);
    fixture_expect_corruption(f, 3);
    assert_int_equal(fixture_known_end(f), last_index);
}

static unsigned syncs_of_recovery(struct fixture *f)
{
    uint64_t last_index = log_last_index(f->log);

    fixture_crash(f);
    fixture_put_durable_index(f, last_index);
    f->faults.syncs = f->faults.dir_syncs = 0;
    fixture_open(f);
    return f->faults.syncs + f->faults.dir_syncs;
}

/* Leaves the truncation only in the page cache. */
static void fail_truncation(struct fixture *f, uint64_t index)
{
    f->faults.only = ".log";
    f->faults.sync_error = ERR_IO;
    log_truncate_suffix(f->log, index);
    RUN_UNTIL(f->env, f->failures > 0);
    f->faults.sync_error = 0;
    f->faults.only = NULL;
}

TEST(test_recovery_syncs_only_after_an_unfinished_change)
{
    struct fixture *f = *state;

    fixture_open_filled(f, 5, 1, 100);
    assert_int_equal(syncs_of_recovery(f), 0);
    fail_truncation(f, 4);
    assert_int_equal(syncs_of_recovery(f), 3); /* The segment, its index and the directory. */
    assert_int_equal(syncs_of_recovery(f), 0);
}

/* A replay of the WAL creates such a segment for each new log. */
TEST(test_segment_without_index_is_not_rolled_by_age)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    f->options.segment_ms = 3600000;
    fixture_open_filled(f, 1, 1, 100);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".idx", path);
    assert_int_equal(env_remove(f->env, path), 0);
    fixture_open(f);
    grow(f, 1, 10);
    assert_int_equal(fixture_count_files(f, ".log"), 1);
}

TEST(test_recovery_syncs_a_truncation_back_to_the_clean_marker)
{
    struct fixture *f = *state;

    fixture_open_filled(f, 5, 1, 100);
    fixture_reopen(f, true);
    fixture_data(f, 1, 100);
    fixture_sync(f);
    fail_truncation(f, log_last_index(f->log));
    assert_int_equal(syncs_of_recovery(f), 3);
}

TEST(test_checkpoint_after_a_failed_one_repeats_its_aborts)
{
    struct fixture *f = *state;

    open_with(f, 1 << 30, 1);
    f->faults.only = ".idx";
    f->faults.write_error = ERR_NO_SPACE;
    fixture_marker(f, &(struct marker){.producer_id = 7, .first_offset = 2});
    grow(f, 1, VALUE_BYTES);
    f->faults.write_error = 0;
    grow(f, 1, VALUE_BYTES);
    fixture_crash(f);
    fixture_open(f);
    assert_int_equal(f->recovery.scanned_bytes, 0);
    assert_int_equal(log_active(f->log)->aborts.n, 1);
}
