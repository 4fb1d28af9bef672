/* Tests that logs wait, report the condition and recover when disk space or file descriptors run out. */
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <string.h>

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_log_waits_on_full_disk_and_recovers)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    unsigned before = f->appended;
    f->faults.allocate_error = ERR_NO_SPACE;
    fixture_random(f, 400); /* Exceeds the preallocated space. */
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    assert_int_equal(f->failures, 0);
    assert_true(f->appended < before + 400);
    fixture_check_reads(f); /* Pending entries are served from memory. */
    /* Only the entries that had disk space are acknowledged. */
    assert_true(log_durable_index(f->log) > 0);
    assert_true(log_durable_index(f->log) < log_last_index(f->log));
    f->faults.allocate_error = 0;
    fixture_sync(f);
    assert_int_equal(log_writable(f->log), 0);
    assert_int_equal(f->append_status, 0);
    assert_int_equal(f->appended, before + 400);
    fixture_check(f);
    fixture_crash(f);
    fixture_open(f);
    fixture_check(f);
}

static int64_t zero_clock(void *data)
{
    (void)data;
    return 0;
}

/* Log lines must identify the partition by its user-visible name. */
TEST(test_disk_full_message_names_the_partition)
{
    struct fixture *f = *state;
    char text[1024] = "";
    FILE *log_output = tmpfile();

    assert_non_null(log_output);
    f->options.name = "orders/3";
    f->options.logger = logger_create(fileno(log_output), 1, LOG_INFO, zero_clock, NULL);
    fixture_open(f);
    f->faults.write_error = ERR_NO_SPACE;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    f->faults.write_error = 0;
    fixture_sync(f);
    fixture_close(f, true);
    logger_destroy(f->options.logger);
    rewind(log_output);
    assert_true(fread(text, 1, sizeof(text) - 1, log_output) > 0);
    fclose(log_output);
    assert_non_null(strstr(text, "group=orders/3 msg=\"disk full"));
    assert_non_null(strstr(text, "group=orders/3 msg=\"disk space is available again"));
}

/* The index header of a log's first segment can be reconstructed, so failing to write it is harmless. */
TEST(test_log_can_open_on_full_disk)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 2, 1, 10);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".idx", path);
    assert_int_equal(remove(path), 0);
    f->faults.only = ".idx";
    f->faults.write_error = ERR_NO_SPACE;
    fixture_open(f);
    assert_int_equal(remove(path), 0); /* The disk may lack space even for the empty file. */
    fixture_truncate(f, log_last_index(f->log));
    fixture_data(f, 1, 10);
    fixture_sync(f);
    fixture_check(f);
}

TEST(test_log_recovers_after_write_fails_with_enospc)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.write_error = ERR_NO_SPACE;
    fixture_random(f, 20);
    fixture_truncate(f, log_last_index(f->log) - 5);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    f->faults.write_error = 0;
    fixture_sync(f);
    fixture_check(f);
}

/* The full disk blocks either a write to the last segment or the creation of that segment. The test covers
 * both cases. */
TEST(test_log_can_delete_old_segments_on_full_disk)
{
    struct fixture *f = *state;

    for (int by_write = 0; by_write < 2; by_write++) {
        fixture_open(f);
        do {
            fixture_data(f, 10, 1000);
            fixture_sync(f);
        } while (fixture_count_files(f, ".log") < 5);
        f->faults.write_error = by_write ? ERR_NO_SPACE : 0;
        f->faults.allocate_error = by_write ? 0 : ERR_NO_SPACE;
        for (int i = 0; i < 20; i++)
            fixture_data(f, 10, 1000);
        RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
        log_truncate_prefix(f->log, log_end_offset(f->log), log_durable_index(f->log));
        RUN_UNTIL(f->env, fixture_count_files(f, ".log") <= 2);
        fixture_check_reads(f);
        /* The remaining files must form a valid log, also after a crash. */
        f->faults.write_error = f->faults.allocate_error = 0;
        fixture_sync(f);
        fixture_check(f);
        fixture_crash(f);
        fixture_open(f);
        fixture_check(f);
        fixture_close(f, true);
    }
}

TEST(test_log_recovers_after_running_out_of_file_descriptors)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    f->faults.write_error = ERR_TOO_MANY_FILES;
    fixture_random(f, 20);
    RUN_UNTIL(f->env, log_writable(f->log) != 0);
    assert_int_equal(f->failures, 0);
    f->faults.write_error = 0;
    fixture_sync(f);
    assert_int_equal(log_writable(f->log), 0);
    fixture_check(f);
}

TEST(test_log_can_close_on_full_disk)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    uint64_t durable = log_durable_index(f->log);
    f->faults.write_error = ERR_NO_SPACE;
    fixture_random(f, 20);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    fixture_close(f, true);
    assert_int_equal(f->append_status, ERR_NO_SPACE);
    assert_int_equal(f->appended, 40);
    f->faults.write_error = 0;
    fixture_expect_unsynced_end(f, durable);
}
