/* Tests that the hash tables resist keys chosen to collide. */
#include "node/base/hash.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

struct item {
    int64_t id;
    UT_hash_handle hh;
};

/* Returns the next id that collides under uthash's default function. With that function all such ids share a
 * bucket, and the table stops growing after two ineffective doublings. */
static int64_t next_colliding_id(int64_t id)
{
    unsigned hash;
    do {
        id++;
        HASH_JEN(&id, sizeof(id), hash);
    } while (hash % 128 != 0);
    return id;
}

TEST(test_hash_chains_stay_short_for_keys_chosen_to_collide)
{
    enum { ITEMS = 16384, LONGEST_CHAIN = 100 };
    static struct item items[ITEMS];
    struct item *table = NULL;
    for (unsigned i = 0; i < ITEMS; i++) {
        items[i].id = next_colliding_id(i > 0 ? items[i - 1].id : 0);
        HASH_ADD(hh, table, id, sizeof(items[i].id), &items[i]);
    }
    for (unsigned i = 0; i < table->hh.tbl->num_buckets; i++)
        assert_in_range(table->hh.tbl->buckets[i].count, 0, LONGEST_CHAIN);
    HASH_CLEAR(hh, table);
}
