/* A *hole* is a run of entries that a log cannot read, because their bytes are corrupt, missing or in a
 * sector that returns EIO (decision 8). The entries around it stay in place. The log fills a hole with
 * batches that its owner supplies, and removes no entry by itself. Source: Alagappan et al., "Protocol-Aware
 * Recovery for Consensus-Based Storage" (FAST 2018).
 *
 * - A read finds a hole in data that the index describes. Only the reads inside it are affected. They wait
 *   for the first attempt to fill it, and then fail with ERR_CORRUPT.
 * - Recovery finds a hole in data that it must scan. The log is then *blocked*: it seems to end before the
 *   hole, accepts no change, and must be opened again once the hole is filled.
 *
 * An attempt begins with log_options.needs_patch. The owner then calls log_patch_offer until that returns
 * 0, or log_patch_abort, at the latest before log_close. The log repeats failed attempts. */
#ifndef STORAGE_LOG_LOG_HOLES_H
#define STORAGE_LOG_LOG_HOLES_H

#include "node/storage/log/log.h"

struct log_hole {
    /* The entries, and their offsets. Only in a blocked log can the ends be unknown: the index alone if the
     * next intact entries do not reveal it, the offset alone (-1) if the next segment begins with another
     * hole, and both if no intact entry follows. */
    uint64_t first_index, end_index;
    int64_t first_offset, end_offset;
    uint64_t least_end_index; /* For an unknown end: with a lower one, the log would lack synced entries. */
    uint64_t previous_term, last_term; /* Of the entry before the hole, and of its last; 0 if unknown. */
    /* An entry of this term that another replica has at one of these indexes, or at `end_index`, is the
     * same as this log's, and so are the entries before it. 0 if there is no such term. */
    uint64_t proof_term;
    /* The base index of the segment, and the range of its file. The end is unknown if no batch follows in
     * that file. */
    uint64_t segment_index, first_position, end_position;
    struct log_island island; /* The first one. */
    bool has_copy; /* The file has the entry in the wrong place, so the log needs no patch from its owner. */
};

/* Returns the part of the hole before its island, whose end index is unknown, or else all of it. */
static inline struct log_hole log_hole_first_run(struct log_hole hole)
{
    if (hole.island.position == 0)
        return hole;

    hole.end_index = LOG_HOLE_UNKNOWN;
    hole.least_end_index = hole.island.least_index;
    hole.end_offset = hole.island.offset;
    hole.end_position = hole.island.position;
    hole.last_term = hole.proof_term = hole.island.term;
    return hole;
}

/* Works like log_open, but truncates the log where that would block it. */
int log_open_truncating(const struct log_options *options, struct log_open_req *req,
                        void (*cb)(struct log_open_req *req, int status, struct log *log,
                                   const struct log_recovery *recovery));
bool log_is_blocked(const struct log *log);
/* Finds the first hole that ends after the entry `index`. Returns false if there is none. */
bool log_next_hole(const struct log *log, uint64_t index, struct log_hole *hole);

struct log_behind {
    struct slice batch;                              /* The callback owns the reference. */
    uint64_t first_index, last_index, previous_term; /* As in struct log_range_req. */
    int64_t first_offset;
    struct log_hole hole; /* Only with ERR_CORRUPT. */
};
/* Reads an entry behind the hole that blocks the log. `cb` receives 0 and the batch, ERR_CORRUPT and a
 * further hole that may have the entry, or ERR_NOT_READY if the files do not show where the entry is. Returns
 * 0, or ERR_NOT_READY without calling back if the log is not blocked before `index`, or such a read is
 * running. */
int log_read_behind(struct log *log, uint64_t index,
                    void (*cb)(void *data, int status, struct log_behind *result), void *data);

/* Returns the part of the hole that the running attempt still needs. */
struct log_hole log_patch_needs(const struct log *log);
/* Returns the batches that lead up to that part, which no file has yet. They are valid until the next offer.
 * Without an attempt that needs the entry `index` next, it sets `size` to 0. */
const void *log_patch_pending(const struct log *log, uint64_t index, size_t *size);
/* Returns the number of batches in that part's island before `offset`. It blocks on reading them. */
uint64_t log_patch_count_island(const struct log *log, int64_t offset);

struct log_patch_offer {
    /* Complete batches that continue at the first needed entry. Those after the hole are ignored. */
    const void *batches;
    size_t size;
    struct log_cleaning source; /* The progress of compaction in the log that they come from. */
    /* They end a hole whose last index is unknown, or reach its island. With a `size` of 0, the log decides
     * whether the earlier batches can have done so. */
    bool is_last;
    bool meets_island; /* The island is known to have the next index, wherever it lies in the file. */
};
/* Copies the batches, and returns:
 * - 1 if the attempt needs further batches now.
 * - 0 if the owner's part has ended. log_options.patched follows once the hole is filled, possibly inside
 * this call. If the log finds no continuation in its own file, it calls log_options.needs_patch again.
 * - ERR_CONFLICT if the batches cannot be this log's. The attempt continues without them. */
int log_patch_offer(struct log *log, const struct log_patch_offer *offer);
void log_patch_abort(struct log *log);

#endif
