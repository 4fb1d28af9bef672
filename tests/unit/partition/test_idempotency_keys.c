/* Tests that idempotency keys survive a snapshot, expire, and never affect real producers. */
#include "node/partition/internal.h"
#include "tests/unit/partition/helper_partition.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define KEY PRODUCER_ID_FIRST_KEY

static void assert_write(struct fixture *f, int64_t producer_id, int32_t sequence, int status, int64_t offset)
{
    struct produce p;
    produce(f, &p, &(struct batch_spec){.producer_id = producer_id, .sequence = sequence}, ACKS_ALL);
    commit_all(f);
    assert_response(&p, status, offset);
}

static void expire_after(struct fixture *f, uint64_t minutes)
{
    fake_env_advance(&f->env, minutes * 60 * 1000);
    producers_expire_idle(f->partition);
    commit_all(f);
}

static void test_key_survives_snapshot_and_expires_without_the_producers(void **state)
{
    struct fixture *f = *state;
    assert_write(f, 9, 0, 0, 0);
    assert_write(f, KEY, 0, 0, 1);
    fixture_snapshot_and_restore(f);
    expire_after(f, 9);
    assert_write(f, KEY, 0, 0, 1);
    expire_after(f, 2);
    assert_write(f, KEY, 0, 0, 2);
    assert_write(f, 9, 0, 0, 0);
    /* An expired producer with a higher id would let this one start at any sequence. */
    assert_write(f, 10, 5, ERR_OUT_OF_ORDER_SEQUENCE, -1);
}

static void test_keys_at_their_limit_leave_the_producers_their_memory(void **state)
{
    enum { PRODUCERS_MAX = 4 };
    struct fixture *f = *state;
    f->broker->options.producer_state_bytes = PRODUCERS_MAX * PRODUCER_ENTRY_BYTES;
    assert_write(f, KEY, 0, 0, 0);
    assert_write(f, KEY + 1, 0, 0, 1);
    assert_write(f, KEY + 2, 0, ERR_TOO_MANY_PRODUCERS, -1);
    assert_write(f, KEY, 0, 0, 0);
    for (int64_t id = 0; id < PRODUCERS_MAX - 1; id++)
        assert_write(f, id, 0, 0, 2 + id);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_key_survives_snapshot_and_expires_without_the_producers,
                                        fixture_setup, fixture_teardown),
        cmocka_unit_test_setup_teardown(test_keys_at_their_limit_leave_the_producers_their_memory,
                                        fixture_setup, fixture_teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
