/* Limits the memory of each user's reads that are larger than their callers have reserved.
 *
 * A read returns at least one batch, whose size is known only then. Such a batch counts from before it is
 * read until its buffer has no other reference, so callers need not report when they have sent it. */
#ifndef PARTITION_LARGE_READS_H
#define PARTITION_LARGE_READS_H

#include "node/env/env.h"

/* Batches up to this size do not count. It is above what clients send by default. */
enum { LARGE_READ_BYTES = 2 * 1024 * 1024 };

struct large_read;

/* A zeroed struct is empty. All fields are private. */
struct large_reads {
    struct env *env;
    struct large_read *first;
    struct env_timer poll;
};

/* Returns NULL if the reads of `owner` (env/turn_queue.h) already take the capacity of output_bytes. */
struct large_read *large_read_begin(struct large_reads *all, struct env *env, uint32_t owner, size_t bytes);
/* Ends the caller's use of `read`. `result` may be NULL. */
void large_read_end(struct large_read *read, struct buf *result);
/* All reads must have ended. */
void large_reads_close(struct large_reads *all);

#endif
