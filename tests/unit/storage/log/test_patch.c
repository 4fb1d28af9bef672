/* Tests the repair of a corrupt range in place. */
#include "node/storage/log/log_holes.h"
#include "proto/batch.h"
#include "tests/unit/storage/helper_recovery.h"

enum { PENDING = 1, BAD_OFFSET = 50 };

static struct {
    uint64_t from_index, to_index;
    struct log_read_req read;
    int status;
} patch;

static bool needs_patch(void *data, uint64_t from_index, uint64_t to_index, size_t size)
{
    (void)data;
    assert_in_range(size, 1, 40000);
    patch.from_index = from_index;
    patch.to_index = to_index;
    return true;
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
    f->options.segment_bytes = 100000;
    f->options.cache_bytes = 1;
    fixture_open_filled(f, 300, 1, 1000);
    fixture_segment_path(f, 1, ".log", path);
    helper_flip(path, BAD_OFFSET * f->model.entries[1].entry.bytes.size + 500, 1);
    patch.from_index = 0;
    patch.status = PENDING;
    assert_int_equal(log_read(f->log, &patch.read, BAD_OFFSET, INT64_MAX, 1, on_read), 0);
    RUN_UNTIL(f->env, patch.from_index != 0);
    return 0;
}

/* With `differs`, the last batch is valid and has the same size, offset and term, but another value. */
static bool offer(struct fixture *f, bool differs)
{
    struct bytes batches = {0};
    struct batch_header header;
    struct slice last = {0};

    for (uint64_t index = patch.from_index; index <= patch.to_index; index++) {
        last = f->model.entries[index - 1].entry.bytes;
        bytes_append(&batches, last.data, last.size);
    }
    assert_int_equal(batch_header_decode(last.data, last.size, last.size, &header), 0);
    batches.data[batches.size - 10] ^= differs;
    batch_seal(batches.data + batches.size - last.size, &header);
    bool is_taken = log_patch_offer(f->log, batches.data, batches.size);
    bytes_close(&batches);
    return is_taken;
}

static void expect_read(struct fixture *f, int status)
{
    RUN_UNTIL(f->env, patch.status != PENDING);
    assert_int_equal(patch.status, status);
    assert_int_equal(fixture_is_marked_corrupt(f), status == ERR_CORRUPT);
}

static void test_patch_takes_only_identical_batches(void **state)
{
    struct fixture *f = *state;

    assert_false(offer(f, true));
    assert_true(offer(f, false));
    expect_read(f, 0);
    fixture_reopen(f, false);
    fixture_check(f);
}

static void test_pending_patch_delays_no_other_read_or_append(void **state)
{
    struct fixture *f = *state;
    struct log_read_req other = {0};

    fixture_data(f, 1, 10);
    fixture_sync(f);
    assert_int_equal(fixture_read(f, &other, 3, INT64_MAX, 1), 0);
    helper_read_close(&other);
    log_patch_abort(f->log);
    expect_read(f, ERR_CORRUPT);
}

static void test_patch_on_full_disk_marks_the_log_as_corrupt(void **state)
{
    struct fixture *f = *state;

    f->faults.only = ".log";
    f->faults.write_error = ERR_NO_SPACE;
    assert_true(offer(f, false));
    expect_read(f, ERR_CORRUPT);
}

static void test_patch_of_truncated_range_is_not_written(void **state)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];

    log_truncate_suffix(f->log, 10);
    RUN_UNTIL(f->env, !log_is_removing(f->log));
    assert_true(offer(f, false));
    expect_read(f, ERR_OFFSET_OUT_OF_RANGE);
    fixture_segment_path(f, 1, ".log", path);
    assert_int_equal(helper_file_size(path), log_size_bytes(f->log));
}

static void test_no_flush_follows_the_failed_sync_of_a_patch(void **state)
{
    struct fixture *f = *state;

    f->faults.only = "00001.log";
    f->faults.sync_error = ERR_IO;
    assert_true(offer(f, false));
    uint64_t durable_index = log_durable_index(f->log);
    fixture_data(f, 1, 10);
    RUN_UNTIL(f->env, f->append_status == ERR_IO && patch.status != PENDING);
    assert_int_equal(log_durable_index(f->log), durable_index);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_patch_takes_only_identical_batches),
        TEST(test_pending_patch_delays_no_other_read_or_append),
        TEST(test_patch_on_full_disk_marks_the_log_as_corrupt),
        TEST(test_patch_of_truncated_range_is_not_written),
        TEST(test_no_flush_follows_the_failed_sync_of_a_patch),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
