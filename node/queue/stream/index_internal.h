/* The state that the files of the index share:
 *
 *   stream_index.c   events, and the order of the work
 *   intake.c         records and removals on their way into the catalog, and checkpoints
 *   enforcement.c    limits and rollups
 *   interest.c       new messages that no queue wants
 *   admission.c      the partition's gate
 *   republish.c      the copies of new messages for subscribers
 *   calls.c          the life of a call
 *   search.c         the work of a call */
#ifndef QUEUE_STREAM_INDEX_INTERNAL_H
#define QUEUE_STREAM_INDEX_INTERNAL_H

#include "node/base/log_limit.h"
#include "node/env/pace.h"
#include "node/partition/extension.h"
#include "node/partition/gate.h"
#include "node/partition/removal.h"
#include "node/queue/records/log_scan.h"
#include "node/queue/stream/catalog.h"
#include "node/queue/stream/screen.h"
#include "node/queue/stream/stream_index.h"

/* The result of an attempt to take a step (pager.h). */
enum step { STEP_BLOCKED, STEP_IDLE, STEP_TAKEN };

/* Most transactions end within this time. A request that waits longer for one fails. */
enum { TRANSACTION_WAIT_MS_MAX = 2000 };

struct stream_indexes {
    struct page_cache cache;
    struct logger *logger;
    struct log_limit log_limit;
    size_t intake_bytes; /* The records that wait in all indexes. */
    size_t copies_bytes; /* Likewise for republish.c. */
    republish_fn *republish;
    void *republish_data;
    uint64_t rebuilds, displaced, expired, republished, unrepublished;
    struct metric metrics[9];
};

/* A queue of plain structs. */
struct fifo {
    struct bytes bytes;
    size_t head;
};
static inline size_t fifo_size(const struct fifo *f)
{
    return f->bytes.size - f->head;
}
static inline void *fifo_first(const struct fifo *f)
{
    return fifo_size(f) > 0 ? f->bytes.data + f->head : NULL;
}
void fifo_pop(struct fifo *f, size_t size);

/* A state of the leader's index, which is committed once both numbers are. */
struct index_version {
    int64_t end_offset;
    uint64_t removals; /* Counts those of the index, over all terms. */
};

struct intake {
    struct fifo records;
    struct offset_set removals; /* Where the catalog may have messages whose removal is committed. */
    int64_t compared_offset;    /* Those below it are done. */
    struct log_scan scan;
    int64_t end_offset; /* The records below it are in `records` or in the catalog. */
    int64_t last_time_us;
    int64_t delayed_end;          /* The offset after the last record with a due time, or 0. */
    struct offset_set unreadable; /* The records that cannot be parsed, which the catalog lacks. */
    struct bytes last_id;
    bool counts_as_memory; /* Applies to all sizes in `records` and in the catalog. */
    /* A batch below that offset with a higher term proves that the log has been replaced. */
    int64_t loaded_end_offset;
    uint64_t loaded_term;
    uint64_t work;       /* What a restart would repeat. */
    bool has_checkpoint; /* One has begun, and waits for `checkpoint` to commit. */
    struct index_version checkpoint;
};

struct enforcement {
    /* No message below this offset calls for a removal by its rollup, or by this limit on its subject. */
    int64_t checked_offset, checked_limit;
    bool awaits_removal;     /* This replica may not make the removal that is due at `checked_offset`. */
    bool knows_limits;       /* This node's metadata has been current. */
    int64_t enforced_offset; /* The leader has made all removals that the records below it cause. */
    int64_t ignored_offset;  /* See index_ignored_offset. It is set by this term's leader. */
    int64_t purging_offset;  /* The last rollup of a subject that has replaced several messages, or 0. */
};

struct admission {
    struct produce_req *req; /* The batch that is being screened, or NULL. */
    struct slice batch;      /* Borrowed from `req`. */
    uint64_t deadline_ms;
    bool is_decided;
    struct screen *screen;
    int64_t screened_offset;               /* The offset that `screen` assumes for the batch. */
    struct append_screen own;              /* For a request that is not a router's. */
    struct fifo versions;                  /* The enforced versions that are not committed yet. */
    int64_t queued_offset, settled_offset; /* The ends of the last of them, and of the last committed one. */
    /* Responses have waited since that time for `settled_offset` to reach this offset. */
    int64_t held_offset;
    uint64_t held_since_ms;
    /* When open transactions first and last delayed a batch, and where the last one began, or -1. */
    uint64_t blocked_since_ms, blocked_ms;
    int64_t blocking_offset;
};

struct republishing {
    int64_t next_offset;        /* The earlier records belong to another term, or have been taken. */
    struct list parsed, linked; /* The copies before and after republish_link, by offset. */
};

struct stream_index {
    struct stream_indexes *shared;
    struct partition *partition;
    struct queue_log *log;
    const struct topic_config *config;
    struct partition_gate gate;
    struct partition_observer observer;
    struct env_task task;
    struct env_timer timer;
    uint64_t timer_ms;
    struct pace pace;

    bool is_open;    /* The topic is indexed. */
    bool must_erase; /* The next step rebuilds the index (stream_index_erase). */
    bool has_pager;  /* It has been at some time. */
    bool is_loaded;  /* The next five fields are valid. */
    struct stream_catalog catalog;
    int64_t end_offset; /* The catalog has the records below this offset. */
    int64_t floor;      /* All records below this offset are removed. */
    struct intake intake;
    struct enforcement enforcement;
    struct pager pager;

    uint64_t term; /* In which this replica leads, or 0. */
    int64_t term_start_offset, committed_offset;
    uint64_t lost_term;       /* In which this leader has found a checkpoint ahead of the log, or 0. */
    int64_t plain_end_offset; /* The records from here on belong to transactions. */
    int64_t new_offset;       /* The records from here on have come under `interest`, and await its check. */
    uint64_t matching_cost;   /* The work of interest.c that `pace` has not been charged with. */
    uint64_t removals, marked_removals, committed_removals;
    uint64_t rebuilt_removals; /* A rebuilt catalog has the messages of these removals until they commit. */
    int64_t prefix_end;        /* If not 0, the steps are still removing the records below it from the log. */
    int64_t prefix_next;       /* They continue here, because a search from 0 visits each uncommitted run. */
    const struct indexed_message *removing; /* Set only inside index_remove. */
    bool is_prefix_purged;
    bool needs_entry; /* The removals must be proposed now, or may cause no entry by themselves. */
    bool is_purging;  /* See stream_index_is_purging. */
    bool is_turn_of_calls;
    uint64_t call_blocks_ms; /* From then on, other work waits for the call that lacks a page; or 0. */
    bool is_catching_up;     /* As last reported to consensus_count_loading. */
    struct admission admission;
    struct republishing republishing;
    struct list working, finishing; /* Calls. */
};

/* ---- stream_index.c ---- */

void index_wake(struct stream_index *x);
void index_wake_within(struct stream_index *x, uint64_t delay_ms);
/* Notices a change of the role. Returns true if the replica leads. */
bool index_follow_term(struct stream_index *x);
/* Takes steps, and may propose. With `may_screen`, it returns as soon as the waiting batch is decided. */
void index_work(struct stream_index *x, bool may_screen);
struct index_version index_version(const struct stream_index *x);
bool index_is_committed(struct stream_index *x, struct index_version version);
/* Rollups below this offset have no effect, because one has arrived while the topic did not allow them. */
int64_t index_ignored_offset(const struct stream_index *x);
/* Lowers `offset` to the start of an open transaction. */
int64_t index_reachable(const struct stream_index *x, int64_t offset);
/* Returns true if the catalog has the records below `offset`, and so may be shown. */
bool index_has_reached(struct stream_index *x, int64_t offset);
/* These two remove from the log too. The first returns false if the step must be repeated, and its
 * caller must have asked partition_may_remove. */
bool index_remove(struct stream_index *x, int64_t offset);
void index_remove_below(struct stream_index *x, int64_t offset);
/* Removes offsets that the catalog does not have. Its caller must have asked partition_may_remove too. */
void index_remove_from_log(struct stream_index *x, int64_t first, int64_t end);

/* ---- interest.c ---- */

/* Returns true if this leader's topic has the policy `interest`, and no queue matches the subject. */
bool index_finds_no_queue(struct stream_index *x, const char *subject);
/* Returns true if this leader removes a new message with the subject before the limits apply. */
bool index_lacks_interest(struct stream_index *x, const char *subject);
/* Returns STEP_TAKEN if it has removed the record, and STEP_IDLE if the catalog must add it. */
enum step index_remove_unless_wanted(struct stream_index *x, int64_t offset, const char *subject);

/* ---- intake.c ---- */

void intake_init(struct stream_index *x);
void intake_close(struct stream_index *x);
/* Sets the catalog from the checkpoint that the pager has loaded. */
void intake_load(struct stream_index *x);
/* Empties the catalog, and reads the log again. `reason` is logged unless it is NULL. */
void intake_rebuild(struct stream_index *x, size_t page_size, const char *reason);
/* Takes the batch if it is the next one and cheap to parse. Otherwise it is read after its commit. */
void intake_offer(struct stream_index *x, const struct batch_header *header, const struct slice *batch);
void intake_note_removal(struct stream_index *x, int64_t first, int64_t end);
enum step intake_remove(struct stream_index *x);
enum step intake_add(struct stream_index *x);
/* Starts to read the pages for the next records and removals, if a step waits for the disk anyway. */
void intake_prefetch(struct stream_index *x);
/* Returns true if this replica, as the leader, would make requests wait for long. */
bool intake_is_far_behind(const struct stream_index *x);
/* Starts the reads and the checkpoints that are due. */
void intake_continue(struct stream_index *x);

/* ---- enforcement.c ---- */

/* Returns true if a new record can cause the removal of others. */
bool enforcement_displaces(const struct stream_index *x);
/* Returns true if messages replace earlier ones of their subject, as in a bucket. */
bool enforcement_replaces(const struct stream_index *x);
/* Returns true if the topic accepts changes by its index. */
bool enforcement_is_active(const struct stream_index *x);
/* Returns STEP_TAKEN if this replica may remove messages now. A node that has just started may not know that
 * a limit has been raised. */
enum step enforcement_check_permission(struct stream_index *x);
/* Reports a message that the catalog has just added, and the number of its subject's messages. */
void enforcement_note_message(struct stream_index *x, const struct indexed_message *m, uint64_t count);
/* On the leader, STEP_IDLE means that all limits hold, and that the catalog knows its first message. */
enum step enforcement_step(struct stream_index *x);
/* See partition_gate. */
bool enforcement_is_expiring(struct partition_gate *gate, int64_t timestamp_ms, int64_t end_offset,
                             int64_t time_ms);

/* ---- admission.c ---- */

void admission_init(struct stream_index *x);
void admission_close(struct stream_index *x);
void admission_end_term(struct stream_index *x);
enum step admission_step(struct stream_index *x);
void admission_note_enforcement(struct stream_index *x);
/* Releases responses, and resumes a decided batch. That may destroy the index. */
void admission_continue(struct stream_index *x);

/* ---- republish.c ---- */

void republish_take(struct stream_index *x, const struct record *record);
/* Call it before the catalog adds the record. Returns false if the step must be repeated. */
bool republish_link(struct stream_index *x, int64_t offset, const char *subject);
/* Sends the copies that are committed. */
void republish_continue(struct stream_index *x);
/* Drops all copies except the linked ones below that offset. */
void republish_drop(struct stream_index *x, int64_t kept_end_offset);

/* ---- calls.c and search.c ---- */

enum search_phase { SEARCH_START, SEARCH_SUBJECTS, SEARCH_KEPT, SEARCH_MESSAGES, SEARCH_DONE };

struct index_search {
    struct stream_request request;
    struct stream_result result;
    int status;
    bool has_removed;

    enum search_phase phase; /* The remaining fields are private to search.c, and start out zeroed. */
    bool is_literal;         /* The only filter has no wildcard. */
    bool is_inexact;         /* The subjects alone do not give the result. */
    struct bytes name;       /* Where the scan of the subjects continues. */
    int64_t start_end_offset;
    int64_t from, end; /* The offsets of interest. */
    int64_t low, high; /* The matching messages among them are in this range. */
    uint64_t items;
    /* STREAM_OFFSETS merges the lists of the subjects. It has the next offset of all but `unlocated` ones. */
    struct offset_set heads;
    uint64_t unlocated, visits;
};
/* Returns STEP_IDLE once the result is complete. */
enum step index_search_step(struct stream_index *x, struct index_search *s);
void index_search_close(struct index_search *s);

enum step calls_step(struct stream_index *x);
void calls_fail(struct stream_index *x, int status);
/* Runs the callbacks that are due. */
void calls_continue(struct stream_index *x);

#endif
