/* Tests recovery when intact data on the disk is read incorrectly or cannot be read. */
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>

/* Opens the log with a bit flip in the given read. Returns true if recovery needed fewer reads than that. */
static bool open_with_wrong_bit(struct fixture *f, unsigned read)
{
    f->faults.misread = (struct misread){.countdown = read, .byte = prng_next(&f->prng)};
    fixture_open(f);
    bool is_over = f->faults.misread.countdown > 0;
    f->faults.misread = (struct misread){0};
    assert_false(f->recovery.corrupt);
    assert_int_equal(f->recovery.torn_bytes, 0);
    fixture_check(f);
    fixture_crash(f);
    return is_over;
}

TEST_FIXTURE(fixture_create, fixture_destroy);

/* Injects a bit flip into each read of recovery in turn: the reads that find the end of the log, and the
 * reads of data that is then rewritten. */
TEST(test_recovery_loses_nothing_if_bit_flips_during_read)
{
    enum { POSITIONS = 8 };
    struct fixture *f = *state;
    bool is_over = false;

    f->options.segment_bytes = 16 * 1024;
    fixture_open_filled(f, 30, 2, 500);
    fixture_crash(f);
    for (unsigned read = 1; !is_over; read++) {
        for (int i = 0; i < POSITIONS; i++) {
            fixture_put_durable_index(f, 20);
            is_over = open_with_wrong_bit(f, read);
            open_with_wrong_bit(f, 0); /* The flipped bit must not have been written back. */
        }
    }
}

/* After a failed read, the log either fails to open or is intact. The index is removed, so the start offset
 * must be read from the first batch. */
TEST(test_recovery_loses_nothing_if_one_read_fails)
{
    struct fixture *f = *state;
    char path[HELPER_PATH_MAX];
    bool is_over = false;

    fixture_open(f);
    fixture_reset(f, 100, 3, 5000);
    for (int i = 0; i < 5; i++)
        fixture_data(f, 2, 500);
    fixture_sync(f);
    fixture_crash(f);
    for (unsigned read = 1; !is_over; read++) {
        fixture_segment_path(f, 100, ".idx", path);
        remove(path);
        f->faults.misread = (struct misread){.countdown = read, .error = ERR_IO};
        fixture_try_open(f);
        is_over = f->faults.misread.countdown > 0;
        f->faults.misread = (struct misread){0};
        if (f->open_status != 0)
            fixture_open(f);
        assert_false(f->recovery.corrupt);
        fixture_check(f);
        fixture_crash(f);
    }
}
