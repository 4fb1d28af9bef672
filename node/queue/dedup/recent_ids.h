/* The replicated state of duplicate detection: the ids that a queue log has accepted within their window
 * (decision 168). The leader (dedup.h) announces the ids of a batch in an *id entry*, a state entry at the
 * index before the batch. Every replica applies it, and keeps the result in its snapshot.
 *
 * This module reads no message, clock or setting, and receives no report of a removal. An id therefore ends
 * only when an id entry expires it, or when its transaction aborts. */
#ifndef QUEUE_DEDUP_RECENT_IDS_H
#define QUEUE_DEDUP_RECENT_IDS_H

#include "node/queue/dedup/id_ring.h"
#include "proto/batch.h"

/* A committed batch with ids whose transaction is open. */
struct undecided_ids {
    int64_t producer_id;
    int16_t producer_epoch;
    int64_t first, end; /* Its offsets. */
};

/* It starts out zeroed. An owner that searches it sets `stored.env`. */
struct recent_ids {
    /* Read-only. */
    struct id_ring stored;
    int64_t latest_ms; /* No stored id has a later time. */

    /* Private. */
    struct id_ring announced; /* Those of the last id entry, until the next batch. */
    uint64_t announced_index;
    struct bytes undecided; /* Of struct undecided_ids. */
};

void recent_ids_clear(struct recent_ids *ids); /* Frees the memory. */

enum { ID_ENTRY_FORMAT = 0x49 };
static inline bool recent_ids_is_entry(const void *entry, size_t size)
{
    return size > 0 && *(const unsigned char *)entry == ID_ENTRY_FORMAT;
}
/* Appends an id entry. It expires the oldest ids with a time up to `expired_ms`, and lowers all times to at
 * most `latest_ms`, which is positive. It adds `announced`, whose offsets are positions in a batch, only if a
 * batch is applied at the next index. */
void recent_ids_encode_entry(int64_t expired_ms, int64_t latest_ms, const struct id_ring *announced,
                             struct bytes *out);
/* Returns 0 or ERR_CORRUPT. */
int recent_ids_apply_entry(struct recent_ids *ids, uint64_t index, const void *entry, size_t size);
/* Applies any data batch or marker. `batch` has `header->size` bytes. */
void recent_ids_apply_batch(struct recent_ids *ids, uint64_t index, const struct batch_header *header,
                            const void *batch);
/* Has the effect of a marker. */
void recent_ids_decide(struct recent_ids *ids, int64_t producer_id, bool commits);
/* Returns the batch of the id at `offset` if its transaction is open, or else NULL. */
const struct undecided_ids *recent_ids_find_undecided(const struct recent_ids *ids, int64_t offset);

/* Appends nothing for the empty state. */
void recent_ids_snapshot(const struct recent_ids *ids, struct bytes *out);
/* Replaces the state. Returns 0 or ERR_CORRUPT. */
int recent_ids_restore(struct recent_ids *ids, const void *state, size_t size);

#endif
