/* Failed writes, syncs and reads of a log are final: nobody knows what is on the disk. */
#include "tests/unit/storage/helper_recovery.h"
#include <sys/stat.h>

static void fails_for_good(struct fixture *f, int expected)
{
    unsigned before = f->appended;

    fixture_random(f, 10);
    RUN_UNTIL(f->env, f->failures > 0);
    assert_int_equal(f->failure, expected);
    assert_int_equal(log_writable(f->log), expected);
    RUN_UNTIL(f->env, f->appended == before + 10);
    assert_int_equal(f->append_status, expected);
    /* The disk works again; the log does not: what it lost is not known. */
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

static void a_failed_write_is_final(void **state)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.write_error = ERR_IO;
    fails_for_good(f, ERR_IO);
}

static void a_failed_read_is_final(void **state)
{
    struct fixture *f = *state;
    struct log_read_req req;

    f->options.cache_bytes = 0;
    fixture_open_with(f, 50);
    f->faults.read_error = ERR_IO;
    assert_int_equal(fixture_read(f, &req, 0, log_end_offset(f->log), 1000), ERR_IO);
    assert_int_equal(f->failures, 1);
    assert_int_equal(log_writable(f->log), ERR_IO);
}

static void failed_logs_close_and_leave_what_was_synced(void **state)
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

static void a_failed_sync_is_final(void **state)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.sync_error = ERR_IO;
    fails_for_good(f, ERR_IO);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 1);
}

/* Whichever file it was of: here of one that is cut, ... */
static void a_failed_sync_of_a_cut_is_final_and_counted(void **state)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.sync_error = ERR_NO_SPACE; /* no reason to try again either */
    fixture_truncate(f, log_last_index(f->log) - 5);
    RUN_UNTIL(f->env, f->failures > 0);
    assert_int_equal(f->failure, ERR_NO_SPACE);
    assert_int_equal(flusher_stats(f->flusher)->sync_failures, 1);
}

/* The segment has room for one batch, not for two: it is finished, and a new one made. */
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

/* ... of a segment that is full, ... */
static void a_failed_sync_of_a_finished_segment_is_counted(void **state)
{
    struct fixture *f = *state;

    expect_failed_sync_at_second_segment(f, &f->faults.sync_error);
}

/* ... or of the directory of a new one. */
static void a_failed_sync_of_the_directory_is_counted(void **state)
{
    struct fixture *f = *state;

    expect_failed_sync_at_second_segment(f, &f->faults.dir_sync_error);
}

/* Without a descriptor for the directory, nothing was synced, and nothing has failed. */
static void no_descriptor_for_the_directory_is_no_failed_sync(void **state)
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

/* fdatasync may say ENOSPC after it has dropped the pages: no reason to try again. But the log can be opened
 * again, which writes what was not synced once more. */
static void a_sync_that_finds_no_space_is_final_until_the_log_is_reopened(void **state)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 8192; /* some rounds write to more than one */
    fixture_open(f);
    for (int i = 0; i < 5; i++) {
        fixture_barrier(f, f->model.term + 1);
        fixture_random(f, 20);
        fixture_sync(f);
        size_t durable = f->model.n;
        f->failures = 0;
        f->faults.sync_error = ERR_NO_SPACE;
        fails_for_good(f, ERR_NO_SPACE);
        assert_int_equal(log_durable_index(f->log), durable);
        fixture_close(f, false);
        fixture_open(f);
        assert_false(f->recovery.damaged);
        assert_true(log_last_index(f->log) >= durable);
        model_truncate(&f->model, log_last_index(f->log) + 1);
        fixture_check(f);
    }
}

/* ---- the names of a new log's files ---- */

/* A new log, in a directory that is there. */
static void open_first(struct fixture *f)
{
    assert_int_equal(mkdir(f->log_directory, 0755), 0);
    fixture_open(f);
    f->faults.dir_syncs = 0;
}

/* The names of its first files come after what is in them, ... */
static void the_first_data_is_synced_before_its_name(void **state)
{
    struct fixture *f = *state;

    open_first(f);
    f->faults.sync_error = ERR_IO;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, f->failures > 0);
    f->faults.sync_error = 0;
    assert_int_equal(f->faults.dir_syncs, 0);
}

/* ... and nothing is durable without them. */
static void nothing_is_durable_without_its_name(void **state)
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

/* A disk that is full in between does not make them be forgotten. */
static void a_name_is_synced_when_there_is_room_at_last(void **state)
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

/* Nor does a want of descriptors, or make anything durable. */
static void a_name_is_synced_when_there_are_descriptors_at_last(void **state)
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

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_failed_write_is_final),
        TEST(a_failed_read_is_final),
        TEST(failed_logs_close_and_leave_what_was_synced),
        TEST(a_failed_sync_is_final),
        TEST(a_failed_sync_of_a_cut_is_final_and_counted),
        TEST(a_failed_sync_of_a_finished_segment_is_counted),
        TEST(a_failed_sync_of_the_directory_is_counted),
        TEST(no_descriptor_for_the_directory_is_no_failed_sync),
        TEST(a_sync_that_finds_no_space_is_final_until_the_log_is_reopened),
        TEST(the_first_data_is_synced_before_its_name),
        TEST(nothing_is_durable_without_its_name),
        TEST(a_name_is_synced_when_there_is_room_at_last),
        TEST(a_name_is_synced_when_there_are_descriptors_at_last),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
