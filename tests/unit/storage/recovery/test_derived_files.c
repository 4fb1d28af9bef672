/* Tests that indexes and the clean shutdown marker are rebuilt, so their corruption never changes the log. */
#include "node/storage/format.h"
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_recovery_rebuilds_missing_or_corrupt_indexes)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_several_segments(f);
    fixture_sync(f);
    for (int how = 0; how < 4; how++) {
        fixture_close(f, how % 2 == 0);
        for (uint64_t i = 1; i <= f->model.n; i++) {
            fixture_segment_path(f, i, ".idx", path);
            if (!helper_file_exists(path) || prng_below(&f->prng, 2) == 0)
                continue;
            if (how == 0)
                remove(path);
            else if (how == 1)
                helper_truncate(path, prng_below(&f->prng, helper_file_size(path)));
            else
                helper_flip(path, prng_below(&f->prng, helper_file_size(path)), 1);
        }
        fixture_open(f);
        assert_false(f->recovery.corrupt);
        fixture_check(f);
        fixture_random(f, 5);
        fixture_sync(f);
    }
}

TEST(test_recovery_rebuilds_unreadable_index_and_marker)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    const uint64_t segments[] = {1, inner.second, inner.third};
    char path[HELPER_PATH_MAX], marker[HELPER_PATH_MAX + 16];

    snprintf(marker, sizeof(marker), "%s/clean", f->log_directory);
    for (size_t i = 0; i < sizeof(segments) / sizeof(segments[0]); i++) {
        fixture_close(f, true);
        fixture_segment_path(f, segments[i], ".idx", path);
        faults_make_unreadable(&f->faults, path, 0);
        faults_make_unreadable(&f->faults, marker, 0);
        fixture_open(f);
        assert_false(f->recovery.corrupt);
        assert_int_equal(faults_unreadable_count(&f->faults, path), 0);
        fixture_check(f);
    }
}

TEST(test_log_continues_an_index_whose_last_page_has_become_unreadable)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 5, 2, 100);
    fixture_reopen(f, true);
    fixture_segment_path(f, 1, ".idx", path);
    faults_make_unreadable(&f->faults, path, 0);
    fixture_data(f, 2, 100);
    fixture_sync(f);
    fixture_reopen(f, true);
    assert_true(f->recovery.clean);
    assert_int_equal(f->failures, 0);
    fixture_check(f);
}

/* A batch's checksum does not cover its base offset, so only its position reveals a wrong one. The very first
 * batch has no predecessor, but must have offset 0. */
TEST(test_recovery_requires_first_segment_to_start_at_offset_0)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    for (int barrier_first = 0; barrier_first < 2; barrier_first++) {
        fixture_open(f);
        if (barrier_first)
            fixture_barrier(f, 1);
        fixture_data(f, 2, 100);
        fixture_sync(f);
        fixture_crash(f);
        fixture_segment_path(f, 1, ".idx", path);
        remove(path);
        fixture_segment_path(f, 1, ".log", path);
        helper_flip(path, prng_below(&f->prng, 8), (unsigned char)(1 << prng_below(&f->prng, 7)));
        fixture_open(f);
        assert_int_equal(log_last_index(f->log), 0);
        assert_int_equal(log_end_offset(f->log), 0);
        model_truncate(&f->model, 1);
        fixture_check(f);
        fixture_close(f, true);
    }
}

TEST(test_recovery_removes_orphaned_index)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 5, 2, 100);
    fixture_crash(f);
    fixture_segment_path(f, 999, ".idx", path);
    helper_fill(path, 0, "junk", 4);
    fixture_open(f);
    assert_false(f->recovery.corrupt);
    assert_false(helper_file_exists(path));
    fixture_check(f);
}

TEST(test_recovery_reports_corruption_if_oldest_segment_is_lost)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    (void)fixture_several_segments(f);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    assert_int_equal(remove(path), 0);
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(f->recovery.corrupt_index, 1);
}

enum { OFFSET_BYTE = 6, TERM_BYTE = 15, MAGIC_BYTE = 16, RECORD_BYTE = 100 };

/* Flips one byte in each of the first two batches of an oldest segment that has lost its index. Returns the
 * number of its entries that recovery keeps. A byte of 0 leaves the first batch intact. */
static uint64_t count_kept_without_index(struct fixture *f, uint64_t first_byte, uint64_t second_byte)
{
    const struct inner_segments inner = fixture_several_segments(f);
    const uint64_t first_size = f->model.entries[inner.second - 1].entry.bytes.size;
    char path[HELPER_PATH_MAX];

    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    assert_int_equal(remove(path), 0);
    fixture_segment_path(f, 1, ".idx", path);
    assert_int_equal(remove(path), 0);
    fixture_segment_path(f, inner.second, ".idx", path);
    assert_int_equal(remove(path), 0);
    if (first_byte != 0)
        helper_flip(inner.second_path, first_byte, 64);
    helper_flip(inner.second_path, first_size + second_byte, 64);

    fixture_open(f);
    assert_true(f->recovery.corrupt);
    return f->recovery.corrupt_index - inner.second;
}

TEST(test_first_batch_with_a_wrong_term_is_outvoted_by_corrupt_batches)
{
    assert_int_equal(count_kept_without_index(*state, TERM_BYTE, RECORD_BYTE), 0);
}

TEST(test_first_batch_with_a_wrong_offset_is_outvoted_across_a_hole)
{
    assert_int_equal(count_kept_without_index(*state, OFFSET_BYTE, MAGIC_BYTE), 0);
}

TEST(test_rebuilt_header_of_the_oldest_segment_reveals_a_wrong_term)
{
    struct fixture *f = *state;
    const struct inner_segments inner = fixture_several_segments(f);
    char path[HELPER_PATH_MAX];

    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    assert_int_equal(remove(path), 0);
    fixture_segment_path(f, 1, ".idx", path);
    assert_int_equal(remove(path), 0);
    fixture_segment_path(f, inner.second, ".idx", path);
    assert_int_equal(remove(path), 0);
    fixture_open(f);
    fixture_close(f, true);

    assert_int_equal(truncate(path, FORMAT_INDEX_HEADER_SIZE), 0);
    helper_flip(inner.second_path, TERM_BYTE, 64);
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(f->recovery.corrupt_index, inner.second);
}

TEST(test_intact_first_batch_is_not_outvoted_by_one_wrong_term)
{
    assert_int_equal(count_kept_without_index(*state, 0, TERM_BYTE), 1);
}

TEST(test_recovery_ignores_stale_or_corrupt_clean_shutdown_marker)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    char marker[HELPER_PATH_MAX + 16];

    fixture_open_filled(f, 5, 2, 100);
    snprintf(marker, sizeof(marker), "%s/clean", f->log_directory);
    fixture_segment_path(f, 1, ".log", path);
    fixture_close(f, true);
    helper_flip(marker, prng_below(&f->prng, helper_file_size(marker)), 16);
    fixture_open(f);
    assert_false(f->recovery.clean);
    fixture_check(f);
    fixture_close(f, true);
    /* Make the file size differ from the size in the marker. */
    helper_fill(path, helper_file_size(path), "\0\0\0", 3);
    fixture_open(f);
    assert_false(f->recovery.clean);
    assert_false(f->recovery.corrupt);
    assert_false(helper_file_exists(marker));
    fixture_check(f);
}

/* ---- directories and pipes in place of files ---- */

static void make_directory(const char *path)
{
    char inside[HELPER_PATH_MAX + 8];

    assert_int_equal(mkdir(path, 0755), 0);
    snprintf(inside, sizeof(inside), "%s/x", path);
    assert_int_equal(mkdir(inside, 0755), 0);
}

static void make_pipe(const char *path)
{
    assert_int_equal(mkfifo(path, 0600), 0);
}

static void (*const makers[])(const char *path) = {make_directory, make_pipe};

static void replace_with_special_file(const char *path, int kind)
{
    remove(path);
    makers[kind](path);
}

/* A directory or pipe in place of an index, an orphaned index or the marker is moved away or removed. */
TEST(test_recovery_succeeds_if_index_or_marker_is_not_a_regular_file)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    char path[HELPER_PATH_MAX];

    for (int kind = 0; kind < 2; kind++) {
        fixture_close(f, true);
        fixture_segment_path(f, kind == 0 ? inner.second : inner.third, ".idx", path);
        replace_with_special_file(path, kind);
        fixture_segment_path(f, 999999, ".idx", path);
        replace_with_special_file(path, kind);
        snprintf(path, sizeof(path), "%.400s/clean", f->log_directory);
        replace_with_special_file(path, kind);
        fixture_open(f);
        assert_false(f->recovery.corrupt);
        fixture_check(f);
        fixture_reopen(f, true);
        assert_true(f->recovery.clean);
    }
}

/* A directory or pipe in place of a segment counts as a missing segment. */
TEST(test_recovery_reports_corruption_if_segment_is_not_a_regular_file)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);

    for (int i = 0; i < 2; i++) {
        fixture_close(f, false);
        replace_with_special_file(i == 0 ? inner.third_path : inner.second_path, i);
        fixture_expect_corruption(f, i == 0 ? inner.third : inner.second);
        assert_non_null(strstr(f->recovery.corruption, "not a regular file"));
    }
}
