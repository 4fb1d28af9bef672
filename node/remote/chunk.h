/* The content of a chunk (docs/reference/archive.md): blocks, an optional filter of trace ids, and the
 * Listing of the blocks.
 *
 * A block holds the aborted transactions that overlap it, and then data batches and markers exactly as the
 * log has them. One read therefore gives a reader the records and their aborts from the same source. Records
 * that compaction removed before the topic became remote leave holes between the batches.
 *
 * This module performs no I/O, and its functions may run on any thread. */
#ifndef REMOTE_CHUNK_H
#define REMOTE_CHUNK_H

#include "node/remote/remote_log.h"
#include "node/storage/log/log_aborts.h"

enum {
    REMOTE_BLOCK_BYTES = 1 << 20, /* Only a single batch makes a block larger. */
    REMOTE_CHUNK_BYTES = 16 << 20,
    REMOTE_PAGE_PARTS = 32,
};

struct chunk_builder;

/* Begins a chunk that continues a remote log at this offset and byte. */
struct chunk_builder *chunk_builder_create(struct remote_object object, int64_t first_offset,
                                           uint64_t first_byte, size_t expected_bytes);
void chunk_builder_destroy(struct chunk_builder *b); /* Accepts NULL. */

struct block_source {
    int64_t end_offset; /* Above the previous block's, and not below the end of the last batch. */
    /* Complete, verified batches, in any number of slices, which may be none. Control batches and gaps are
     * left out of the block. */
    const struct slice *slices;
    size_t slice_count;
    const struct log_abort *aborts; /* The result of log_each_abort for the block's offsets. */
    size_t abort_count;
    int32_t last_epoch; /* Used if the block has no batch. */
};
/* Copies a block into the chunk. */
void chunk_builder_add(struct chunk_builder *b, const struct block_source *source);
size_t chunk_builder_size(const struct chunk_builder *b);
/* Returns the object's content, and its summary in `chunk`. There must be a block. `filter` is copied, and
 * may be empty. The builder can then only be destroyed. */
struct slice chunk_builder_finish(struct chunk_builder *b, struct slice filter, struct remote_part *chunk);

struct remote_block {
    struct log_abort *aborts; /* The owner frees the array. */
    size_t abort_count;
    size_t batches_position; /* The batches reach from here to the end of the block's bytes. */
};
/* Verifies a block's bytes, including the checksum and the offsets of each batch. Returns 0 or ERR_CORRUPT.
 */
int remote_block_parse(const struct remote_part *block, const void *data, size_t size,
                       struct remote_block *result);

#endif
