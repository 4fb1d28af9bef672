/* Tests that a failed write, sync or read permanently fails the log, because the state of the disk is then
 * unknown. */
#include "tests/unit/storage/helper_recovery.h"
#include <sys/stat.h>

static void expect_permanent_failure(struct fixture *f, int expected)
{
    unsigned before = f->appended;

    fixture_random(f, 10);
    RUN_UNTIL(f->env, f->failures > 0);
    assert_int_equal(f->failure, expected);
    assert_int_equal(log_writable(f->log), expected);
    RUN_UNTIL(f->env, f->appended == before + 10);
    assert_int_equal(f->append_status, expected);
    /* The disk works again, but the log stays failed, because it may have lost data. */
    f->faults.sync_error = 0;
    f->faults.write_error = 0;
    uint64_t durable = log_durable_index(f->log);
    f->append_status = 1;
    fixture_data(f, 1, 10);
    RUN_UNTIL(f->env, f->append_status != 1);
    assert_int_equal(f->append_status, expected);
    assert_int_equal(log_durable_index(f->log), durable);
    assert_int_equal(f->failures, 1);
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_log_write_failure_is_permanent)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.write_error = ERR_IO;
    expect_permanent_failure(f, ERR_IO);
}

TEST(test_log_read_failure_is_permanent)
{
    struct fixture *f = *state;
    struct log_read_req req = {0};

    f->options.cache_bytes = 0;
    fixture_open_with(f, 50);
    f->faults.read_error = ERR_IO;
    assert_int_equal(fixture_read(f, &req, 0, log_end_offset(f->log), 1000), ERR_IO);
    assert_int_equal(f->failures, 1);
    assert_int_equal(log_writable(f->log), ERR_IO);
}

TEST(test_failed_log_closes_and_keeps_synced_entries)
{
    struct fixture *f = *state;

    fixture_open_with(f, 50);
    uint64_t durable = log_durable_index(f->log);
    f->faults.write_error = ERR_IO;
    fixture_random(f, 50);
    fixture_close(f, true);
    f->faults.write_error = 0;
    assert_int_equal(f->appended, 100);
    fixture_expect_unsynced_end(f, durable);
}

TEST(test_log_sync_failure_is_permanent)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.sync_error = ERR_IO;
    expect_permanent_failure(f, ERR_IO);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 1);
}

TEST(test_log_sync_failure_during_truncation_is_permanent_and_counted)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.sync_error = ERR_NO_SPACE; /* Even ENOSPC is permanent when a sync reports it. */
    fixture_truncate(f, log_last_index(f->log) - 5);
    RUN_UNTIL(f->env, f->failures > 0);
    assert_int_equal(f->failure, ERR_NO_SPACE);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 1);
}

/* Rolls the segment, which holds only one batch, while the given fault is active. */
static void begin_second_segment(struct fixture *f, _Atomic int *fault, int error)
{
    f->options.segment_bytes = 4096;
    fixture_open_filled(f, 1, 1, 3000);
    *fault = error;
    fixture_data(f, 1, 3000);
}

static void expect_failed_sync_at_second_segment(struct fixture *f, _Atomic int *fault)
{
    begin_second_segment(f, fault, ERR_IO);
    RUN_UNTIL(f->env, f->failures > 0);
    *fault = 0;
    assert_int_equal(f->failure, ERR_IO);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 1);
}

TEST(test_failed_sync_of_sealed_segment_is_counted)
{
    struct fixture *f = *state;

    expect_failed_sync_at_second_segment(f, &f->faults.sync_error);
}

TEST(test_failed_sync_of_log_directory_is_counted)
{
    struct fixture *f = *state;

    expect_failed_sync_at_second_segment(f, &f->faults.dir_sync_error);
}

/* If the directory cannot be opened, no sync is attempted, so the error is transient. */
TEST(test_directory_sync_is_retried_when_out_of_file_descriptors)
{
    struct fixture *f = *state;

    begin_second_segment(f, &f->faults.dir_sync_error, ERR_TOO_MANY_FILES);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    f->faults.dir_sync_error = 0;
    fixture_sync(f);
    assert_int_equal(log_writable(f->log), 0);
    assert_int_equal(f->failures, 0);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 0);
}

/* fdatasync may report ENOSPC after it has dropped the pages, so it must not be retried. Reopening the log is
 * safe, because recovery rewrites the unsynced data. */
TEST(test_log_stays_failed_until_reopened_if_sync_reports_enospc)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 8192; /* Makes some flushes span several segments. */
    fixture_open(f);
    for (int i = 0; i < 5; i++) {
        fixture_barrier(f, f->model.term + 1);
        fixture_random(f, 20);
        fixture_sync(f);
        size_t durable = f->model.n;
        f->failures = 0;
        f->faults.sync_error = ERR_NO_SPACE;
        expect_permanent_failure(f, ERR_NO_SPACE);
        assert_int_equal(log_durable_index(f->log), durable);
        fixture_close(f, false);
        fixture_open(f);
        assert_false(f->recovery.corrupt);
        assert_true(log_last_index(f->log) >= durable);
        model_truncate(&f->model, log_last_index(f->log) + 1);
        fixture_check(f);
    }
}

/* ---- syncing the directory of a new log ---- */

/* Opens a new log in an existing directory. */
static void open_first(struct fixture *f)
{
    assert_int_equal(mkdir(f->log_directory, 0755), 0);
    fixture_open(f);
    f->faults.dir_syncs = 0;
}

/* The directory entries of a log's first files are synced after their data. */
TEST(test_new_log_syncs_data_before_directory)
{
    struct fixture *f = *state;

    open_first(f);
    f->faults.sync_error = ERR_IO;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, f->failures > 0);
    f->faults.sync_error = 0;
    assert_int_equal(f->faults.dir_syncs, 0);
}

/* No entry is durable until the directory is synced. */
TEST(test_new_log_acknowledges_nothing_if_directory_sync_fails)
{
    struct fixture *f = *state;

    open_first(f);
    f->faults.dir_sync_error = ERR_IO;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, f->failures > 0 && f->appended == 1);
    f->faults.dir_sync_error = 0;
    assert_int_equal(f->append_status, ERR_IO);
    assert_int_equal(log_durable_index(f->log), 0);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 1);
}

/* A log that failed before it synced the parent of its new directory leaves that sync to the next recovery.
 */
TEST(test_reopened_log_without_durable_entries_syncs_parent_directory)
{
    struct fixture *f = *state;

    assert_int_equal(env_dir_create(f->env, f->log_directory), 0);
    f->faults.dir_syncs = 0;
    fixture_open(f);
    assert_int_equal(f->faults.dir_syncs, 2);
}

/* A temporarily full disk must not cause the directory sync to be skipped. */
TEST(test_new_log_syncs_directory_when_space_returns)
{
    struct fixture *f = *state;

    open_first(f);
    f->faults.allocate_error = ERR_NO_SPACE;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    assert_int_equal(f->faults.dir_syncs, 0);
    f->faults.allocate_error = 0;
    fixture_sync(f);
    assert_int_equal(f->faults.dir_syncs, 1);
    fixture_data(f, 1, 10);
    fixture_sync(f);
    assert_int_equal(f->faults.dir_syncs, 1);
}

/* A temporary lack of descriptors must neither skip the directory sync nor acknowledge the entry early. */
TEST(test_new_log_syncs_directory_when_descriptors_return)
{
    struct fixture *f = *state;

    open_first(f);
    f->append_status = 1;
    f->faults.dir_sync_error = ERR_TOO_MANY_FILES;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    assert_int_equal(f->append_status, 1);
    assert_int_equal(log_durable_index(f->log), 0);
    f->faults.dir_sync_error = 0;
    fixture_sync(f);
    assert_int_equal(f->append_status, 0);
    assert_int_equal(log_durable_index(f->log), 1);
    assert_int_equal(log_writable(f->log), 0);
    assert_int_equal(f->faults.dir_syncs, 1);
    assert_int_equal(f->failures, 0);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 0);
}
