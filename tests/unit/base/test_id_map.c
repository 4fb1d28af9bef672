/* Tests of the hash table for ids. */
#include "node/base/id_map.h"
#include "tests/unit/seed.h"
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { IDS = 3000, STEPS = 200000 };

static void *value_of(uint64_t id)
{
    return (void *)(uintptr_t)(id * 16 + 16); /* The map never dereferences the pointer. */
}

TEST(test_map_finds_value_only_between_add_and_remove)
{
    struct id_map t = {.slots = NULL};
    assert_null(id_map_find(&t, 1));
    id_map_add(&t, 1, value_of(1));
    assert_ptr_equal(id_map_find(&t, 1), value_of(1));
    id_map_remove(&t, 1);
    assert_null(id_map_find(&t, 1));
    id_map_close(&t);
}

/* Compares the map with an array of the ids that it should contain. */
TEST(test_map_matches_reference_after_random_changes)
{
    static bool present[IDS];
    struct id_map t = {.slots = NULL};
    size_t count = 0;
    srand((unsigned)unit_seed());
    for (unsigned i = 0; i < STEPS; i++) {
        uint64_t id = (uint64_t)rand() % IDS;
        if (present[id])
            id_map_remove(&t, id << 20);
        else
            id_map_add(&t, id << 20, value_of(id));
        present[id] = !present[id];
        count += present[id] ? 1 : (size_t)-1;
        assert_int_equal(t.count, count);
        uint64_t other = (uint64_t)rand() % IDS;
        assert_ptr_equal(id_map_find(&t, other << 20), present[other] ? value_of(other) : NULL);
    }
    for (uint64_t id = 0; id < IDS; id++)
        assert_ptr_equal(id_map_find(&t, id << 20), present[id] ? value_of(id) : NULL);
    id_map_close(&t);
}
