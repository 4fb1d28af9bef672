/* The file operations on a hole (log/log_holes.h): finding where it ends, and replacing it. They block.
 * [worker] */
#ifndef STORAGE_RECOVERY_HOLE_H
#define STORAGE_RECOVERY_HOLE_H

#include "node/storage/recovery/findings.h"
#include "node/storage/segment/segment.h"

struct hole_span {
    /* In `to`, the index and the byte position may be LOG_HOLE_UNKNOWN, the offset -1, and the term 0. */
    struct log_position from, to;
    uint64_t proof_term; /* See struct log_hole. */
    uint64_t followers;  /* If only the index is unknown, the least number of entries from `to` on. */
    struct log_island island;
    uint64_t island_distance; /* The number of entries from its first up to `to`, or 0 if that is unknown. */
    /* The position of an intact copy of the hole's only entry, which ends at `to`, or 0. A patch that has
     * ended at a misdirected copy leaves the original batches behind that. */
    uint64_t copy_position;
    bool lacks_offset; /* The hole begins a log without an index header, so `from.offset` may be too low. */
};

/* Works like pages_read, but an unreadable page is not all zeros, which would look like the end of the log.
 */
ssize_t hole_read(struct env_file *file, void *data, size_t size, uint64_t position);
/* Returns true if the disk, and not only the page cache, has a valid batch at `at`. */
bool hole_is_readable(struct env_file *file, const struct log_position *at, uint64_t end,
                      size_t max_batch_bytes);
/* Returns true if the batches in `span` are valid after all. The file ends at `end`, or the span does. */
bool hole_has_healed(struct env_file *file, const struct hole_span *span, uint64_t end,
                     size_t max_batch_bytes);

struct hole_search {
    struct env_file *file;
    size_t max_batch_bytes;
    /* The search stops at this byte position. Unless the index is unknown, the other fields are those of the
     * entry that follows there. */
    struct log_position limit;
    /* An index and the offset of its entry that the caller knows from elsewhere, or zeros. Without
     * `may_lack_index`, they only narrow the range of an island. */
    uint64_t known_index;
    int64_t known_offset;
    bool may_lack_index; /* The caller accepts an end whose index is unknown, although the limit has one. */
};
/* Returns false unless an intact control batch is at `position`. It does not keep the payload. */
bool hole_read_control(const struct hole_search *search, uint64_t position, struct batch_control *control);
/* Finds the first intact batch after the invalid one at `span->from`, and sets the other fields of `span`.
 * Without one, `span->to` is the limit. A data batch does not store its index, so that is counted back from a
 * control batch or a known position, or forward over a single batch whose header is still plausible.
 * Runs of batches for which that fails stay in the hole if they are short or precede a further hole, and the
 * first is its island. */
void hole_find_end(const struct hole_search *search, struct hole_span *span);

/* Syncs the batches that were written over a hole, and evicts them from the cache. After a failed sync,
 * the cache would otherwise hide that the disk still has the hole, even from a restarted process. */
int hole_sync_patch(struct env_file *file, uint64_t position);
/* Replaces the bytes of `span` in the file of a closed log, atomically. With another size, it needs space for
 * a copy of the segment. The index file keeps its records after the hole only if `is_indexed`. */
int hole_replace(struct segment *s, const char *directory, const struct hole_span *span,
                 const struct bytes *batches, bool is_indexed);

#endif
