/* Presents the result of a partition's read as the queue engine expects it. A hole is a range of offsets
 * without a message: markers, aborted batches, and the batches that compaction has removed or emptied. Each
 * hole becomes one batch without records, so the engine needs to know neither transactions nor gaps. */
#ifndef QUEUE_LOG_HOLES_H
#define QUEUE_LOG_HOLES_H

#include "node/base/buf.h"
#include "node/partition/removal/offset_set.h"
#include "proto/batch.h"

/* A read that ends at or below the last stable offset, unless it counts no batch as aborted. */
struct stable_read {
    int64_t offset; /* The requested one. */
    const struct slice *slices;
    unsigned count;
    /* Called for transactional data batches only. */
    bool (*is_aborted)(void *data, const struct batch_header *header);
    void *data;
    const struct offset_set *skips; /* partition_skips. These offsets become a skip instead of a hole. */
    int64_t start_offset;           /* Of the log. */
};

/* Returns true if the read has a missing or thinned batch, or a batch of a transaction. Otherwise the engine
 * can use it as it is, unless it has skipped offsets. */
bool holes_are_possible(const struct stable_read *read);
/* Returns consecutive batches, of which the first contains the requested offset. The caller releases the
 * `*count` slices and frees the array. */
struct slice *holes_fill(const struct stable_read *read, unsigned *count);

#endif
