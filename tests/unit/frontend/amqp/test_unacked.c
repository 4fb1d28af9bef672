/* Tests the table of a channel's unsettled deliveries. */
#include "node/frontend/amqp/unacked.h"

#include "tests/runner/c_test.h"

TEST(test_old_deliveries_keep_no_memory_for_settled_ones)
{
    enum { COUNT = 100000, KEPT_EVERY = 10000 };
    struct amqp_unacked u = {0};
    struct amqp_source *source = (void *)&u; /* The table only compares it with NULL. */
    for (uint64_t tag = 1; tag <= COUNT; tag++) {
        amqp_unacked_add(&u, &(struct amqp_delivery){.tag = tag, .source = source});
        if (tag % KEPT_EVERY != 1)
            amqp_unacked_remove(&u, amqp_unacked_from(&u, tag));
    }
    assert_in_range(u.capacity, u.count, 100);
    uint64_t expected = 1;
    for (struct amqp_delivery *d = amqp_unacked_from(&u, 0); d != NULL; d = amqp_unacked_next(&u, d)) {
        assert_int_equal(d->tag, expected);
        assert_ptr_equal(amqp_unacked_from(&u, expected + 1), amqp_unacked_next(&u, d));
        amqp_unacked_remove(&u, d);
        expected += KEPT_EVERY;
    }
    assert_int_equal(expected, COUNT + 1);
    assert_int_equal(u.count, 0);
    amqp_unacked_close(&u);
}
