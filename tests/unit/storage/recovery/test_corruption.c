/* Tests that corruption of synced data is detected, that the log is truncated before it, and that its former
 * end is recorded. */
#include "proto/bytes.h"
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Records the entire log as durable and simulates kill -9. Writes the first segment's path to `path`. */
static void crash_when_durable(struct fixture *f, char *path)
{
    fixture_put_durable_index(f, log_last_index(f->log));
    fixture_crash(f);
    fixture_segment_path(f, 1, ".log", path);
}

TEST_FIXTURE(fixture_create, fixture_destroy);

/* A flipped bit in any field of a batch at or below the recorded durable index is reported as corruption. */
TEST(test_recovery_reports_bit_flip_below_durable_index_as_corruption)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 4, 2, 30);
    size_t size = f->model.entries[2].entry.bytes.size;
    uint64_t last_index = log_last_index(f->log);
    uint64_t end = log_size_bytes(f->log);
    uint64_t third = end - 2 * size; /* Position of entry 4, the third data batch. */
    crash_when_durable(f, path);
    unsigned char *content = helper_content(path, end);
    struct model intact = f->model;
    struct model_entry *copy = malloc(intact.n * sizeof(*copy));
    size_t known = 0;
    for (size_t i = 0; i < size; i++) {
        fixture_put_durable_index(f, last_index);
        journal_put_corrupt(f->journal, f->options.raft_group_id, false);
        helper_fill(path, 0, content, end);
        helper_flip(path, third + i, (unsigned char)(1u << prng_below(&f->prng, 8)));
        memcpy(copy, intact.entries, intact.n * sizeof(*copy));
        for (size_t k = 0; k < intact.n; k++)
            slice_ref(copy[k].entry.bytes);
        f->model = intact;
        f->model.entries = copy;
        fixture_expect_corruption(f, 4);
        /* The recorded log end before the corruption must be either exact or unknown. It is usually exact,
         * because after most flips recovery can still find the next batch. */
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
    f->model = intact;
}

/* Recovery does not save a copy of the corrupt bytes, because the repair would then have to wait for disk
 * space. */
TEST(test_recovery_truncates_corrupt_data_even_on_full_disk)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 4, 2, 30);
    crash_when_durable(f, path);
    helper_flip(path, 100, 1);
    f->faults.only = ".damaged";
    f->faults.write_error = ERR_NO_SPACE;
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(fixture_count_files(f, ".damaged"), 0);
}

/* The corrupt size field makes recovery skip a control batch. Control batches use no offsets, so the offsets
 * still look contiguous although an entry was missed. */
TEST(test_recovery_reports_log_end_as_unknown_if_batch_size_is_corrupt)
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
    crash_when_durable(f, path);
    store_be32(length, (uint32_t)(size + barrier - 12));
    helper_fill(path, at + 8, length, sizeof(length));
    fixture_expect_corruption(f, 5);
    assert_int_equal(fixture_known_end(f), 0);
}

/* A bit is flipped and the file is also truncated, so the last intact batch is not the true end. */
TEST(test_recovery_reports_log_end_as_unknown_if_durable_tail_is_missing)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 9, 2, 100);
    size_t size = f->model.entries[1].entry.bytes.size;
    uint64_t end = log_size_bytes(f->log);
    crash_when_durable(f, path);
    helper_flip(path, end - 5 * size + 100, 4);
    helper_truncate(path, end - size);
    fixture_expect_corruption(f, 6);
    assert_int_equal(fixture_known_end(f), 0);
}

TEST(test_recovery_reports_bit_flip_in_control_batch_as_corruption)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open(f);
    fixture_barrier(f, 3);
    fixture_data(f, 1, 50);
    fixture_sync(f);
    crash_when_durable(f, path);
    helper_flip(path, prng_below(&f->prng, BATCH_HEADER_SIZE + BATCH_CONTROL_BODY_SIZE + 7), 1);
    fixture_expect_corruption(f, 1);
    assert_int_equal(log_last_index(f->log), 0);
}

TEST(test_recovery_reports_zeroed_synced_entries_as_corruption)
{
    struct fixture *f = *state;
    static unsigned char zeros[4096];
    char path[HELPER_PATH_MAX];

    fixture_open_filled(f, 10, 2, 100);
    uint64_t end = log_size_bytes(f->log);
    size_t size = f->model.entries[1].entry.bytes.size;
    crash_when_durable(f, path);
    helper_fill(path, end - 3 * size, zeros, 3 * size);
    fixture_expect_corruption(f, 9);
    assert_int_equal(fixture_known_end(f), 0);
    /* The first recovery recorded the corruption and truncated the log, so the next one finds no
     * corruption. */
    fixture_reopen(f, false);
    assert_false(f->recovery.corrupt);
    assert_true(fixture_is_marked_corrupt(f));
    fixture_check(f);
}

TEST(test_read_of_corrupt_batch_fails_the_log)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    struct log_read_req req = {0};

    fixture_several_segments(f);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 2500, 8);
    f->options.cache_bytes = 0;
    fixture_open(f);
    assert_true(f->recovery.clean); /* Sealed segments are trusted until they are read. */
    assert_int_equal(fixture_read(f, &req, 0, 100, 1 << 20), ERR_CORRUPT);
    assert_int_equal(f->failures, 1);
    assert_int_equal(f->failure, ERR_CORRUPT);
    assert_true(fixture_is_marked_corrupt(f));
    assert_int_equal(log_writable(f->log), ERR_CORRUPT);
}

/* The journal has recorded where the log ended before the corruption. Nothing was appended since, so further
 * losses do not invalidate that position. */
TEST(test_log_end_before_corruption_survives_loss_of_last_segments)
{
    struct fixture *f = *state;
    struct inner_segments inner = fixture_several_segments(f);
    struct log_read_req req = {0};
    struct journal_group group;
    char path[HELPER_PATH_MAX];

    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 2500, 8);
    f->options.cache_bytes = 0;
    fixture_open(f);
    uint64_t last = log_last_index(f->log);
    fixture_put_durable_index(f, last);
    assert_int_equal(fixture_read(f, &req, 0, 100, 1 << 20), ERR_CORRUPT);
    fixture_crash(f);
    for (uint64_t i = inner.third; i <= last; i++) {
        fixture_segment_path(f, i, ".log", path);
        remove(path);
    }
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(f->recovery.known_end_index, 0);
    journal_get(f->journal, f->options.raft_group_id, &group);
    assert_int_equal(group.known_end_index, last);
    assert_int_equal(group.known_end_term, 1);
    assert_false(group.is_frozen);
}

/* Once corruption is recorded, the next recovery checks every batch and ignores the indexes and the clean
 * shutdown marker. */
TEST(test_recovery_scans_all_segments_if_log_is_marked_corrupt)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_several_segments(f);
    fixture_sync(f);
    fixture_close(f, true);
    journal_put_corrupt(f->journal, f->options.raft_group_id, true);
    fixture_open(f);
    assert_false(f->recovery.clean);
    assert_false(f->recovery.corrupt); /* The full scan found no corruption. */
    fixture_check(f);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 2500, 8);
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_true(log_last_index(f->log) < f->recovery.corrupt_index);
}

static void append_few_entries(struct fixture *f, uint64_t term)
{
    fixture_barrier(f, term);
    fixture_data_at(f, 3, 50, 1000);
    fixture_sync(f);
}

/* The entries that replace truncated ones may have the same size, so the old index must not be trusted for
 * them. */
TEST(test_recovery_invalidates_index_when_it_truncates_corrupt_segment)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_open(f);
    append_few_entries(f, 4);
    fixture_close(f, true);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, 30, 8);
    journal_put_corrupt(f->journal, f->options.raft_group_id, true);
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(log_last_index(f->log), 0);
    model_truncate(&f->model, 1);
    append_few_entries(f, 6);
    journal_put_corrupt(f->journal, f->options.raft_group_id, false);
    fixture_crash(f);
    fixture_open(f);
    assert_int_equal(log_last_term(f->log), 6);
    fixture_check(f);
}

static void on_gap_appended(struct log_append_req *req, int status)
{
    (void)req;
    assert_int_equal(status, 0);
}

/* Counting the gap as one entry would give an end that is too low, and the replica would vote too freely. */
TEST(test_end_of_log_is_unknown_after_corrupt_gap)
{
    struct fixture *f = *state;
    struct log_append_req req = {.data = NULL};
    char path[HELPER_PATH_MAX];
    struct bytes gap;

    fixture_open_filled(f, 1, 1, 10);
    uint64_t position = log_size_bytes(f->log);
    bytes_init(&gap);
    batch_gap_encode(&gap, &(struct batch_gap){3, 10, 1, 1, 1});
    struct log_entry entries[] = {{3, 1, LOG_GAP, slice_copy(gap.data, gap.size)},
                                  {10, 1, LOG_DATA, helper_batch(f, 1, 1, 1, 10, 0)}};
    log_append(f->log, &req, entries, 2, on_gap_appended);
    slice_unref(&entries[0].bytes);
    slice_unref(&entries[1].bytes);
    bytes_close(&gap);
    fixture_sync(f);
    fixture_crash(f);
    journal_put_durable_index(f->journal, f->options.raft_group_id, 3);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, position + BATCH_GAP_SIZE - 1, 1);
    fixture_open(f);
    assert_true(f->recovery.corrupt);
    assert_int_equal(f->recovery.known_end_index, 0);
}
