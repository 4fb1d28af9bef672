/* One pass of the cleaner over one replica. It reads the dirty records to learn their keys, rewrites the log
 * from its start, and records the new progress (storage/log/log_cleaning.h). If the key map fills up, the
 * pass ends below the target, and the next pass continues from there.
 *
 * The progress advances only after the rewrite is durable. A pass that fails or is interrupted by a crash has
 * removed only records that its repetition would remove too. */
#ifndef PARTITION_CLEANER_PASS_H
#define PARTITION_CLEANER_PASS_H

#include "node/env/decode_pool.h"
#include "node/partition/cleaner/filter.h"
#include "node/partition/partition.h"
#include "node/storage/log/log_cleaning.h"

struct pass {
    void *data;
    /* Read-only. */
    struct partition *partition;
    struct log_cleaning progress; /* The log's progress, as the pass has found or last set it. */
    uint64_t scanned_bytes;
    size_t map_bytes;
    struct log_rewrite_req rewrite;
    struct compaction_filter filter; /* Belongs to a worker until the callback. */
    bool reclaims;                   /* The pass frees removed records instead of compacting (reclaim.h). */
    bool erases;                     /* It does so for a round of erasure (erasure.h). */
    struct offset_set removed;       /* Their offsets. */
    struct offset_set erased;        /* Those that must not stay. */
    struct offset_set spared;        /* The offsets of the segments that were not worth a rewrite. */
    int64_t thorough_end;            /* As in struct removals. */

    void (*cb)(struct pass *pass, int status); /* private from here */
    enum { PASS_WORKING, PASS_THROTTLED, PASS_JOURNALING, PASS_REWRITING } phase;
    bool is_canceled;
    int64_t next_offset; /* The next offset to scan. */
    struct throttle_req permit;
    struct log_read_req read;
    unsigned learned_slices; /* The position in `read` of the next batch to learn from. */
    size_t learned_bytes;
    struct decode_job job;
    struct journal_wait journal_wait;
    struct env_task task;
};

/* Returns true if the replica lags behind its partition's target or horizon, or has removed records, and a
 * pass can start. */
bool pass_is_due(const struct partition *p);
/* Starts a pass that is due, and holds a reference to the partition. `cb` runs exactly once, never from
 * inside this call, with 0, ERR_CANCELED if the replica has closed or changed, or another error. It must call
 * pass_close. */
void pass_start(struct pass *pass, struct partition *p, size_t map_limit_bytes,
                void (*cb)(struct pass *pass, int status));
void pass_close(struct pass *pass);
/* Returns the request for the pass's rewrite, without a filter. */
struct log_rewrite_req pass_rewrite_request(struct pass *pass, int64_t below_offset);

#endif
