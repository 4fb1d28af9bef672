/* The classic consumer groups of one __consumer_offsets partition, as their records say: what a new
 * coordinator goes on from. Pure; the same on every replica, because committed records alone change it. */
#ifndef COORDINATOR_CLASSIC_CLASSIC_TABLE_H
#define COORDINATOR_CLASSIC_CLASSIC_TABLE_H

#include "node/base/hash.h"
#include "proto/classic.pb-c.h"
#include <stdbool.h>
#include <stddef.h>

struct classic_entry {
    char *group;
    Flotilla__ClassicValue *value;
    UT_hash_handle hh;
};

/* All zero is an empty one. */
struct classic_table {
    struct classic_entry *entries;
    size_t bytes; /* that it takes in a snapshot, at most */
};

void classic_table_clear(struct classic_table *t);
/* One record; `value` NULL removes the group. ERR_CORRUPT changes nothing. */
int classic_table_apply(struct classic_table *t, const char *group, const void *value, size_t size);
/* NULL: no such group. */
const Flotilla__ClassicValue *classic_table_find(const struct classic_table *t, const char *group);
/* What this value would add to the table's bytes; 0 when the group's takes as much already. */
size_t classic_table_growth(const struct classic_table *t, const char *group,
                            const Flotilla__ClassicValue *value);

/* The snapshot: entries that reference the table, in no particular order. The array is the caller's to free.
 */
Flotilla__ClassicEntry **classic_table_pack(const struct classic_table *t, size_t *count);
void classic_table_free_packed(Flotilla__ClassicEntry **packed, size_t count);
/* Into an empty table. ERR_CORRUPT leaves it empty. */
int classic_table_unpack(struct classic_table *t, Flotilla__ClassicEntry *const *packed, size_t count);

#endif
