/* Tests the sorted set of ids. */
#include "node/base/id_set.h"

#include "tests/runner/c_test.h"

TEST(test_ids_added_in_any_order_are_sorted_and_distinct)
{
    static const uint32_t added[] = {7, UINT32_MAX, 2, 7, 5, 2}, sorted[] = {2, 5, 7, UINT32_MAX};
    struct id_set set = {0};
    assert_false(id_set_has(&set, 7));
    for (size_t i = 0; i < sizeof added / sizeof added[0]; i++)
        id_set_add(&set, added[i]);
    assert_int_equal(set.count, 4);
    assert_memory_equal(set.ids, sorted, sizeof sorted);
    for (uint32_t id = 0; id < 10; id++)
        assert_int_equal(id_set_has(&set, id), id == 2 || id == 5 || id == 7);
    id_set_close(&set);
    assert_false(id_set_has(&set, 7));
}
