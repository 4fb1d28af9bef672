/* The state of a side index, shared by side_index.c, which builds the runs, and side_due.c, which searches
 * them.
 *
 *      start_offset                                open->end_offset     end_offset
 *           |                                             |                 |
 *      [ runs[0] ][ runs[1] ] ... [ runs[active-1] ][ open ]   gap   [ runs[active] ] ...
 *
 * The active runs and the open one are contiguous. There are runs beyond them only while a gap is rebuilt
 * from the log, after a file was lost or the start was lowered.
 *
 * A *checkpoint* is the file of a copy of the open run, which the next start loads like any other run. It
 * limits what that start must read from the log, without making the runs small and numerous. */
#ifndef QUEUE_RECORDS_SIDE_INTERNAL_H
#define QUEUE_RECORDS_SIDE_INTERNAL_H

#include "node/queue/records/log_scan.h"
#include "node/queue/records/side_file.h"

enum { SIDE_WINDOWS = 8, SIDE_LOADED_RUNS = 4 };

/* The first entries after a position, merged from all active runs that are stored. */
struct side_window {
    struct due_position after;
    struct side_list list;
    /* For each run that has entries after `after`: its first offset and their number. */
    struct side_remainder {
        int64_t first_offset;
        size_t count;
    } * remainders;
    size_t remainder_count;
    bool is_final; /* No stored entry follows the list. */
    uint64_t last_use;
};

/* File operations run in one job at a time, so they need no locks and keep their order. */
struct side_job {
    struct env_work work;
    struct side_index *index;                                       /* NULL if the index was destroyed. */
    void (*perform)(struct side_job *job);                          /* Runs on the worker. */
    void (*finish)(struct side_index *index, struct side_job *job); /* May take over the results. */
    struct side_directory directory;
    struct side_run **runs; /* The job holds a reference to each. */
    size_t run_count;
    struct bytes obsolete; /* The first offsets of the files to remove before `perform`. */
    int64_t start_offset, stable_offset;
    uint64_t version;

    /* ---- results ---- */
    int status;
    struct side_run *unreadable; /* The run whose file caused `status`, if a read failed. */
    size_t unreadable_files;
    struct side_window *window;
    struct side_list list;
};

struct side_index {
    struct queue_log *log;
    struct logger *logger;
    void (*progress)(void *data);
    void *data;
    int64_t start_offset;
    int64_t end_offset; /* For side_index_end. The loss of a file does not lower it. */

    struct side_run **runs; /* The sealed runs, in the order of their offsets. */
    size_t run_count;
    size_t active;
    size_t unstored; /* The number of sealed runs that have no file. */
    struct side_run *open;
    struct {
        int64_t first_offset, end_offset; /* The end is 0 if there is no file. */
        struct env_timer timer;
        bool is_due;
    } checkpoint;

    struct log_scan scan;
    int64_t demanded_end;
    struct side_job *job;
    struct bytes obsolete; /* The first offsets of the files that the next job removes. */
    struct env_task task;
    struct env_timer write_retry;
    bool is_loading_files;
    bool write_failed;
    bool is_queried; /* A leader uses the index, so a short scan is not background I/O. */
    bool is_awaited; /* `progress` is due. */

    /* ---- side_due.c ---- */
    struct side_window *windows[SIDE_WINDOWS];
    struct side_run *loaded[SIDE_LOADED_RUNS]; /* Stored runs whose entries are in memory, oldest first. */
    struct due_position last_stored;           /* No entry of an active, stored run comes after it. */
    uint64_t version;                          /* Changes when the windows become invalid. */
    uint64_t uses;
};

/* ---- side_index.c ---- */

/* Creates a job for these runs, which the caller must start. No other job may exist. */
struct side_job *side_job_create(struct side_index *index, struct side_run *const *runs, size_t count);
void side_job_start(struct side_job *job, void (*perform)(struct side_job *job),
                    void (*finish)(struct side_index *index, struct side_job *job));

/* ---- side_due.c ---- */

void side_window_destroy(struct side_window *window); /* Accepts NULL. */
/* Discards the windows. */
void side_due_invalidate(struct side_index *index);
/* Reports that a run has become both active and stored. */
void side_due_add_run(struct side_index *index, const struct side_run *run);
/* Reports that a run leaves the index. */
void side_due_remove_run(struct side_index *index, const struct side_run *run);

#endif
