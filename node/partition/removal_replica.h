/* The removals of one replica. This header is private to the partition module. */
#ifndef PARTITION_REMOVAL_REPLICA_H
#define PARTITION_REMOVAL_REPLICA_H

#include "node/partition/partition.h"
#include "node/partition/removal.h"
#include "node/partition/removal/removal_state.h"
#include "node/security/fair_pool.h"

struct removals {
    struct removal_state state;
    struct list observers;
    int64_t
        dropped_end; /* The set has dropped runs below this offset, which is at most the log start offset. */

    /* For the cleaner (cleaner/reclaim.c). A pass takes the first two sets. */
    struct offset_set reclaimable; /* The removed offsets as of the last RECLAIM command. */
    struct offset_set erasable;    /* The erased ones that the files may still contain. */
    struct offset_set freed;       /* Has as many offsets of each segment as its last rewrite has left out. */
    int64_t thorough_end;          /* Below it, one removed record is a reason to rewrite a segment. */
    uint64_t thorough_ns;          /* When that last applied to the whole log. */
    uint64_t applied_index;        /* Of the last removal. */
    uint64_t reclaim_index;        /* A snapshot at this index has all reclaimable runs. */
    int64_t reclaim_offset;        /* The last RECLAIM command has sealed the segments below it. */
    uint64_t reclaim_ns;           /* When that command was applied, or the replica was created. */

    /* On the leader. They are valid while it leads in `term`. */
    uint64_t term;
    struct offset_set ahead;  /* The uncommitted offsets. None of them is in the state. */
    struct offset_set staged; /* Those that are not proposed yet. */
    struct removal_mark mark; /* Empty until it is set in this term. */
    bool is_mark_staged;
    struct offset_set staged_silent;
    bool replaces_silent; /* The next entry drops the earlier silent offsets. */
    struct offset_set staged_erased;
    struct list waits; /* Those whose entry is not proposed yet. */
    struct env_task propose;
    struct env_timer retry;
    int64_t checked_first_offset; /* partition_first_offset at the previous retention check. */

    struct list finished; /* Waits whose callback is due. */
    struct env_task report;
    struct fair_hold share; /* Open while the partition has many runs. */
};

void removals_init(struct partition *p);
void removals_close(struct partition *p);

/* Events of the Raft group. Each also calls the observers. */
void removals_apply_batch(struct partition *p, const struct batch_header *header, const struct slice *batch);
/* Returns 0 or ERR_CORRUPT. */
int removals_apply_entry(struct partition *p, uint64_t index, const void *entry, size_t size);
void removals_apply_start(struct partition *p);
void removals_note_lost(struct partition *p, struct offset_run run); /* They have joined the skips. */
void removals_note_restore(struct partition *p);
void removals_note_role(struct partition *p);
void removals_note_config(struct partition *p);
void removals_note_proposed(struct partition *p, const struct batch_header *header,
                            const struct slice *batch);
void removals_before_append(struct partition *p);

void removals_apply_reclaim(struct partition *p, int64_t offset);
/* Proposes the staged removals. Returns 0 if none remain, or else an error of raft_group_propose_state. */
int removals_propose(struct partition *p);
/* Returns 0 if the leader may propose a client's batch. */
int removals_admit(struct partition *p, struct produce_req *req);
/* Returns the log start offset that frees the removed start of the log, or 0. Call it once per retention
 * check. */
int64_t removals_wanted_start(struct partition *p);

/* ---- thinning.c ---- */

/* Returns the offset at which a fetch reads: past the removed ones, but within the readable records. */
int64_t thinning_first_offset(const struct fetch_req *req);
/* Returns false if the result of the fetch has no removed offset. Otherwise a worker takes those records out,
 * and then `done` is called with 0 or ERR_OUT_OF_MEMORY. */
bool thinning_start(struct fetch_req *req, void (*done)(struct fetch_req *req, int status));

#endif
