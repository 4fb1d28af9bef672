/* Finds the messages at the head of a queue, among its ready ranges and at its cursors, and expires them. On
 * the way, a cursor passes the records that are not ready: those of other levels, those that the filter
 * excludes, skipped ones and delayed ones. It also passes holes. */
#ifndef QUEUE_LEADER_BACKLOG_H
#define QUEUE_LEADER_BACKLOG_H

#include "node/queue/leader/served_queue.h"
#include "node/selector/content.h"
#include <limits.h>

/* Consecutive ready messages with the same state, which the caller collects and then takes:
 *
 *      if (backlog_find(q, NULL, &run)) {
 *          do
 *              run_add(q, &run);
 *          while (run_find_more(q, &run) && the caller wants run.record);
 *          run_take(q, &run);
 *          ... lease or settle run.range ...
 *      } */
struct run {
    struct range range;          /* The messages that were added. */
    struct cached_record record; /* The message at range.end, which can be added next. */
    bool is_open;                /* True for a part of a ready range, and false for records at a cursor. */
    bool is_ahead; /* Private: the run is one record that its cursor or the timer has not reached. */
    int64_t limit; /* Private: the run must end here. */
};

/* Returns the highest priority level below `level` that may have a ready message, or UINT_MAX. That includes
 * an idle level until its cursor has passed the newest records. One search at a cursor, or
 * backlog_move_cursors, moves all idle ones. */
unsigned backlog_level_below(const struct served_queue *q, unsigned level);
/* Visits those levels, from the highest. The body may change the queue. */
#define BACKLOG_FOR_EACH_LEVEL(level, q)                                                                     \
    for (unsigned level = (q)->state->levels; (level = backlog_level_below(q, level)) != UINT_MAX;)

/* Finds the message that is to be leased next. Returns false if there is none, or the step must wait.
 * `after` is NULL, or the lease that a take has just got. That take's leases then do not block their keys,
 * and the key of `after` comes first. */
bool backlog_find(struct served_queue *q, const struct range *after, struct run *run);
/* Works like backlog_find for the messages that only later visibility timeouts of their key block. */
bool backlog_find_returned(struct served_queue *q, bool includes_back, struct run *run);
/* Finds the message that `drop-head` removes next. */
bool backlog_find_oldest(struct served_queue *q, struct run *run);
void run_add(struct served_queue *q, struct run *run);
bool run_find_more(struct served_queue *q, struct run *run);
/* Moves the cursor past the run. The caller must then open or settle its range. */
void run_take(struct served_queue *q, const struct run *run);

/* ---- messages behind the head, for search.c ---- */

/* Makes a run of `run->record`, which is in the ready range `open`, or else is due and in the backlog. The
 * latter needs backlog_may_open. */
void backlog_start_run(struct served_queue *q, const struct range *open, struct run *run);
/* Starts a run of records below `end` that the caller will settle. `run->record` is in the backlog, and need
 * not be due. Returns false if it needs a skipped range. */
bool backlog_start_removal(struct served_queue *q, int64_t end, struct run *run);
/* Returns true if the queue has the capacity to open this record of the backlog. */
bool backlog_may_open(const struct served_queue *q, unsigned level, int64_t offset);
/* Returns false at the limit on the records that consumers take out of order. */
bool backlog_may_skip(const struct served_queue *q);
/* Moves each cursor to a ready message. */
void backlog_move_cursors(struct served_queue *q);
/* Moves the cursor to `end` by opening the ready messages before it, until `open_max` of them are open. They
 * keep their place among the returned messages. */
void backlog_open_until(struct served_queue *q, unsigned level, int64_t end, uint64_t open_max);
/* Returns an offset from `offset` on, such that no record between the two has this level. */
int64_t backlog_skip_other_levels(struct served_queue *q, unsigned level, int64_t offset);
/* Returns true if the ready range must wait for an earlier message of its key, under order by key. */
bool backlog_is_blocked(const struct served_queue *q, const struct range *r);
/* Dead-letters the record of the run, which a filter cannot decode (undecodable.h). */
void backlog_bury_run(struct served_queue *q, struct run *run, const struct content_problem *problem);
/* Dead-letters the run, whose record is stale. */
void backlog_expire_run(struct served_queue *q, struct run *run);

/* Returns the number of messages that may be opened at `offset` for a delivery in offset order. Later
 * messages may have all the capacity, so it exceeds the limit by one if no open range precedes the offset. */
uint64_t backlog_capacity_at(const struct served_queue *q, int64_t offset);
/* Returns true if the message is too old to be leased. */
bool backlog_is_stale(const struct served_queue *q, const struct cached_record *record);
/* Returns true if the record is for the queue and has not been taken up. */
bool backlog_contains(struct served_queue *q, const struct cached_record *record);
/* Returns the range with which OPERATION_SKIP marks such a record. */
struct range backlog_skip_range(const struct served_queue *q, int64_t offset,
                                const struct message_facts *facts);
/* Takes up such a record out of order. The caller must then open or settle it. */
void backlog_skip(struct served_queue *q, int64_t offset, const struct message_facts *facts);
/* Removes the marks of skipped records that no longer exist, and returns their number. */
uint64_t backlog_unskip_missing(struct served_queue *q, int64_t first, int64_t end);

/* Implements queue_engine_fate. */
struct message_fate backlog_fate(const struct served_queue *q, const struct record *record);

/* Moves the cursors past the records that retention has deleted. */
void backlog_note_losses(struct served_queue *q);
/* Moves each cursor to a ready message, and dead-letters the expired messages at the heads. */
void backlog_expire(struct served_queue *q);

struct head head_of(const struct cached_record *record);

#endif
