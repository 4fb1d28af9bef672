/* Declarations shared by the log*.c files. */
#ifndef STORAGE_LOG_LOG_INTERNAL_H
#define STORAGE_LOG_LOG_INTERNAL_H

#include "node/storage/log/cache.h"
#include "node/storage/log/flush.h"
#include "node/storage/log/flusher.h"
#include "node/storage/log/log_holes.h"
#include "node/storage/log/tail.h"
#include "node/storage/recovery/hole.h"
#include "node/storage/wal/wal.h"

/* The position at which a reader is expected to continue. With it, a sequential read need not scan from the
 * nearest index entry. */
struct log_cursor {
    struct segment *segment; /* Holds one reference, or is NULL. */
    struct log_position at;
    uint64_t used; /* Logical time of the last use, for LRU replacement. */
};

/* The log's part in the WAL (log_wal.c). */
struct log_wal {
    struct wal_client client;
    uint64_t incarnation;      /* 0 if the log has no valid records. */
    uint64_t next_incarnation; /* In the journal, but not used yet; or 0. */
    struct list logging;       /* The operations in the frame that is being written. */
    struct list logged;        /* The durable writes and the background operations that await a flush. */
    uint64_t logged_memory; /* Of the durable operations that are not written, including those in a flush. */
    unsigned file_changes;  /* How many of those operations belong to rolls, trims and swaps. */
    bool needs_write;
    bool needs_checkpoint;
};

/* Decides which entries leave the tail cache before its limits require that (log_memory.c). */
struct log_expiry {
    struct env_timer timer;
    bool is_slow;       /* The timer runs with the long interval. */
    uint64_t end_index; /* Value of end.index when the timer was started. */
    uint64_t old_index; /* The entries up to this index are older than one interval. */
    bool is_unused;     /* Nothing has been appended or read during the long interval. */
    /* The lowest offsets that were read since `read_ns`, and in the interval with reads before it. */
    int64_t read_offset, previous_read_offset;
    uint64_t read_ns;
};

struct hole {
    struct hole *next;
    struct segment *segment; /* Holds one reference. NULL in a log that has lost all of its segments. */
    struct hole_span span;
    uint64_t least_end_index;
    unsigned failures; /* Number of failed attempts. Reads wait only for the first. */
};

struct behind_cursor {
    uint64_t segment_index; /* The segment's base index. */
    struct log_position at;
};

/* The holes (log_holes.c), and the attempts to fill them (log_patch.c). */
struct log_holes {
    struct hole *first; /* In ascending order. */
    bool is_blocked;    /* Recovery has stopped at the last of them. */
    bool is_searching;  /* A worker looks for the cause of a failed read. */
    uint64_t misread_index;
    unsigned misreads;       /* Number of failed reads at that entry for which it has found none. */
    struct log_patch *patch; /* The running attempt, or NULL. */
    struct env_timer timer;  /* Starts the next. */
    uint64_t attempted_index;
    uint64_t patch_count;
    bool awaits_close;           /* No further attempt starts, because the log must be opened again. */
    bool is_reading_behind;      /* See log_read_behind. */
    struct behind_cursor behind; /* Where the last such read has ended. Its index is 0 before the first. */
};

/* The kinds of flushes. A log runs one at a time, and each begins with the `logged` operations. */
enum flush_kind {
    FLUSH_NONE,
    FLUSH_DIRECT,       /* Continues with the queued operations, and syncs. */
    FLUSH_WRITE_BEHIND, /* Syncs only if the file cannot stay open. */
    FLUSH_CHECKPOINT,
    FLUSH_MAINTENANCE, /* Runs rolls, trims and swaps, and leaves the writes after the last roll. */
};

struct log {
    struct log_options options;
    char *directory;
    size_t max_batch_bytes;

    /* State that includes all submitted operations. */
    /* Queue of struct segment in ascending order, holding one reference to each. */
    struct list segments;
    struct log_position end; /* Index, offset and term after the last entry. The byte position is unused. */
    int64_t start_offset;
    struct tail tail;
    struct cache_user cache_user;
    struct log_expiry expiry;
    /* Incremented whenever data is removed. A failed read is retried if this changed while it ran. */
    uint64_t generation;

    /* Pending file operations. */
    struct list operations;
    uint64_t pending_bytes; /* Of the writes that are not durable. */
    struct log_wal wal;
    struct flush flush;
    enum flush_kind flush_kind; /* Of the running flush. */
    bool retry_waits;
    /* True if the clean shutdown marker is still valid, because nothing has been written since. */
    bool marker_valid;
    bool directory_missing;
    uint64_t durable_index;
    /* The entries up to this index are durable and in the files. The tail cache has the rest. */
    uint64_t written_index;
    struct flusher_client flusher_client, write_client, checkpoint_client, maintenance_client;
    struct flusher_file file; /* The permission to keep `open_segment` open. */
    /* The segment whose file is open for writing, or NULL. Holds one reference. */
    struct segment *open_segment;
    struct env_work flush_job;
    struct env_timer retry_timer;
    struct journal_wait journal_wait;
    bool journal_waits;
    int journal_status;       /* The error of that wait. */
    uint64_t journal_barrier; /* No queued operation starts before the journal is durable up to here. */

    /* The durable index as recorded in the journal. */
    uint64_t recorded_durable_index;
    struct env_timer durable_index_timer;

    struct log_cleaning cleaning; /* A copy of the journal's record. */

    /* Failure handling. */
    int status; /* 0, or the error that failed the log. */
    bool no_space;
    struct list rejected; /* Queue of struct log_append_req submitted after the failure. */
    struct env_task reject_task;
    struct env_task abandon_task;

    /* Reads. */
    unsigned reads;      /* Number of reads in progress. */
    struct list waiting; /* Queue of struct log_wait, for entries that are not written yet. */
    struct env_task wake_task;
    struct log_cursor *cursors; /* Grows with the reads from files. */
    unsigned cursor_count;
    uint64_t cursor_clock;

    /* The end of the last write to the active segment. Its position is 0 if that is unknown. */
    struct index_record flushed;
    struct recent_spans *recent_spans; /* See log_find_span. May be NULL. */

    struct log_holes holes;

    struct rewrite *rewrite; /* The rewrite in progress, or NULL. */
    bool extends_trace;      /* True while log_trace_extend is in progress. */

    /* Closing. */
    bool closing;
    bool close_clean;
    struct env_work close_job;
    struct env_task close_task;
    void (*closed)(void *data);
    void *closed_data;
};

/* A read that waits for the entries up to `index` to be in the file. */
struct log_wait {
    struct list node;
    uint64_t index;
    void (*ready)(struct log_wait *wait, int status);
};

/* ---- log.c ---- */
struct segment *log_active(const struct log *log); /* Returns the last segment, or NULL. */
struct segment *log_oldest(const struct log *log);
struct segment *log_segment_of_index(const struct log *log, uint64_t index);
struct segment *log_segment_of_offset(const struct log *log, int64_t offset);
void log_add_segment(struct log *log, struct segment *s); /* Takes over the reference. */
void log_drop_segment(struct segment *s);
/* Asserts that written entries are durable, and that no removed entry counts as either. */
void log_check_progress(const struct log *log);
void log_fail(struct log *log, int status, const char *action);
void log_close_progress(struct log *log);

/* ---- log_open.c ---- */
/* The last entry that the snapshot in the journal covers, and the offset after it. Zeros if there is none. */
struct snapshot_end {
    uint64_t index;
    int64_t next_offset;
};
struct snapshot_end log_snapshot_end(const struct log_options *options);

/* ---- log_append.c ---- */
void log_start_segment(struct log *log); /* Seals the active segment and creates the next one. */

/* ---- log_flush.c ---- */
void log_flush_init(struct log *log);
void log_push_operation(struct log *log, struct log_operation *op);
void log_schedule(struct log *log);      /* Starts whatever is due. It never calls back. */
void log_request_write(struct log *log); /* Has the durable entries written to the segment. */
bool log_journal_ready(const struct log *log, const struct log_operation *op);
/* Returns log_journal_ready. If that is false, log_schedule runs again when it has become true. */
bool log_await_journal(struct log *log, const struct log_operation *op);
void log_flush_close(struct log *log); /* Leaves the flusher, and drops the entries that are not written. */
void log_abort_operations(struct log *log, int status); /* Fails the queued operations in order. */
void log_abort_logged_swap(struct log *log);            /* Completes its request if the log has failed. */
void log_reject(struct log *log, struct log_append_req *req);
void log_record_durable_index(struct log *log);   /* Records the current durable index in the journal. */
void log_schedule_durable_index(struct log *log); /* Schedules log_record_durable_index. */
/* Lowers the recorded durable index, and returns the journal sequence to wait for. */
uint64_t log_lower_recorded_index(struct log *log, uint64_t index);
/* Sets the recorded durable index to 0 before a reset, and returns the journal sequence to wait for, which
 * also covers all earlier puts. The index is not recorded again until an entry after `last_index` is durable,
 * by which time the old files are gone. */
uint64_t log_clear_recorded_index(struct log *log, uint64_t last_index);

/* ---- log_file.c ---- */
/* Calls `wait->ready` later on the loop, with 0 once the entries up to `index` are written or truncated, or
 * with an error. */
void log_wait_written(struct log *log, struct log_wait *wait, uint64_t index);
/* Returns log_expects_patch. If that is true, it calls `wait->ready` once it has become false. */
bool log_wait_patched(struct log *log, struct log_wait *wait);
void log_wake_waiting(struct log *log);
void log_wake_waiting_later(struct log *log);
void log_read_begun(struct log *log);
/* Ends a read. Call it last in the completion, because it lets a pending close proceed. */
void log_read_ended(struct log *log);
/* Fails the log if `status`, the result of a read that stopped at `at`, is corruption or an I/O error. */
void log_read_failed(struct log *log, const struct segment *s, const struct log_position *at, int status);
/* Returns the log position after the entry `index`, which must be at least log->written_index. */
struct log_position log_position_after(const struct log *log, uint64_t index);

/* ---- log_index.c ---- */
/* These functions run before and after each flush, and move the active segment's index to its file. */
void log_index_begin_flush(struct log *log);
void log_index_end_flush(struct log *log);
/* Like segment_find, but a caller that repeats a lookup does not block again. */
struct index_span log_find_span(const struct log *log, const struct segment *s, struct index_key key);

/* ---- log_memory.c ---- */
void log_memory_init(struct log *log);
/* Applies the memory limits. Call it after entries were added, written or made durable. */
void log_limit_memory(struct log *log);
/* Keeps the entries from `offset` on cached for a while, because a reader has asked for them. */
void log_note_read(struct log *log, int64_t offset);

/* ---- log_wal.c ---- */
void log_wal_init(struct log *log);
void log_wal_close(struct log *log);
/* Counts (1) or uncounts (-1) the memory and the future disk space of a durable, unwritten operation. */
void log_wal_count(struct log *log, const struct log_operation *op, int sign);
bool log_operation_is_maintenance(const struct log_operation *op);
bool log_wal_accepts(struct log *log); /* Returns true if the WAL can take all queued operations. */
void log_wal_submit(struct log *log);
void log_wal_note_synced(struct log *log); /* A flush has synced everything that was written. */
/* Queues an OPERATION_FENCE if the log has valid records or logged operations. It must precede any removal
 * of the newest entries, because a replay would bring them back. */
void log_wal_push_fence(struct log *log);
void log_wal_fence(struct log *log); /* Completes that operation. */

/* ---- log_relog.c ---- */
/* These implement struct wal_client_callbacks. */
size_t log_relog_size(struct wal_client *client);
void log_relog(struct wal_client *client);

/* ---- log_holes.c ---- */
struct hole *log_add_hole(struct log *log, struct segment *s, const struct hole_span *span);
struct hole *log_hole_at(const struct log *log, uint64_t first_index); /* Returns NULL if there is none. */
/* Describes the part of the hole that begins at `from`. */
struct log_hole log_describe_hole(const struct hole *hole, const struct log_position *from);
void log_remove_hole(struct log *log, struct hole *hole);
void log_drop_removed_holes(struct log *log); /* Call it after entries have been removed or replaced. */
void log_holes_close(struct log *log);
/* Returns true if a read that has failed should wait: for a search, or for the first attempt at a hole. */
bool log_expects_patch(const struct log *log);
/* Narrows `span` to the intact entries around an index or offset. Returns false if that is in a hole. */
bool log_avoid_holes(const struct log *log, const struct segment *s, struct index_key key,
                     struct index_span *span);
/* Returns true if the entry is in a hole, or directly follows one. */
bool log_has_hole_near(const struct log *log, const struct segment *s, uint64_t index);
/* Both look for a hole where a read has stopped with `status`, and return true if the read should be
 * repeated. The first starts a job, for which log_wait_patched waits. The second blocks. */
bool log_search_hole(struct log *log, struct segment *s, const struct log_position *at, int status);
bool log_search_hole_now(struct log *log, struct segment *s, const struct log_position *at, int status);

/* ---- log_patch.c ---- */
void log_schedule_patch(struct log *log);
/* The three steps of a patch that waits for the close. The second returns false if there is none, and runs on
 * a worker. */
bool log_patch_may_close(struct log *log);
bool log_patch_write_closed(struct log *log);
void log_patch_closed(struct log *log);
/* Returns true while no flush may start, because it could truncate or replace the file. */
bool log_patch_is_writing(const struct log *log);
void log_patch_resume(struct log *log); /* Starts a write that has waited for the end of a flush. */

/* ---- log_rewrite.c ---- */
/* Cancels a rewrite that has yet to replace any of the entries [from_index, end_index). */
void log_interrupt_rewrite(struct log *log, uint64_t from_index, uint64_t end_index);

/* ---- log_truncate.c ---- */
void log_clear_cursors(struct log *log);

/* ---- log_read.c ---- */
struct read_plan {
    struct log *log;
    struct segment *segment;  /* Holds one reference, which the job's completion releases. */
    struct env_file *file;    /* Open only during log_run_read. */
    struct log_position from; /* Position at which the scan starts. */
    struct index_key key;     /* If set, log_run_read first advances `from` by the index file. */
    uint64_t end;             /* Number of bytes written to the file. */
    uint64_t generation;
    enum segment_place place;
    enum { PLAN_IGNORES_HOLES, PLAN_BETWEEN_HOLES, PLAN_IN_HOLE } holes;
    int status;
};
void log_plan_read(struct log *log, struct read_plan *plan, struct segment *s, struct index_key key);
/* Like log_plan_read for an index or offset, but the read begins and ends between two holes. */
void log_plan_intact_read(struct log *log, struct read_plan *plan, struct segment *s, struct index_key key);
/* Opens the segment, calls `read`, and closes it. Stores the error of either in plan->status. [worker] */
void log_run_read(struct read_plan *plan, int (*read)(void *data), void *data);
/* Handles the result of a read that stopped at `at`. Returns true if the log changed in a way that requires
 * the read to be repeated, after log_wait_patched. Otherwise the caller reports plan->status. */
bool log_read_should_retry(const struct read_plan *plan, const struct log_position *at);

#endif
