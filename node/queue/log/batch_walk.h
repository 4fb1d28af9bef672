/* Iterates over the batches in the slices that a read of a queue log returns. */
#ifndef QUEUE_LOG_BATCH_WALK_H
#define QUEUE_LOG_BATCH_WALK_H

#include "node/base/buf.h"
#include "proto/batch.h"
#include "proto/record.h"

/* The caller sets `slices` and `count`, and zeroes the rest. */
struct batch_walk {
    const struct slice *slices;
    unsigned count;
    size_t position;
};

/* Finds the next data batch. `batch` holds no reference of its own. Returns false at the end, which a
 * malformed header also marks. */
static inline bool batch_walk_next(struct batch_walk *walk, struct batch_header *header, struct slice *batch)
{
    while (walk->count > 0) {
        size_t left = walk->slices->size - walk->position;
        if (left == 0) {
            *walk = (struct batch_walk){walk->slices + 1, walk->count - 1, 0};
            continue;
        }
        unsigned char *data = walk->slices->data + walk->position;
        if (batch_header_decode(data, left, left, header) != 0)
            return false;
        walk->position += header->size;
        *batch = (struct slice){walk->slices->owner, data, header->size};
        if (!batch_is_control(header) && header->last_offset_delta >= 0)
            return true;
    }
    return false;
}

/* Passes over the next record of a batch, and returns its offset delta, or -1 if it is malformed. */
static inline int64_t next_offset_delta(struct reader *records)
{
    struct record_fields fields;
    return record_read(records, &fields) ? fields.offset_delta : -1;
}

#endif
