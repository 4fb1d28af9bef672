/* The replicated state of one __transaction_state partition: the last committed state of each transactional
 * id. Every replica derives it from its snapshot and its log (proto/schema/transaction.proto). */
#ifndef TRANSACTION_ID_TABLE_H
#define TRANSACTION_ID_TABLE_H

#include "node/base/hash.h"
#include "node/transaction/machine.h"
#include "proto/batch.h"

struct id_entry {
    struct transaction transaction;
    int64_t offset; /* Offset of the record that stored it. For a Prepare state, this is the decision. */
    /* Monotonic time at which this replica learned that the id is in its current state. Not replicated. */
    uint64_t since_ns;
    UT_hash_handle hh;
    char id[];
};

enum { ID_OVERHEAD_BYTES = 128 }; /* What an id counts as, without its text, user and partitions. */

/* The capacity that ids take. */
struct id_usage {
    size_t ids;
    size_t unfinished;
    size_t bytes;           /* At least their size in a snapshot. */
    size_t partition_bytes; /* The part of `bytes` for the partitions of their transactions. */
};
struct id_usage id_usage_of(const char *id, const struct transaction *t);
void id_usage_add(struct id_usage *total, struct id_usage part);
void id_usage_subtract(struct id_usage *total, struct id_usage part);

/* A zeroed table is empty. The fields are read-only. */
struct id_table {
    struct id_entry *entries; /* In the order of creation, which is the same on every replica. */
    struct id_usage usage;
};

void id_table_clear(struct id_table *table);
/* Returns the id's entry, or NULL. It is valid until the table changes. */
const struct id_entry *id_table_find(const struct id_table *table, const char *id);
/* Appends the value of the record that stores `t`, which must exist. */
void id_table_encode_value(const struct transaction *t, struct bytes *out);
/* Applies a committed record. Returns 0, or ERR_CORRUPT or ERR_UNSUPPORTED_VERSION without any change. */
int id_table_apply(struct id_table *table, const struct record *record, uint64_t now_ns);
void id_table_snapshot(const struct id_table *table, struct bytes *out);
/* Replaces the contents. Returns 0, or one of these errors and leaves the table empty. */
int id_table_restore(struct id_table *table, const void *bytes, size_t size, uint64_t now_ns);

#endif
