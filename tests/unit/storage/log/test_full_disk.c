/* A disk without room, or a process without descriptors: logs wait, say so, and heal. */
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <string.h>

static void a_full_disk_waits_and_heals(void **state)
{
    struct fixture *f = *state;

    fixture_open_with(f, 20);
    unsigned before = f->appended;
    f->faults.allocate_error = ERR_NO_SPACE;
    fixture_random(f, 400); /* more than is allocated */
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    assert_int_equal(f->failures, 0);
    assert_true(f->appended < before + 400);
    fixture_check_reads(f); /* what waits is in memory */
    /* What had room has been acknowledged, and nothing behind it. */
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

static int64_t midnight(void *data)
{
    (void)data;
    return 0;
}

/* What is said of a partition names it as its users do. */
static void a_full_disk_is_told_with_the_partition_s_name(void **state)
{
    struct fixture *f = *state;
    char text[1024] = "";
    FILE *said = tmpfile();

    assert_non_null(said);
    f->options.name = "orders/3";
    f->options.logger = logger_create(fileno(said), 1, LOG_INFO, midnight, NULL);
    fixture_open(f);
    f->faults.write_error = ERR_NO_SPACE;
    fixture_barrier(f, 1);
    RUN_UNTIL(f->env, log_writable(f->log) == ERR_NO_SPACE);
    f->faults.write_error = 0;
    fixture_sync(f);
    fixture_close(f, true);
    logger_destroy(f->options.logger);
    rewind(said);
    assert_true(fread(text, 1, sizeof(text) - 1, said) > 0);
    fclose(said);
    assert_non_null(strstr(text, "group=orders/3 msg=\"disk full"));
    assert_non_null(strstr(text, "group=orders/3 msg=\"disk has room again"));
}

/* A log's first index says nothing at first that is not known without it. */
static void a_log_is_opened_on_a_full_disk(void **state)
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
    assert_int_equal(remove(path), 0); /* the disk may lack room for the empty file as well */
    fixture_truncate(f, log_last_index(f->log));
    fixture_data(f, 1, 10);
    fixture_sync(f);
    fixture_check(f);
}

static void a_full_disk_at_a_write_heals_too(void **state)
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

/* What waits is a write to the last segment, or the making of it. */
static void deleting_makes_room_on_a_full_disk(void **state)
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
        /* What is left is a log, also when the power is lost now. */
        f->faults.write_error = f->faults.allocate_error = 0;
        fixture_sync(f);
        fixture_check(f);
        fixture_crash(f);
        fixture_open(f);
        fixture_check(f);
        fixture_close(f, true);
    }
}

static void no_free_descriptor_waits_and_heals(void **state)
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

static void a_log_on_a_full_disk_can_be_closed(void **state)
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

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_full_disk_waits_and_heals),        TEST(a_full_disk_is_told_with_the_partition_s_name),
        TEST(a_log_is_opened_on_a_full_disk),     TEST(a_full_disk_at_a_write_heals_too),
        TEST(deleting_makes_room_on_a_full_disk), TEST(no_free_descriptor_waits_and_heals),
        TEST(a_log_on_a_full_disk_can_be_closed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
