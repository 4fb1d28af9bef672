/* Tests the reads around a hole, and its repair. */
#include "node/storage/log/log_holes.h"
#include "proto/batch.h"
#include "tests/unit/storage/helper_recovery.h"

enum { PENDING = 1, BAD_OFFSET = 50, BAD_INDEX = BAD_OFFSET + 2 };

static struct {
    bool is_needed, is_filled, needs_reopening, is_declined;
    struct log_read_req read;
    int status;
} patch;

static bool needs_patch(void *data)
{
    (void)data;
    return patch.is_needed = !patch.is_declined;
}

static void on_patched(void *data, bool needs_reopening)
{
    (void)data;
    patch.is_filled = true;
    patch.needs_reopening = needs_reopening;
}

static void on_read(struct log_read_req *req, int status)
{
    helper_read_close(req);
    patch.status = status;
}

/* Leaves a read waiting for a patch of the first of several segments. */
static int set_up(void **state)
{
    char path[HELPER_PATH_MAX];

    fixture_create(state);
    struct fixture *f = *state;
    f->options.needs_patch = needs_patch;
    f->options.patched = on_patched;
    f->options.segment_bytes = 100000;
    f->options.cache_bytes = 1;
    fixture_open_filled(f, 300, 1, 1000);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, BAD_OFFSET * f->model.entries[1].entry.bytes.size + 500, 1);
    patch.is_needed = patch.is_filled = patch.is_declined = false;
    patch.status = PENDING;
    assert_int_equal(log_read(f->log, &patch.read, BAD_OFFSET, INT64_MAX, 1, on_read), 0);
    RUN_UNTIL(f->env, patch.is_needed);
    patch.is_declined = true;
    return 0;
}

TEST_FIXTURE(set_up, fixture_destroy);

static int offer_entry(struct fixture *f, uint64_t index)
{
    const struct slice batch = f->model.entries[index - 1].entry.bytes;

    return log_patch_offer(f->log, &(struct log_patch_offer){.batches = batch.data, .size = batch.size});
}

static void expect_read(struct fixture *f, int status)
{
    RUN_UNTIL(f->env, patch.status != PENDING);
    assert_int_equal(patch.status, status);
    assert_false(fixture_is_marked_corrupt(f));
}

static int64_t read_from(struct fixture *f, int64_t offset)
{
    struct log_read_req req = {0};
    int status = fixture_read(f, &req, offset, INT64_MAX, 1 << 20);

    helper_read_close(&req);
    return status != 0 ? status : req.next_offset;
}

TEST(test_patch_takes_only_the_batch_of_the_hole)
{
    struct fixture *f = *state;
    const struct log_hole hole = log_patch_needs(f->log);

    assert_true(hole.first_index == BAD_INDEX && hole.end_index == BAD_INDEX + 1);
    assert_int_equal(offer_entry(f, BAD_INDEX + 1), ERR_CONFLICT);
    assert_int_equal(offer_entry(f, BAD_INDEX), 0);
    expect_read(f, 0);
    assert_true(patch.is_filled && !patch.needs_reopening);
    fixture_reopen(f, false);
    fixture_check(f);
}

TEST(test_hole_affects_no_other_read_or_append)
{
    struct fixture *f = *state;

    fixture_data(f, 1, 10);
    fixture_sync(f);
    assert_int_equal(read_from(f, 3), BAD_OFFSET);
    log_patch_abort(f->log);
    expect_read(f, ERR_CORRUPT);
    assert_int_equal(read_from(f, BAD_OFFSET), ERR_CORRUPT);
    assert_true(read_from(f, BAD_OFFSET + 1) > BAD_OFFSET + 1);
    assert_int_equal(log_writable(f->log), 0);
}

static void replace_with_gap(struct fixture *f, struct batch_gap offered)
{
    struct bytes gap = {0};

    batch_gap_encode(&gap, &offered);
    assert_int_equal(
        log_patch_offer(f->log, &(struct log_patch_offer){.batches = gap.data, .size = gap.size}), 0);
    bytes_close(&gap);
    assert_true(patch.needs_reopening);
    fixture_reopen(f, true);
    assert_int_equal(f->recovery.scanned_bytes, 0);
    for (int64_t offset = 0; offset < 300; offset++)
        assert_true(read_from(f, offset) > offset);
}

TEST(test_gap_replaces_the_hole_when_the_log_closes)
{
    replace_with_gap(*state, (struct batch_gap){2, BAD_INDEX + 9, 1, 0, BAD_OFFSET + 9});
}

TEST(test_gap_of_another_term_gets_that_of_the_hole)
{
    replace_with_gap(*state, (struct batch_gap){2, BAD_INDEX + 9, 2, 0, BAD_OFFSET + 9});
}

TEST(test_gap_with_too_low_an_offset_gets_that_of_the_hole)
{
    replace_with_gap(*state, (struct batch_gap){BAD_INDEX, BAD_INDEX + 1, 1, 0, BAD_OFFSET + 1});
}

TEST(test_hole_stays_if_the_disk_is_full)
{
    struct fixture *f = *state;

    f->faults.only = ".log";
    f->faults.write_error = ERR_NO_SPACE;
    assert_int_equal(offer_entry(f, BAD_INDEX), 0);
    expect_read(f, ERR_CORRUPT);
    assert_int_equal(log_writable(f->log), 0);
}

TEST(test_patch_of_part_of_an_unreadable_page_is_written)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    fixture_segment_path(f, 1, ".log", path);
    faults_make_unreadable(&f->faults, path, log_patch_needs(f->log).first_position);
    assert_int_equal(offer_entry(f, BAD_INDEX), 0);
    RUN_UNTIL(f->env, patch.status != PENDING);

    assert_true(patch.is_filled);
    assert_int_equal(faults_unreadable_count(&f->faults, path), 0);
    assert_int_equal(read_from(f, BAD_OFFSET - 1), ERR_CORRUPT);
}

TEST(test_patch_of_truncated_range_is_not_written)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    log_truncate_suffix(f->log, 10);
    RUN_UNTIL(f->env, !log_is_removing(f->log));
    assert_int_equal(offer_entry(f, BAD_INDEX), 0);
    expect_read(f, ERR_OFFSET_OUT_OF_RANGE);
    fixture_segment_path(f, 1, ".log", path);
    assert_int_equal(helper_file_size(path), log_size_bytes(f->log));
}

TEST(test_no_flush_follows_the_failed_sync_of_a_patch)
{
    struct fixture *f = *state;

    f->faults.only = "00001.log";
    f->faults.sync_error = ERR_IO;
    assert_int_equal(offer_entry(f, BAD_INDEX), 0);
    uint64_t durable_index = log_durable_index(f->log);
    fixture_data(f, 1, 10);
    RUN_UNTIL(f->env, f->append_status == ERR_IO && patch.status != PENDING);
    assert_int_equal(log_durable_index(f->log), durable_index);
}

TEST(test_log_fails_if_its_patch_cannot_be_read)
{
    struct fixture *f = *state;

    f->faults.only = "00001.log";
    f->faults.read_error = ERR_IO;
    assert_int_equal(offer_entry(f, BAD_INDEX), 0);
    RUN_UNTIL(f->env, patch.is_filled || log_writable(f->log) != 0);
    assert_int_equal(log_writable(f->log), ERR_IO);
    assert_false(patch.is_filled);
    RUN_UNTIL(f->env, patch.status != PENDING);
}
