/* Tests that appends write only whole pages, and that an unreadable page of the WAL costs only its records.
 */
#include "node/storage/pages.h"
#include "node/storage/wal/wal_format.h"
#include "tests/sim/env/env_sim_disk.h"
#include "tests/unit/storage/helper_wal.h"

#include "tests/runner/c_test.h"

enum { LOGS = 2, PAGE = FILE_PAGE_BYTES };

static const char *wal_path(uint64_t number)
{
    static char path[FORMAT_PATH_MAX];

    wal_file_path(path, "/data/wal", number);
    return path;
}

static void append(struct wal_test *t, unsigned i, size_t size)
{
    wal_test_append(t, i, 1, size);
    wal_test_settle(t);
}

TEST_FIXTURE(wal_test_create, wal_test_destroy);

/* Frames of many sizes fill more files than the WAL has, so some are reused. */
TEST(test_appends_never_write_a_part_of_a_page)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    for (unsigned i = 0; wal_stats(t->wal)->bytes < 20 * WAL_TEST_FILE_BYTES; i++) {
        append(t, i % LOGS, 100 + i * 397 % 3900);
        struct journal_wal files = journal_get_wal(t->journal);
        for (uint64_t number = files.first_file; number < files.end_file; number++)
            assert_int_equal(sim_disk_partial_writes(t->host, wal_path(number)), 0);
    }
    assert_int_equal(sim_disk_partial_writes(t->host, "/data/journal"), 0);
    assert_int_equal(sim_disk_partial_writes(t->host, "/data/journal.copy"), 0);
    sim_host_crash(t->host);
    wal_test_start(t);
    wal_test_check_logs(t);
}

TEST(test_small_appends_without_a_wal_never_write_a_part_of_a_page)
{
    struct wal_test *t = *state;
    char directory[FORMAT_PATH_MAX], path[FORMAT_PATH_MAX];

    t->wal_bytes = 0;
    t->segment_bytes = 1 << 20;
    wal_test_start(t);
    for (unsigned i = 0; i < 100; i++)
        append(t, 0, 100 + i * 397 % 3900);
    data_dir_group_path(t->data_dir, 1, directory, sizeof(directory));
    format_segment_path(path, directory, 1, ".log");
    assert_int_equal(sim_disk_partial_writes(t->host, path), 0);
    sim_host_crash(t->host);
    wal_test_start(t);
    wal_test_check_logs(t);
}

TEST(test_next_write_restores_an_unreadable_last_page)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    append(t, 0, WAL_TEST_ENTRY_BYTES);
    assert_int_equal(sim_disk_make_unreadable(t->host, wal_path(1), 0), 0);
    assert_int_equal(sim_disk_make_unreadable(t->host, "/data/journal", 0), 0);
    assert_int_equal(sim_disk_make_unreadable(t->host, "/data/journal.copy", 0), 0);
    append(t, 1, WAL_TEST_ENTRY_BYTES);
    sim_run_for(t->sim, 3 * NS_PER_S);
    sim_host_crash(t->host);
    wal_test_start(t);
    wal_test_check_logs(t);
}

/* Expects that exactly the logs below `corrupt` are corrupt. */
static void lose_page_and_expect(struct wal_test *t, uint64_t file, uint64_t position, unsigned corrupt)
{
    sim_host_kill(t->host);
    assert_int_equal(sim_disk_make_unreadable(t->host, wal_path(file), position), 0);
    wal_test_start(t);
    for (unsigned i = 0; i < LOGS; i++) {
        if (i < corrupt)
            assert_true(wal_test_is_corrupt(t, i));
        else
            wal_test_check_log(t, i);
    }
}

TEST(test_unreadable_page_in_a_record_costs_one_log)
{
    wal_test_start(*state);
    append(*state, 1, WAL_TEST_ENTRY_BYTES);
    append(*state, 0, 7500);
    append(*state, 1, WAL_TEST_ENTRY_BYTES);
    lose_page_and_expect(*state, 1, PAGE, 1);
}

TEST(test_unreadable_page_after_the_frames_costs_nothing)
{
    wal_test_start(*state);
    wal_test_fill(*state, LOGS, 1);
    lose_page_and_expect(*state, 1, PAGE, 0);
}

TEST(test_unreadable_page_of_the_unused_next_file_costs_nothing)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    while (journal_get_wal(t->journal).end_file < 3)
        wal_test_fill(t, LOGS, 1);
    sim_run_for(t->sim, 100 * NS_PER_MS);
    lose_page_and_expect(t, 2, 0, 0);
}

/* The journal does not know of the last frame yet, and nothing else is left of it. */
TEST(test_unreadable_page_with_the_last_frame_is_not_the_end_of_the_wal)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    while (wal_stats(t->wal)->bytes <= PAGE)
        append(t, 0, WAL_TEST_ENTRY_BYTES);
    assert_int_equal(wal_stats(t->wal)->bytes, PAGE + 2 * WAL_ALIGNMENT);
    sim_host_kill(t->host);
    assert_int_equal(sim_disk_make_unreadable(t->host, wal_path(1), PAGE), 0);
    wal_test_start(t);
    assert_true(wal_test_is_corrupt(t, 0));
}

/* The first replay leaves an entry in the page that the second one writes to. */
TEST(test_replay_into_an_unreadable_page_costs_one_log)
{
    struct wal_test *t = *state;

    for (int start = 0; start < 2; start++) {
        wal_test_start(t);
        wal_test_fill(t, LOGS, 1);
        sim_run_for(t->sim, 100 * NS_PER_MS);
        wal_test_fill(t, LOGS, 1);
        sim_host_kill(t->host);
    }
    assert_int_equal(
        sim_disk_make_unreadable(t->host, "/data/groups/0000000000000001/00000000000000000001.log", 0), 0);

    wal_test_start(t);
    assert_true(wal_test_is_corrupt(t, 0));
    wal_test_check_log(t, 1);
}

TEST(test_file_without_a_readable_page_stops_the_start)
{
    struct wal_test *t = *state;

    wal_test_start(t);
    wal_test_fill(t, LOGS, 1);
    sim_host_kill(t->host);
    for (uint64_t at = 0; at < WAL_TEST_FILE_BYTES; at += PAGE)
        assert_int_equal(sim_disk_make_unreadable(t->host, wal_path(1), at), 0);
    assert_int_equal(wal_test_try_start(t), ERR_IO);
}
