/* What is right on the disk, and read wrongly or not at all. */
#include "tests/unit/storage/helper_recovery.h"
#include <stdio.h>

/* True: fewer reads than that were needed. */
static bool open_with_wrong_bit(struct fixture *f, unsigned read)
{
    f->faults.misread = (struct misread){.countdown = read, .place = prng_next(&f->prng)};
    fixture_open(f);
    bool is_over = f->faults.misread.countdown > 0;
    f->faults.misread = (struct misread){0};
    assert_false(f->recovery.damaged);
    assert_int_equal(f->recovery.torn_bytes, 0);
    fixture_check(f);
    fixture_crash(f);
    return is_over;
}

/* Whichever read it is, and whether it decides about the log's end or copies what is kept. */
static void one_wrong_bit_on_the_way_from_the_disk_loses_nothing(void **state)
{
    enum { PLACES = 8 };
    struct fixture *f = *state;
    bool is_over = false;

    f->options.segment_bytes = 16 * 1024;
    fixture_open_filled(f, 30, 2, 500);
    fixture_crash(f);
    for (unsigned read = 1; !is_over; read++) {
        for (int i = 0; i < PLACES; i++) {
            fixture_put_floor(f, 20);
            is_over = open_with_wrong_bit(f, read);
            open_with_wrong_bit(f, 0); /* it was not written back either */
        }
    }
}

/* Nor does one that fails: the log is not opened then, or it is whole. Without an index file, the first batch
 * of all tells where the log begins. */
static void one_read_that_fails_loses_nothing(void **state)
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
        assert_false(f->recovery.damaged);
        fixture_check(f);
        fixture_crash(f);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, fixture_create, fixture_destroy)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(one_wrong_bit_on_the_way_from_the_disk_loses_nothing),
        TEST(one_read_that_fails_loses_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
