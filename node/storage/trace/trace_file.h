/* The trace index of one segment (docs/reference/disk-format.md#trace-index-trace): an append-only file of
 * blocks. Each block has a Bloom filter (Bloom, 1970) of the trace ids in the next run of batches.
 *
 *      segment   | batches .......... | batches .......... | not covered yet
 *      index     | block | block |
 *
 * The file is never synced. Each block's checksum continues that of its predecessor, and the last valid block
 * must name a batch that the segment has at that position. A torn, corrupt or stale file therefore only
 * covers less.
 *
 * The functions block, and are for worker threads. */
#ifndef STORAGE_TRACE_TRACE_FILE_H
#define STORAGE_TRACE_TRACE_FILE_H

#include "node/storage/segment/segment.h"

struct decode_job;

struct trace_source {
    struct env *env;
    const char *directory;
    const struct segment *segment; /* Only its header is used. */
    struct env_file *batches;      /* The segment's file. */
    uint64_t size;                 /* The number of bytes written to that file. */
    size_t max_batch_bytes;
    struct decode_job *job; /* For trace_file_extend, which fails with ERR_TOO_LARGE at the job's limit. */
};

struct trace_probe {
    uint32_t hash;
    struct bytes ranges; /* Receives a struct offset_range for each block that may have the hash. */
};

/* Returns the extent of the file's valid blocks. A file that cannot be read has none. `probe` may be NULL. */
struct trace_extent trace_file_read(const struct trace_source *source, struct trace_probe *probe);
/* Replaces everything after `extent` with the blocks for a few more MiB, up to the entry `last_index`, and
 * advances `extent`. A block ends after `block_bytes` of records. Returns 0, or an error with `extent`
 * unchanged. */
int trace_file_extend(const struct trace_source *source, struct trace_extent *extent, uint64_t last_index,
                      size_t block_bytes);

#endif
