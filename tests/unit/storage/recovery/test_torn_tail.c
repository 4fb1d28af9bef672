/* Tests that an interrupted write at the end of a log is discarded and not reported as corruption. */
#include "node/storage/journal/journal_doubt.h"
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <stdlib.h>

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_recovery_discards_last_batch_torn_at_any_byte)
{
    struct fixture *f = *state;
    static unsigned char zeros[4096];
    char path[HELPER_PATH_MAX];
    char saved[HELPER_PATH_MAX + 8];

    fixture_open_filled(f, 3, 2, 40);
    size_t last = f->model.entries[f->model.n - 1].entry.bytes.size;
    uint64_t end = log_size_bytes(f->log);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
    snprintf(saved, sizeof(saved), "%s.saved", path);
    unsigned char *content = helper_content(path, end);
    fixture_put_durable_index(f, 3);
    model_truncate(&f->model, f->model.n);
    /* The batch ends in zeros: the last record's header count, and possibly the end of its random value.
     * Zeroing those bytes would not change it. */
    size_t intact = last;
    while (content[end - last + intact - 1] == 0)
        intact--;
    for (size_t kept = 0; kept < intact; kept++) {
        helper_fill(path, 0, content, end);
        helper_fill(path, end - last + kept, zeros, last - kept);
        fixture_open(f);
        assert_int_equal(f->recovery.corrupt, false);
        /* The batch starts with seven zero bytes, so a shorter remainder looks like unused space. */
        assert_int_equal(f->recovery.torn_bytes > 0, kept >= 8);
        fixture_check_state(f);
        fixture_close(f, false);
        assert_int_equal(fixture_count_files(f, ".damaged"), 0);
    }
    free(content);
    fixture_open(f);
    fixture_data(f, 1, 10);
    fixture_sync(f);
    fixture_check(f);
}

TEST(test_recovery_loses_only_last_batch_if_file_ends_inside_it)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 3, 2, 40);
    size_t last = f->model.entries[f->model.n - 1].entry.bytes.size;
    uint64_t end = log_size_bytes(f->log);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
    helper_truncate(path, end - 1);
    fixture_put_durable_index(f, 3);
    model_truncate(&f->model, f->model.n);
    for (size_t kept = last - 1; kept > 0; kept -= kept > 10 ? 7 : 1) {
        fixture_open(f);
        assert_false(f->recovery.corrupt);
        fixture_check(f);
        fixture_close(f, false);
        assert_int_equal(helper_file_size(path), end - last);
        helper_fill(path, end - last, "garbage garbage garbage", kept < 20 ? kept : 20);
    }
}

TEST(test_recovery_discards_garbage_after_last_batch)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    char garbage[3000];

    fixture_open_filled(f, 5, 2, 100);
    uint64_t end = log_size_bytes(f->log);
    fixture_crash(f);
    for (size_t i = 0; i < sizeof(garbage); i++)
        garbage[i] = (char)(1 + prng_below(&f->prng, 255));
    fixture_segment_path(f, 1, ".log", path);
    helper_fill(path, end, garbage, sizeof(garbage));
    fixture_open(f);
    assert_int_equal(f->recovery.torn_bytes, sizeof(garbage));
    assert_false(f->recovery.corrupt);
    fixture_check(f);
    fixture_random(f, 20);
    fixture_sync(f);
    fixture_check(f);
}

/* Simulates kill -9 with no recorded durable index, and flips a bit in batch number `back` from the end.
 * Returns the batch size. */
static size_t crash_and_flip(struct fixture *f, unsigned back)
{
    char path[HELPER_PATH_MAX];
    size_t size = f->model.entries[1].entry.bytes.size;
    uint64_t end = log_size_bytes(f->log);

    fixture_crash(f);
    fixture_put_durable_index(f, 0);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, end - back * size + 200, 4);
    return size;
}

TEST(test_recovery_treats_invalid_batch_in_last_flush_as_torn_tail)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 1 << 20;
    fixture_open_filled(f, 40, 2, 1000);
    size_t size = crash_and_flip(f, 10);
    fixture_open(f);
    assert_false(f->recovery.corrupt);
    /* The trailing zeros of the last batch are not counted. */
    assert_in_range(f->recovery.torn_bytes, 10 * size - 8, 10 * size - 1);
    model_truncate(&f->model, 32);
    fixture_check(f);
}

/* The count must never be too low. It is exact unless the bit is in a batch's header. */
TEST(test_doubt_covers_the_last_flush_whichever_bit_is_flipped)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 3, 2, 40);
    size_t size = f->model.entries[1].entry.bytes.size;
    uint64_t end = log_size_bytes(f->log), last = log_last_index(f->log);
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
    unsigned char *content = helper_content(path, end);
    for (size_t at = 0; at < 2 * size; at += at % size < BATCH_HEADER_SIZE ? 1 : 13) {
        helper_fill(path, 0, content, end);
        helper_flip(path, end - 2 * size + at, at % 8);
        journal_clear_doubt(f->journal, f->options.raft_group_id);
        fixture_put_durable_index(f, last - 2);
        fixture_open(f);
        uint64_t index = journal_get_doubt(f->journal, f->options.raft_group_id).index;
        assert_false(f->recovery.corrupt);
        if (log_last_index(f->log) < last)
            assert_in_range(index, last, at % size < BATCH_HEADER_SIZE ? last + 8 : last);
        fixture_close(f, false);
    }
    free(content);
}

/* The distance to the next valid batch exceeds the size of one flush. The invalid batch must therefore have
 * been synced, and cannot be a torn write. */
TEST(test_recovery_treats_invalid_batch_before_last_flush_as_corruption)
{
    struct fixture *f = *state;
    char index[HELPER_PATH_MAX];

    f->options.segment_bytes = 64 << 20;
    fixture_open_filled(f, 40, 1, 500000);
    crash_and_flip(f, 38);
    fixture_segment_path(f, 1, ".idx", index);
    helper_truncate(index, 0); /* A power failure may lose all checkpoints. */
    fixture_expect_corruption(f, 4);
}

/* The durable index is normally recorded after a delay. A node that always crashes within a second of
 * starting would never record it. */
TEST(test_recovery_records_durable_index_immediately)
{
    struct fixture *f = *state;
    struct journal_group group;

    fixture_open_filled(f, 5, 2, 100);
    journal_get(f->journal, f->options.raft_group_id, &group);
    assert_int_equal(group.recorded_durable_index, 0);
    fixture_crash(f);
    fixture_put_durable_index(f, 0);
    fixture_open(f);
    journal_get(f->journal, f->options.raft_group_id, &group);
    assert_int_equal(group.recorded_durable_index, log_last_index(f->log));
}
