/* The envelopes of a state entry and of an engine's snapshot (docs/reference/disk-format.md). */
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
/* The result points into `data`. Returns 0, ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. */
int state_entry_decode(const void *data, size_t size, struct state_entry *entry);

enum { SNAPSHOT_ID_KINDS = 5 };
struct engine_snapshot {
    const void *table, *mover, *tied; /* `tied` is an entry that waits for its batch. */
    size_t table_size, mover_size, tied_size;
    uint64_t tied_index;
    struct {
        const void *data;
        size_t size;
    } ids[SNAPSHOT_ID_KINDS]; /* The recent_ids_snapshot of each enum id_kind. */
};

void engine_snapshot_encode(const struct engine_snapshot *s, struct bytes *out);
/* The result points into `data`. Returns 0, ERR_CORRUPT or ERR_UNSUPPORTED_VERSION. */
int engine_snapshot_decode(const void *data, size_t size, struct engine_snapshot *s);

#endif
