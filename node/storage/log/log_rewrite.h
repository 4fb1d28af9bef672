/* Rewrites the sealed segments of a log without some of their records. The cleaner (partition/cleaner)
 * decides which records stay; this module keeps the log valid and survives a crash at any step.
 *
 * Raft indexes and offsets do not change. A run of removed entries is replaced by a gap, a control batch that
 * stands for several indexes and offsets (proto/batch.h). Barriers and configuration changes always stay.
 * Commands and state entries are removed, because the snapshot includes their effect, except for
 * `kept_index`. Reads skip gaps, and a read that is in flight while its segment is replaced is repeated. */
#ifndef STORAGE_LOG_LOG_REWRITE_H
#define STORAGE_LOG_LOG_REWRITE_H

#include "node/storage/log/log.h"
#include "node/storage/throttle.h"
#include "proto/batch.h"

enum log_verdict { LOG_KEEP, LOG_DROP, LOG_REPLACE, LOG_TOO_LARGE };

struct log_rewrite_req {
    /* Set by the caller. */
    void *data;
    /* The rewrite covers the segments that begin below this offset, oldest first. */
    int64_t below_offset;
    /* Only sealed segments that end at or below this index are rewritten. It must not exceed the index of
     * the durable snapshot. */
    uint64_t limit_index;
    uint64_t kept_index;       /* The state entries from here on stay if they begin with BATCH_STATE_KEPT. */
    struct throttle *throttle; /* Limits the rate of reading. May be NULL. */
    /* Segments are not merged if their greatest timestamps are further apart than this; 0 for no limit.
     * Retention by time deletes entire segments, so unlimited merging could postpone it forever. */
    int64_t merge_span_ms;
    /* Decides about one data batch or marker, whose CRC has been checked. It is called in offset order for
     * all batches of the covered segments, even those above below_offset. For LOG_REPLACE it appends a
     * sealed batch with the same base offset, last offset delta and leader epoch to the empty `replacement`;
     * that batch must be thinned (batch_is_thinned), and its maximum timestamp must be that of the remaining
     * records, if any. It returns LOG_TOO_LARGE, and later gets the batch again, if that expands to more
     * than `max_bytes`. Runs on a worker thread, never concurrently with itself. */
    enum log_verdict (*filter)(void *data, const struct batch_header *header, const void *batch,
                               struct bytes *replacement);
    /* Returns true if `filter` need not see a segment with these offsets. A large one is then left alone
     * without being read, unless it joins its predecessor. Runs on the event loop. May be NULL. */
    bool (*is_unaffected)(void *data, int64_t first_offset, int64_t end_offset);

    size_t max_bytes; /* Only for `filter` to read: the limit of its job (decode_pool.h). */

    /* Progress. Updated on the event loop while the rewrite runs. */
    uint64_t read_bytes;
    uint64_t written_bytes;

    void (*cb)(struct log_rewrite_req *req, int status); /* private from here */
    void *private_;
};

/* Returns the offset below which all records are in sealed segments that end at or below `limit_index`. */
int64_t log_rewritable_offset(const struct log *log, uint64_t limit_index);

/* Rolls the active segment if it begins below `offset`, so that it can be rewritten. */
void log_seal_below(struct log *log, int64_t offset);
/* Returns how often a patch (log_holes.h) has changed the files. It may have brought removed records back. */
uint64_t log_patch_count(const struct log *log);

/* Starts a rewrite; a log runs one at a time, and none once it is closing. Neighbouring segments are merged
 * if they fit into one, and a segment that would not change is left alone. Each replacement is atomic and
 * durable before the next begins. `cb` runs exactly once, never from inside this call, with:
 *
 *   0              All covered segments are rewritten, durably.
 *   ERR_NO_SPACE   The disk is too full for a copy. The log stays usable, as it does after
 *                  ERR_TOO_MANY_FILES, and after ERR_TOO_LARGE for a replacement above the batch size limit.
 *   ERR_CANCELED   log_rewrite_cancel was called, or the log was closed, reset or truncated in the range,
 *                  or is being patched.
 *   other errors   The log has failed or is corrupt, as after a read.
 *
 * After an error, some of the oldest covered segments may have been replaced. */
void log_rewrite(struct log *log, struct log_rewrite_req *req,
                 void (*cb)(struct log_rewrite_req *req, int status));
/* Makes a pending rewrite end soon. The callback still runs. */
void log_rewrite_cancel(struct log_rewrite_req *req);

#endif
