/* The envelope of a state entry (docs/reference/disk-format.md). */
#ifndef QUEUE_TABLE_STATE_ENTRY_H
#define QUEUE_TABLE_STATE_ENTRY_H

#include "proto/bytes.h"

struct state_entry {
    bool is_tied; /* The entry takes effect only if a batch is applied at the next index. */
    const void *table_operations;
    size_t table_size;
    const void *mover_operations;
    size_t mover_size;
};

void state_entry_encode(const struct state_entry *entry, struct bytes *out);
/* The result points into `data`. Returns 0 or ERR_CORRUPT. */
int state_entry_decode(const void *data, size_t size, struct state_entry *entry);

#endif
