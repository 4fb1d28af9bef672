/* Tests recovery with segments that are missing, or intact but misplaced. */
#include "tests/unit/storage/helper_forge.h"
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <string.h>

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_recovery_reports_missing_segment_as_corruption)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);

    uint64_t last = log_last_index(f->log);
    fixture_crash(f);
    remove(inner.second_path);
    fixture_expect_corruption(f, inner.second);
    assert_int_equal(fixture_known_end(f), last);
    assert_int_equal(f->recovery.known_end_term, 1);
    assert_non_null(strstr(f->recovery.corruption, "missing"));
    assert_true(fixture_count_files(f, ".damaged") >= 3);
    fixture_random(f, 10);
    fixture_sync(f);
    fixture_reopen(f, false);
    assert_false(f->recovery.corrupt);
    fixture_check(f);
}

TEST(test_recovery_reports_corruption_if_synced_last_segment_is_missing)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    uint64_t last = 0;

    fixture_several_segments(f);
    fixture_put_durable_index(f, log_last_index(f->log));
    for (uint64_t i = 1; i <= log_last_index(f->log); i++) {
        fixture_segment_path(f, i, ".log", path);
        if (helper_file_exists(path))
            last = i;
    }
    fixture_crash(f);
    fixture_segment_path(f, last, ".log", path);
    remove(path);
    fixture_expect_corruption(f, last);
}

TEST(test_recovery_reports_corruption_if_all_files_are_missing)
{
    struct fixture *f = *state;

    fixture_open_filled(f, 5, 2, 100);
    fixture_put_durable_index(f, 6);
    fixture_close(f, true);
    assert_int_equal(env_dir_remove(f->env, f->log_directory), 0);
    fixture_expect_corruption(f, 1);
}

TEST(test_recovery_reports_swapped_segments_as_corruption)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    char aside[HELPER_PATH_MAX];

    fixture_crash(f);
    fixture_segment_path(f, 1, ".tmp", aside);
    assert_int_equal(rename(inner.second_path, aside), 0);
    assert_int_equal(rename(inner.third_path, inner.second_path), 0);
    assert_int_equal(rename(aside, inner.third_path), 0);
    fixture_expect_corruption(f, inner.second);
}

TEST(test_recovery_reports_empty_middle_segment_as_corruption)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);

    fixture_crash(f);
    helper_truncate(inner.second_path, 0);
    fixture_expect_corruption(f, inner.second);
}

TEST(test_recovery_reports_files_of_other_raft_group_as_corruption)
{
    struct fixture *f = *state;

    fixture_several_segments(f);
    fixture_sync(f);
    fixture_close(f, true);
    f->options.raft_group_id++; /* Simulates swapped replica directories. */
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(log_last_index(f->log), 0);
    assert_non_null(strstr(f->recovery.corruption, "another partition"));
    assert_true(fixture_count_files(f, ".damaged") >= 3);
}

static void expect_another_file(struct fixture *f, uint64_t index)
{
    fixture_expect_corruption(f, index);
    assert_non_null(strstr(f->recovery.corruption, "another"));
    assert_true(fixture_count_files(f, ".damaged") > 0);
}

TEST(test_recovery_reports_forged_segment_as_corruption)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);

    fixture_close(f, true);
    helper_forge(inner.second_path, 0);
    expect_another_file(f, inner.second);
    assert_true(fixture_known_end(f) > inner.third);
}

/* The first half matches, as in a copy taken before a suffix was truncated and rewritten. */
TEST(test_recovery_reports_older_copy_of_segment_as_corruption)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);

    fixture_crash(f);
    helper_forge(inner.second_path, (unsigned)(inner.third - inner.second) / 2);
    expect_another_file(f, inner.second);
}

TEST(test_recovery_reports_log_end_as_unknown_if_last_segment_is_forged)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 20, 2, 100);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_forge(path, 5);
    expect_another_file(f, 1);
    assert_int_equal(fixture_known_end(f), 0);
}

TEST(test_misdirected_batch_at_the_end_does_not_make_a_segment_foreign)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    const struct slice stray = f->model.entries[inner.second - 1].entry.bytes;

    fixture_close(f, true);
    helper_fill(inner.second_path, (inner.third - inner.second - 1) * stray.size, stray.data, stray.size);
    fixture_expect_corruption(f, inner.third - 1);
}
