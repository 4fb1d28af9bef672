/* The log of one replica: Raft entries stored as record batches in segment files
 * (docs/reference/disk-format.md). A log consists of a list of segments, a tail cache of recent entries, and
 * a queue of file operations that workers flush.
 *
 * Entries have consecutive Raft indexes, and data batches have consecutive offsets. A control batch takes an
 * index but no offset. Compaction (log_rewrite.h) removes records, and replaces runs of entries with gaps,
 * without changing any index or offset. The log knows nothing about elections, commits or clients.
 *
 * A small append becomes durable through the node's write-ahead log (wal/wal.h), and is written to its
 * segment later. It does not wait for rolls, trims and swaps, which run in the background. Any other
 * operation is flushed and synced directly.
 *
 * Ordering: append, truncate_suffix, truncate_prefix and reset take effect in submission order. Append
 * callbacks run strictly in order, and never from inside the submitting call. Reads see all submitted
 * entries.
 *
 * Failure: EIO or a failed sync is permanent, because the kernel may have dropped the dirty pages
 * ("fsyncgate"). That request and all later ones complete with the error, and `failed` is called once. ENOSPC
 * or EMFILE on a write is transient: the write is retried until it succeeds, and meanwhile log_writable()
 * returns ERR_NO_SPACE, so new proposals are rejected. */
#ifndef STORAGE_LOG_LOG_H
#define STORAGE_LOG_LOG_H

#include "node/base/buf.h"
#include "node/base/list.h"
#include "node/base/logger.h"
#include "node/base/metrics.h"
#include "node/env/env.h"
#include "node/storage/journal/journal.h"
#include "node/storage/recovery/findings.h"

struct log;
struct disk_reserve;
struct flusher;
struct log_cache;
struct wal;

/* A START command rolls a segment without records only if it is at least this large, or if the command
 * advances the log start offset. */
enum { LOG_ROLL_MIN_BYTES = 64 * 1024 };

/* ---- flusher (one per node) ---- */

struct flusher_stats {
    struct histogram write_ns;
    struct histogram sync_ns;
    uint64_t flushes; /* Those that ended with a sync. */
    uint64_t bytes;
    uint64_t sync_failures;
};

/* Creates the flusher, which writes the logs' new batches (one pwritev per file) and syncs them on worker
 * threads. Appends that arrive during a log's flush are batched for the next one (group commit). Up to
 * `parallel` flushes run concurrently, and more while many logs are waiting. */
struct flusher *flusher_create(struct env *env, unsigned parallel);
void flusher_destroy(struct flusher *f); /* All logs must be closed. */
/* Limits the number of segment files that stay open between flushes, which is unlimited at first. */
void flusher_limit_files(struct flusher *f, unsigned files);
const struct flusher_stats *flusher_stats(const struct flusher *f);

/* ---- the memory of all tail caches (one per node) ---- */

struct log_cache *log_cache_create(uint64_t limit_bytes);
void log_cache_destroy(struct log_cache *cache); /* All logs must be closed. */
uint64_t log_cache_bytes(const struct log_cache *cache);

/* ---- opening ---- */

struct log_options {
    struct env *env;
    struct logger *logger;
    struct flusher *flusher;
    struct journal *journal;      /* Records the log's durable index and corruption state. */
    struct disk_reserve *reserve; /* Is charged for appends, and limits preallocation. May be NULL. */
    struct log_cache *cache;      /* May be NULL. */
    /* May be NULL. Otherwise `directory` must be the group's path in the WAL's data directory. */
    struct wal *wal;
    uint64_t raft_group_id;
    const char *name;         /* Name for log lines, such as "orders/3". Must outlive the log. */
    const char *directory;    /* Copied. The directory is created if it is missing. */
    uint64_t segment_bytes;   /* Size at which a segment is rolled. */
    uint64_t segment_ms;      /* Age at which a segment is rolled; 0 disables rolling by age. */
    uint64_t cache_bytes;     /* Size limit of the tail cache. */
    uint32_t max_batch_bytes; /* Largest batch that recovery and reads accept. */
    void (*failed)(void *data, int status);
    /* Called when log_writable begins to return ERR_NO_SPACE. It must not change the log. May be NULL. */
    void (*out_of_space)(void *data);
    /* Begins an attempt to fill a hole (log_holes.h), or returns false. It must not call the log back. If it
     * is NULL, corruption fails the log, and recovery truncates it there. */
    bool (*needs_patch)(void *data);
    /* Reports that a hole is filled. With `needs_reopening`, that takes effect when the log is closed. */
    void (*patched)(void *data, bool needs_reopening);
    void *data;
};

struct log_open_req {
    void *data;
    struct env_work job; /* private */
    void *private_;
};
/* Recovers the log on a worker thread, then calls `cb` on the loop with either 0 and the log, or an error and
 * its details in `recovery->error`. `options` is copied. */
int log_open(const struct log_options *options, struct log_open_req *req,
             void (*cb)(struct log_open_req *req, int status, struct log *log,
                        const struct log_recovery *recovery));
/* Waits for the submitted operations, syncs the segment, releases preallocated space, writes the clean
 * shutdown marker if `clean` is true, frees the log and calls `cb`. Outstanding reads complete with
 * ERR_CANCELED. */
void log_close(struct log *log, bool clean, void (*cb)(void *data), void *data);

/* ---- state (includes submitted entries that are not durable yet) ---- */

uint64_t log_first_index(const struct log *log); /* Returns last_index + 1 if the log is empty. */
uint64_t log_last_index(const struct log *log);
uint64_t log_durable_index(const struct log *log);
int64_t log_start_offset(const struct log *log); /* Returns the lowest readable offset. */
int64_t log_end_offset(const struct log *log);   /* Returns the base offset of the next data batch. */
uint64_t log_size_bytes(const struct log *log);
uint64_t log_last_term(const struct log *log);
int log_writable(const struct log *log); /* Returns 0, ERR_NO_SPACE, or the error that failed the log. */

/* ---- entries ---- */

enum log_entry_kind { LOG_DATA = 1, LOG_BARRIER = 2, LOG_CHANGE = 3, LOG_GAP = 4 };

struct log_entry {
    uint64_t index;
    uint64_t term;
    enum log_entry_kind kind;
    /* For LOG_DATA, a complete record batch with its offset and epoch set, or a command
     * (batch_control_is_command). For LOG_GAP, a gap that begins at `index`. Otherwise libraft's payload,
     * which is stored in a control batch. */
    struct slice bytes;
};

/* Returns the index after the entry, or after all entries that a gap stands for. */
uint64_t log_entry_end_index(const struct log_entry *entry);
/* Returns true for a gap or a thinned batch. Such an entry differs from the one that was committed. */
bool log_entry_is_rewritten(const struct log_entry *entry);

struct log_append_req {
    void *data;
    uint64_t journal_sequence; /* The journal sequence that must be durable before the write, or 0. */
    /* True if no reader is expected, so only the end of the log stays in the page cache. */
    bool drop_behind;
    void (*cb)(struct log_append_req *req, int status); /* private from here */
    struct list node;
    uint64_t first_index;
    uint64_t last_index;
};

/* Returns the number of leading entries that may be appended to the log. Indexes must be consecutive, and
 * each data batch must start at the end offset. A new term must begin with a barrier or a configuration
 * change. A data entry must therefore have the same term as the previous entry, unless that term is 0
 * (unknown). Use this to validate entries from the network after their checksums have been verified. */
unsigned log_continues(const struct log *log, const struct log_entry *entries, unsigned n);
/* Appends n >= 1 entries and asserts that they continue the log. The slices are referenced, not copied. `cb`
 * receives 0 when the entries are durable. The journal_sequence must not be lower than that of an earlier
 * append in flight. */
void log_append(struct log *log, struct log_append_req *req, const struct log_entry *entries, unsigned n,
                void (*cb)(struct log_append_req *req, int status));
/* Removes the entries from `index` on. Callbacks of appends in flight still run, in order. If the entry is no
 * longer in the tail cache, locating it blocks on a read of limited size. If it lies inside a gap, the entire
 * gap is removed. */
void log_truncate_suffix(struct log *log, uint64_t index);
/* Returns true while a truncation or a reset is not durable, so that a crash could bring entries back. */
bool log_is_removing(const struct log *log);
/* Advances the log start offset to `offset`, but not past the entry `limit_index`, and deletes the segments
 * that lie entirely below it. */
void log_truncate_prefix(struct log *log, int64_t offset, uint64_t limit_index);
/* Works like log_truncate_prefix, but does not delete the entries from `kept_index` on. */
void log_truncate_prefix_keeping(struct log *log, int64_t offset, uint64_t limit_index, uint64_t kept_index);
/* Returns the index after the oldest segment if that is sealed, lies below the log start offset, and begins
 * below `offset`. Otherwise returns the first index. */
uint64_t log_trimmed_segment_end(const struct log *log, int64_t offset);
/* Returns the size of the segments that have no record at or above `offset`. The active segment can be
 * deleted only after a START command at the end offset has rolled it, and counts only if `with_active` is
 * true. */
uint64_t log_bytes_below(const struct log *log, int64_t offset, bool with_active);
/* Returns the log start offset that results from applying the retention limits (-1 for no limit) to entire
 * segments. The result never exceeds `limit_offset`. */
int64_t log_retention_offset(const struct log *log, int64_t retention_bytes, int64_t oldest_timestamp_ms,
                             int64_t limit_offset);
/* Empties the log and restarts it at the given position, for a snapshot installation. A crash during the
 * reset leaves an empty log or the oldest segments of the old one, so the snapshot must be durable in the
 * journal first. Appends that wait for disk space complete with ERR_CANCELED. */
void log_reset(struct log *log, uint64_t next_index, uint64_t previous_term, int64_t next_offset);
/* Applies a topic's new segment size and age limits. */
void log_configure(struct log *log, uint64_t segment_bytes, uint64_t segment_ms);

/* Reads the entries [from, to] in order, whether durable or not. It blocks and is meant for start-up. `each`
 * takes ownership of one reference to the entry's bytes. Returns 0 or the first error, including one from
 * `each`. A gap is passed as one entry, and may extend beyond either end of the range. After ERR_CONFLICT,
 * the call should be repeated without the holes that the log has found. */
int log_load(struct log *log, uint64_t from, uint64_t to,
             int (*each)(void *data, const struct log_entry *entry), void *data);

/* Returns the index of an entry that lies at least `bytes` before the entry `index`, as closely as the sparse
 * index allows, or the first index if there is none. */
uint64_t log_index_before(const struct log *log, uint64_t index, uint64_t bytes);

/* ---- reads by offset ---- */

enum { LOG_READ_MAX_SLICES = 64 };

struct log_read_req {
    void *data;
    uint32_t owner; /* Set by the caller: the owner of any decompression (env/turn_queue.h). */
    /* The caller may set the first. A read of a file then returns nothing instead of a first batch that
     * exceeds both it and `max_bytes`, and the second is the size of that batch. */
    size_t batch_limit_bytes, needed_bytes;
    uint64_t size; /* Result: total size of the slices. */
    /* Result: number of slices. They hold only complete data batches, without control batches. */
    unsigned n;
    struct slice slices[LOG_READ_MAX_SLICES]; /* Result. The caller owns the references. */
    /* Result: the offset after the last batch, or the requested offset if n is 0. */
    int64_t next_offset;
    bool needs_disk; /* Result: true if log_read_cached returned nothing because of a page cache miss. */
    void (*cb)(struct log_read_req *req, int status); /* private from here */
    struct list node;
    struct log *log;
    int64_t offset, limit_offset;
    size_t max_bytes;
    bool cached_only;
    void *private_;
};

/* Reads complete batches, starting with the one that contains `offset`. It reads at most `max_bytes`, except
 * that the first batch is returned regardless of its size. Batches must end at or below `limit_offset`,
 * normally the high watermark.
 *
 * In a compacted log, the first batch is the first that has a record at or after `offset`. If there is none
 * below the limit, the result is one batch without records that spans the removed offsets. Every reader thus
 * advances by the batches alone.
 *
 * Returns 1 if the read completed immediately, in which case the results are set and `cb` is NOT called.
 * Returns 0 if `cb` will be called, or ERR_OFFSET_OUT_OF_RANGE if the offset is outside the log. If `cb`
 * receives ERR_CORRUPT, the offset is in a hole (log_holes.h). */
int log_read(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
             size_t max_bytes, void (*cb)(struct log_read_req *req, int status));
/* Like log_read, but never reads batches from the disk: on a page cache miss it succeeds with `needs_disk`
 * set. */
int log_read_cached(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                    size_t max_bytes, void (*cb)(struct log_read_req *req, int status));
/* Reads only the fragment, as a batch of its own, if a file still has it. Otherwise it works like log_read
 * for the one batch that contains `offset`, which must be in the fragment. */
struct log_fragment;
int log_read_fragment(struct log *log, struct log_read_req *req, int64_t offset, int64_t limit_offset,
                      const struct log_fragment *fragment, void (*cb)(struct log_read_req *req, int status));
/* Returns true if the tail cache holds the offset. */
bool log_is_cached(const struct log *log, int64_t offset);

struct log_find_req {
    void *data;
    uint32_t owner; /* Set by the caller: the owner of any decompression (env/turn_queue.h). */
    int64_t offset; /* Result, like timestamp_ms; -1 if no record matches. */
    int64_t timestamp_ms;
    void (*cb)(struct log_find_req *req, int status); /* private from here */
    struct list node;
    struct log *log;
    int64_t target_ms, from_offset, limit_offset;
    void *private_;
};
/* Finds the first record in [from_offset, limit_offset) with a timestamp >= target_ms. A target of -3 finds
 * the record with the greatest timestamp. The search is always asynchronous. */
int log_find_timestamp(struct log *log, struct log_find_req *req, int64_t target_ms, int64_t from_offset,
                       int64_t limit_offset, void (*cb)(struct log_find_req *req, int status));

/* ---- raw ranges by index, for catch-up ---- */

struct log_range_req {
    void *data;
    /* Result: complete batches, including control batches. The caller owns the reference. */
    struct slice bytes;
    uint64_t first_index;
    uint64_t last_index;
    /* Term of the entry before first_index; 0 if there is none or it is unknown. */
    uint64_t previous_term;
    int64_t first_offset;
    void (*cb)(struct log_range_req *req, int status); /* private from here */
    struct list node;
    struct env_work job;
    struct log *log;
    uint64_t from_index, to_index;
    size_t max_bytes;
    void *private_;
};
/* Reads complete batches up to a total of `max_bytes`, but always at least one. Fails with ERR_NOT_FOUND if
 * `from_index` is not in the log. A gap is returned as a whole, so first_index may be below `from_index` and
 * last_index above `to_index`. */
int log_read_range(struct log *log, struct log_range_req *req, uint64_t from_index, uint64_t to_index,
                   size_t max_bytes, void (*cb)(struct log_range_req *req, int status));

#endif
