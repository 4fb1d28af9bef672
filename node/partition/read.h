/* Reads a partition's batches, together with their aborted transactions, from the disk or from the bucket.
 *
 * Records come from the bucket through a *load*: a request for the batches at one offset, which outlives its
 * readers. A reader that may not wait therefore finds the records, or the failure, when it returns. */
#ifndef PARTITION_READ_H
#define PARTITION_READ_H

#include "node/storage/log/log.h"
#include "node/storage/log/log_aborts.h"
#include "node/storage/throttle.h"

struct partition;

/* A reader gets ERR_REMOTE_UNAVAILABLE if the bucket has not delivered within this time. */
enum { BUCKET_WAIT_MS = 5000 };

/* Returns true if the offset is below the log start offset. */
bool partition_is_deleted(const struct partition *p, int64_t offset);
/* Returns true if a reader at `offset` has missed deleted records. Skipped offsets (skips.h) have none. */
bool partition_has_overtaken(const struct partition *p, int64_t offset);
/* Returns true if the offset is not deleted, and this replica can read it only from the bucket. */
bool partition_is_remote(const struct partition *p, int64_t offset);

/* ---- waiting for the bucket, without any memory for the records ---- */

/* All zeros is an idle wait. */
struct bucket_wait {
    bool is_pending; /* Read-only. The remaining fields are private. */
    struct list node;
    struct remote_load *load;
    void (*cb)(struct bucket_wait *w);
};

/* Returns 0 if a read at `offset` would not wait for the bucket, or ERR_REMOTE_UNAVAILABLE if it has just
 * failed. Otherwise returns 1, and calls `cb` within BUCKET_WAIT_MS, when the read is worth trying. `cb` may
 * also run inside partition_close. */
int partition_await_bucket(struct partition *p, struct bucket_wait *w, int64_t offset,
                           void (*cb)(struct bucket_wait *w));
/* Returns the error of the previous attempt to load the awaited records, or 0. */
int bucket_wait_last_error(const struct bucket_wait *w);
void bucket_wait_stop(struct bucket_wait *w); /* Has no effect on an idle wait. */

/* ---- reading ---- */

/* It starts out zeroed, and needs partition_read_close after each read. */
struct partition_read {
    /* Set by the caller. */
    struct log_read_req *result; /* Slices from the bucket can be shared, like those of the tail cache. */
    bool may_use_disk;           /* If false, the read works like log_read_cached. */
    struct throttle_req *permit; /* It is released if the read turns to the bucket. May be NULL. */
    /* If true, a read that would wait for the bucket returns nothing, and sets `needs_bucket`. */
    bool skips_bucket;
    uint32_t bucket_wait_ms; /* A limit below BUCKET_WAIT_MS, or 0. */
    const struct log_fragment *fragment; /* Unless it is NULL, a local read works like log_read_fragment. */

    /* Results. */
    bool needs_bucket;
    bool is_remote;

    /* The remaining fields are private. */
    struct partition *partition;
    int64_t offset, limit_offset;
    size_t max_bytes;
    bool is_canceled;
    struct log_abort *aborts; /* Those of a remote result. */
    size_t abort_count;
    struct bucket_wait wait;
    struct env_timer timeout;
    void (*cb)(struct partition_read *read, int status);
};

/* Works like log_read, on a running replica, and can also fail with ERR_REMOTE_UNAVAILABLE. A read that waits
 * for the bucket fails with ERR_CANCELED inside partition_close. */
int partition_read(struct partition *p, struct partition_read *read, int64_t offset, int64_t limit_offset,
                   size_t max_bytes, void (*cb)(struct partition_read *read, int status));
/* Returns true if the read has ended without its callback. Otherwise a pending callback still runs. */
bool partition_read_try_stop(struct partition_read *read);
/* Calls `each` for the aborted transactions that overlap the result. Returns 0, or an error if the log has
 * lost them since the read: ERR_OFFSET_OUT_OF_RANGE by retention, or ERR_REMOTE_UNAVAILABLE by eviction.
 * The latter cannot happen before the read's callback has returned. */
int partition_read_each_abort(const struct partition_read *read,
                              void (*each)(void *data, const struct log_abort *abort), void *data);
void partition_read_close(struct partition_read *read); /* The result's slices stay valid. */

/* ---- for the partition module ---- */

/* The loads of a node. */
struct remote_loads {
    unsigned count;
    struct list ready; /* Those that hold records, oldest first. */
    size_t ready_bytes;
};

/* Ends everything that waits for the bucket on a closing replica. */
void partition_reads_close(struct partition *p);

#endif
