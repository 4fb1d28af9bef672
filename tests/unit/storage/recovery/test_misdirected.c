/* Tests recovery after a misdirected write that begins inside a batch's header. The batch then keeps its base
 * offset but has the CRC and the records of another batch, so it passes every check of its own. */
#include "tests/unit/storage/helper_recovery.h"
#include <stdlib.h>

enum {
    SECTOR = 512,
    VICTIM = 3,       /* Index of the entry whose header contains the sector boundary. */
    VALUE_SIZE = 100, /* The victim and all later batches have the same size. */
    LATER_BATCHES = 12,
};

struct victim {
    char path[HELPER_PATH_MAX];
    uint64_t position;
    size_t size;
};

static size_t data_batch_size(struct fixture *f, size_t value_size)
{
    struct slice batch = helper_batch(f, 0, 1, 1, value_size, 1000);
    size_t size = batch.size;

    slice_unref(&batch);
    return size;
}

/* Writes a log in which the second sector begins `boundary` bytes into the victim, and simulates kill -9. */
static struct victim write_log(struct fixture *f, size_t boundary, uint64_t durable_index)
{
    struct victim v = {.position = SECTOR - boundary, .size = data_batch_size(f, VALUE_SIZE)};

    fixture_open_filled(f, 0, 0, 0);
    fixture_data(f, 1, v.position - log_size_bytes(f->log) - (v.size - VALUE_SIZE));
    fixture_sync(f);
    assert_int_equal(log_size_bytes(f->log), v.position);
    for (unsigned i = 0; i <= LATER_BATCHES; i++)
        fixture_data(f, 1, VALUE_SIZE);
    fixture_sync(f);
    fixture_crash(f);
    fixture_put_durable_index(f, durable_index);
    fixture_segment_path(f, 1, ".log", v.path);
    return v;
}

/* Overwrites the second sector with the bytes that are five batches later. */
static void misdirect(const struct victim *v)
{
    size_t source = SECTOR + 5 * v->size;
    unsigned char *content = helper_content(v->path, source + SECTOR);

    helper_fill(v->path, SECTOR, content + source, SECTOR);
    free(content);
}

TEST_FIXTURE(fixture_create, fixture_destroy);

TEST(test_recovery_discards_batch_with_records_of_another_batch)
{
    struct fixture *f = *state;
    struct victim v = write_log(f, 14, VICTIM + LATER_BATCHES);

    misdirect(&v);
    fixture_expect_corruption(f, VICTIM);
    fixture_reopen(f, true);
    fixture_check(f);
}

TEST(test_recovery_discards_batch_with_records_of_another_batch_in_sealed_segment)
{
    struct fixture *f = *state;

    f->options.segment_bytes = 2048;
    struct victim v = write_log(f, 17, VICTIM + LATER_BATCHES);
    assert_true(fixture_count_files(f, ".log") > 1);
    misdirect(&v);
    journal_put_corrupt(f->journal, f->options.raft_group_id, true); /* As after a failed read. */
    fixture_expect_corruption(f, VICTIM);
}

TEST(test_recovery_keeps_batch_if_sector_begins_in_its_protected_bytes)
{
    struct fixture *f = *state;
    struct victim v = write_log(f, 21, VICTIM + LATER_BATCHES);

    helper_flip(v.path, v.position + v.size + 7, 0x40); /* The next batch's base offset. */
    fixture_expect_corruption(f, VICTIM + 1);
}

TEST(test_recovery_keeps_batch_if_next_batch_is_corrupt_but_in_place)
{
    struct fixture *f = *state;
    struct victim v = write_log(f, 14, VICTIM + LATER_BATCHES);

    helper_flip(v.path, v.position + v.size + BATCH_HEADER_SIZE, 1);
    fixture_expect_corruption(f, VICTIM + 1);
}

/* A torn write can also leave a header with a wrong base offset, and the entry before it may have been
 * acknowledged. */
TEST(test_recovery_keeps_batch_before_torn_tail)
{
    struct fixture *f = *state;
    struct victim v = write_log(f, 14, VICTIM);

    helper_flip(v.path, v.position + v.size + 7, 0x40);
    fixture_expect_unsynced_end(f, VICTIM);
}
