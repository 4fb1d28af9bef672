/* Bytes that had been synced and are wrong: they are found, the log ends before them, and it is known how far
 * it had reached. */
#include "proto/bytes.h"
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* As after kill -9; all that the log had is known to have been durable. Gives the path of its first segment.
 */
static void crash_with_floor(struct fixture *f, char *path)
{
    fixture_put_floor(f, log_last_index(f->log));
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
}

/* Any flipped bit of a batch at or below the floor, in whatever field, is found and is damage. */
static void flips_below_the_floor_are_damage(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 4, 2, 30);
    size_t size = f->model.entries[2].entry.bytes.size;
    uint64_t last_index = log_last_index(f->log);
    uint64_t end = log_size_bytes(f->log);
    uint64_t third = end - 2 * size; /* of entries 2 .. 5, the 4th */
    crash_with_floor(f, path);
    unsigned char *content = helper_content(path, end);
    struct model whole = f->model;
    struct model_entry *copy = malloc(whole.n * sizeof(*copy));
    size_t known = 0;
    for (size_t i = 0; i < size; i++) {
        fixture_put_floor(f, last_index);
        journal_put_damaged(f->journal, f->options.raft_group_id, false);
        helper_fill(path, 0, content, end);
        helper_flip(path, third + i, (unsigned char)(1u << prng_below(&f->prng, 8)));
        memcpy(copy, whole.entries, whole.n * sizeof(*copy));
        for (size_t k = 0; k < whole.n; k++)
            slice_ref(copy[k].entry.bytes);
        f->model = whole;
        f->model.entries = copy;
        fixture_expect_damage(f, 4);
        /* No entry too early, whatever the bit says; and most bits say nothing of where the next batch
         * begins. */
        uint64_t end_index = fixture_known_end(f);
        assert_true(end_index == 0 || (end_index == last_index && f->recovery.known_end_term == 1));
        known += end_index != 0;
        model_truncate(&f->model, 1);
        fixture_close(f, false);
        assert_int_equal(fixture_count_files(f, ".damaged"), 1);
    }
    assert_true(known > size / 2);
    free(copy);
    free(content);
    f->model = whole;
}

/* What the bytes were is worth less than the replica: nobody could repair it otherwise before there is room.
 */
static void damage_is_cut_off_on_a_full_disk(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 4, 2, 30);
    crash_with_floor(f, path);
    helper_flip(path, 100, 1);
    f->faults.only = ".damaged";
    f->faults.write_error = ERR_NO_SPACE;
    fixture_open(f);
    assert_true(f->recovery.damaged);
    assert_int_equal(fixture_count_files(f, ".damaged"), 0);
}

/* Offsets go on where a damaged size leads to, although an entry is passed over. */
static void a_wrong_size_hides_no_entry(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    unsigned char length[4];

    fixture_open_filled(f, 3, 2, 30);
    uint64_t at = log_size_bytes(f->log);
    fixture_data(f, 2, 30);
    size_t size = f->model.entries[f->model.n - 1].entry.bytes.size;
    fixture_sync(f);
    uint64_t before = log_size_bytes(f->log);
    fixture_barrier(f, 2);
    fixture_sync(f);
    size_t barrier = log_size_bytes(f->log) - before;
    fixture_data(f, 2, 30);
    fixture_sync(f);
    crash_with_floor(f, path);
    store_be32(length, (uint32_t)(size + barrier - 12));
    helper_fill(path, at + 8, length, sizeof(length));
    fixture_expect_damage(f, 5);
    assert_int_equal(fixture_known_end(f), 0);
}

/* A flip, and the end of the file is gone: what remains behind the flip is not all. */
static void an_end_below_the_floor_is_not_known(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 9, 2, 100);
    size_t size = f->model.entries[1].entry.bytes.size;
    uint64_t end = log_size_bytes(f->log);
    crash_with_floor(f, path);
    helper_flip(path, end - 5 * size + 100, 4);
    helper_truncate(path, end - size);
    fixture_expect_damage(f, 6);
    assert_int_equal(fixture_known_end(f), 0);
}

static void flips_of_a_control_batch_are_damage(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open(f);
    fixture_barrier(f, 3);
    fixture_data(f, 1, 50);
    fixture_sync(f);
    crash_with_floor(f, path);
    helper_flip(path, prng_below(&f->prng, BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + 7), 1);
    fixture_expect_damage(f, 1);
    assert_int_equal(log_last_index(f->log), 0);
}

static void zeros_in_place_of_synced_entries_are_damage(void **state)
{
    struct fixture *f = *state;
    static unsigned char zeros[4096];
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 10, 2, 100);
    uint64_t end = log_size_bytes(f->log);
    size_t size = f->model.entries[1].entry.bytes.size;
    crash_with_floor(f, path);
    helper_fill(path, end - 3 * size, zeros, 3 * size);
    fixture_expect_damage(f, 9);
    assert_int_equal(fixture_known_end(f), 0);
    /* Once on record, and cut, the next start goes on from there. */
    fixture_reopen(f, false);
    assert_false(f->recovery.damaged);
    assert_true(fixture_is_marked_damaged(f));
    fixture_check(f);
}

static void a_read_that_finds_damage_stops_the_replica(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    struct log_read_req req;

    fixture_several_segments(f);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 2500, 8);
    f->options.cache_bytes = 0;
    fixture_open(f);
    assert_true(f->recovery.clean); /* sealed segments are trusted until they are read */
    assert_int_equal(fixture_read(f, &req, 0, 100, 1 << 20), ERR_CORRUPT);
    assert_int_equal(f->failures, 1);
    assert_int_equal(f->failure, ERR_CORRUPT);
    assert_true(fixture_is_marked_damaged(f));
    assert_int_equal(log_writable(f->log), ERR_CORRUPT);
}

/* Nothing has been appended since, so that what is lost until the next start tells nothing new. */
static void where_a_log_ended_stays_known_when_its_end_is_lost(void **state)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    struct log_read_req req;
    struct journal_group group;
    char path[HELPER_PATH_MAX];

    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 2500, 8);
    f->options.cache_bytes = 0;
    fixture_open(f);
    uint64_t last = log_last_index(f->log);
    fixture_put_floor(f, last);
    assert_int_equal(fixture_read(f, &req, 0, 100, 1 << 20), ERR_CORRUPT);
    fixture_crash(f);
    for (uint64_t i = inner.third; i <= last; i++) {
        fixture_segment_path(f, i, ".log", path);
        remove(path);
    }
    fixture_open(f);
    assert_true(f->recovery.damaged);
    assert_int_equal(f->recovery.known_end_index, 0);
    journal_get(f->journal, f->options.raft_group_id, &group);
    assert_int_equal(group.known_end_index, last);
    assert_int_equal(group.known_end_term, 1);
    assert_false(group.at_rest);
}

/* Once damage is on record, the next opening checks every byte, whatever indexes and marker say. */
static void known_damage_is_searched_for(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_several_segments(f);
    fixture_sync(f);
    fixture_close(f, true);
    journal_put_damaged(f->journal, f->options.raft_group_id, true);
    fixture_open(f);
    assert_false(f->recovery.clean);
    assert_false(f->recovery.damaged); /* nothing was found after all */
    fixture_check(f);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 2500, 8);
    fixture_open(f);
    assert_true(f->recovery.damaged);
    assert_true(log_last_index(f->log) < f->recovery.damaged_index);
}

static void a_few_entries(struct fixture *f, uint64_t term)
{
    fixture_barrier(f, term);
    fixture_data_at(f, 3, 50, 1000);
    fixture_sync(f);
}

/* What takes the place of entries that were cut for damage may be just as long: no index of the old ones may
 * vouch for it. */
static void a_cut_for_damage_unfinishes_the_index(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open(f);
    a_few_entries(f, 4);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 30, 8);
    journal_put_damaged(f->journal, f->options.raft_group_id, true);
    fixture_open(f);
    assert_true(f->recovery.damaged);
    assert_int_equal(log_last_index(f->log), 0);
    model_truncate(&f->model, 1);
    a_few_entries(f, 6);
    journal_put_damaged(f->journal, f->options.raft_group_id, false);
    fixture_crash(f);
    fixture_open(f);
    assert_int_equal(log_last_term(f->log), 6);
    fixture_check(f);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(flips_below_the_floor_are_damage),
        TEST(damage_is_cut_off_on_a_full_disk),
        TEST(a_wrong_size_hides_no_entry),
        TEST(an_end_below_the_floor_is_not_known),
        TEST(flips_of_a_control_batch_are_damage),
        TEST(zeros_in_place_of_synced_entries_are_damage),
        TEST(a_read_that_finds_damage_stops_the_replica),
        TEST(where_a_log_ended_stays_known_when_its_end_is_lost),
        TEST(known_damage_is_searched_for),
        TEST(a_cut_for_damage_unfinishes_the_index),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
