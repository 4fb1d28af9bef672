/* The leader's plan: the table `ahead`, which includes the uncommitted operations, and the state entries that
 * carry those operations to the log. An operation takes effect in `ahead` when it is added, and there is no
 * undo. An entry that the log rejects is therefore kept, and proposed again before any later one.
 *
 * The entries of a term are numbered from 1. */
#ifndef QUEUE_LEADER_PLAN_H
#define QUEUE_LEADER_PLAN_H

#include "node/queue/log/queue_log.h"
#include "node/queue/table/state_entry.h"
#include "node/queue/table/table.h"

struct queue_plan {
    struct queue_table ahead; /* Read-only. */
    uint64_t committed;       /* Read-only: number of the last committed entry. */
    bool is_urgent;           /* Public: set by plan_require, and cleared by plan_propose. */
    uint64_t required;        /* Read-only: the position at the last plan_require. */
    /* Public: unless it is NULL, it sees each operation before that takes effect, and may add others. It
     * returns true if the operation is deferrable. All others imply plan_require. */
    bool (*observer)(void *data, const struct operation *op);
    void *observer_data;

    struct queue_log *log; /* This field and the following ones are private. */
    struct bytes table_operations, mover_operations;
    uint64_t sealed;
    struct list unproposed;
};

/* Starts with a copy of `committed`. */
void plan_init(struct queue_plan *p, struct queue_log *log, const struct queue_table *committed);
void plan_close(struct queue_plan *p);

void plan_add(struct queue_plan *p, const struct operation *op);
/* Adds an OPERATION_EVENT, which is deferrable, or drops it if the entry has no room. */
void plan_add_event(struct queue_plan *p, uint64_t queue_id, const struct bytes *event);
bool plan_has_room_for_events(const struct queue_plan *p);
void plan_add_mover_operations(struct queue_plan *p, const void *operations, size_t size);
/* Marks a point at which the state is consistent, so that a large entry can end here. At most 768 KiB may be
 * added between two such points. */
void plan_checkpoint(struct queue_plan *p);
/* Reports that the next entry of this term is committed. */
void plan_note_commit(struct queue_plan *p);
/* Returns the number of the entry whose commit covers all operations so far. */
uint64_t plan_position(const struct queue_plan *p);
/* Returns the number of the entry that the next operation will join. */
uint64_t plan_next_position(const struct queue_plan *p);
/* Records that something waits for the commit of all operations so far. */
void plan_require(struct queue_plan *p);
/* Returns true if the pending operations are all deferrable, and fill no entry. */
bool plan_is_deferrable(const struct queue_plan *p);
/* Returns true if there are operations that the log has not accepted yet. */
bool plan_is_pending(const struct queue_plan *p);
/* Proposes the entries that are complete. Returns 0 or the log's error. */
int plan_propose_sealed(struct queue_plan *p);
/* Proposes all operations. Returns 0 or the log's error. */
int plan_propose(struct queue_plan *p);
/* Proposes all operations, and then the tied entry with its batch. After an error, that entry has no effect
 * and is not kept. */
int plan_propose_tied(struct queue_plan *p, const struct state_entry *tied, const struct slice *batch);

#endif
