/* Compares lease sets with a plain table of members. */
#include "node/base/prng.h"
#include "node/service/queues/consume/lease_set.h"

#include "tests/runner/c_test.h"

enum { SEED = 5, STEPS = 5000, OFFSETS = 48, DELIVERIES = 2, COUNT_MAX = 8 };

static bool members[DELIVERIES][OFFSETS + COUNT_MAX];

/* The set must also use as few ranges as possible. */
static void check(const struct lease_set *set)
{
    size_t size = 0, ranges = 0;
    for (uint32_t delivery = 0; delivery < DELIVERIES; delivery++) {
        for (int64_t offset = 0; offset < OFFSETS + COUNT_MAX; offset++) {
            bool is_member = members[delivery][offset];
            assert_int_equal(lease_set_overlaps(set, (struct lease_range){offset, 1, delivery}), is_member);
            size += is_member;
            ranges += is_member && (offset == 0 || !members[delivery][offset - 1]);
        }
    }
    assert_int_equal(set->size, size);
    assert_int_equal(set->range_count, ranges);
}

static void take_all(struct lease_set *set, struct lease_range range)
{
    struct lease_range taken;
    while (lease_set_take(set, range, &taken)) {
        assert_true(taken.first >= range.first && taken.first + taken.count <= range.first + range.count);
        for (uint32_t i = 0; i < taken.count; i++) {
            assert_true(members[taken.delivery][taken.first + i]);
            members[taken.delivery][taken.first + i] = false;
        }
    }
    for (uint32_t i = 0; i < range.count; i++)
        assert_false(members[range.delivery][range.first + i]);
}

TEST(test_lease_set_after_random_changes_matches_table)
{
    struct lease_set set = {0};
    struct prng prng;
    prng_init(&prng, SEED);
    for (unsigned step = 0; step < STEPS; step++) {
        struct lease_range range = {.first = (int64_t)prng_below(&prng, OFFSETS)};
        range.count = (uint32_t)prng_below(&prng, COUNT_MAX);
        range.delivery = (uint32_t)prng_below(&prng, DELIVERIES);
        if (prng_below(&prng, 2) == 0) {
            take_all(&set, range);
        } else {
            lease_set_add(&set, range);
            for (uint32_t i = 0; i < range.count; i++)
                members[range.delivery][range.first + i] = true;
        }
        check(&set);
    }
    lease_set_clear(&set);
}
