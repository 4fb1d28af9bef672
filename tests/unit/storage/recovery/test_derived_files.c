/* Indexes and the marker of a clean end can be made anew: whatever happens to them, the log is the same. */
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

/* Index files are derived: whatever happens to them, the log is the same. */
static void index_files_are_rebuilt(void **state)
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
        assert_false(f->recovery.damaged);
        fixture_check(f);
        fixture_random(f, 5);
        fixture_sync(f);
    }
}

/* A batch's checksum leaves out its base offset: nothing but its place tells that it is wrong. The very first
 * one has none before it, and offset 0 is where every log has begun. */
static void the_first_of_all_segments_begins_at_0(void **state)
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

static void leftovers_of_a_died_creation_are_removed(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 5, 2, 100);
    fixture_crash(f);
    fixture_segment_path(f, 999, ".idx", path);
    helper_fill(path, 0, "junk", 4);
    fixture_open(f);
    assert_false(f->recovery.damaged);
    assert_false(helper_file_exists(path));
    fixture_check(f);
}

static void a_stale_or_broken_marker_is_not_believed(void **state)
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
    /* A file that is not the size that the marker knows. */
    helper_fill(path, helper_file_size(path), "\0\0\0", 3);
    fixture_open(f);
    assert_false(f->recovery.clean);
    assert_false(f->recovery.damaged);
    assert_false(helper_file_exists(marker));
    fixture_check(f);
}

/* ---- what is no file ---- */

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

static void put_in_place(const char *path, int kind)
{
    remove(path);
    makers[kind](path);
}

/* An index is made anew, and what stood in its place set aside; likewise the marker, and what belongs to no
 * segment. */
static void what_is_no_file_does_not_stand_in_the_way(void **state)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    char path[HELPER_PATH_MAX];

    for (int kind = 0; kind < 2; kind++) {
        fixture_close(f, true);
        fixture_segment_path(f, kind == 0 ? inner.second : inner.third, ".idx", path);
        put_in_place(path, kind);
        fixture_segment_path(f, 999999, ".idx", path);
        put_in_place(path, kind);
        snprintf(path, sizeof(path), "%.400s/clean", f->log_directory);
        put_in_place(path, kind);
        fixture_open(f);
        assert_false(f->recovery.damaged);
        fixture_check(f);
        fixture_reopen(f, true);
        assert_true(f->recovery.clean);
    }
}

/* In place of a segment it is as good as none. */
static void what_is_no_file_is_no_segment(void **state)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);

    for (int i = 0; i < 2; i++) {
        fixture_close(f, false);
        put_in_place(i == 0 ? inner.third_path : inner.second_path, i);
        fixture_expect_damage(f, i == 0 ? inner.third : inner.second);
        assert_non_null(strstr(f->recovery.message, "not a regular file"));
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(index_files_are_rebuilt),
        TEST(the_first_of_all_segments_begins_at_0),
        TEST(leftovers_of_a_died_creation_are_removed),
        TEST(a_stale_or_broken_marker_is_not_believed),
        TEST(what_is_no_file_does_not_stand_in_the_way),
        TEST(what_is_no_file_is_no_segment),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
