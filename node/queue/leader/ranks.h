/* The place of a returned message among the ready ones, which the queue's profile decides. It is the `rank`
 * of its range. At the front that is 0, or counts from 1 under RULE_REDELIVERS_IN_ORDER. A message at the
 * back also follows the new messages below the offset in its `sequence_base`.
 *
 * A message whose delay has ended, and one that will depart, get that time as their rank.
 *
 * A rank never lets a message overtake an earlier one of its key. Order by key blocks the later ranges, and
 * under affinity a search parks them (affinity_may_overtake). */
#ifndef QUEUE_LEADER_RANKS_H
#define QUEUE_LEADER_RANKS_H

#include "node/queue/table/range_set.h"
#include "proto/queue/profile.h"

struct served_queue;

/* New messages whose delivery was taken back, or that a cursor has opened. */
#define RANK_UNSENT (INT64_MAX / 2)
/* The first rank at the back. */
#define RANK_BACK (RANK_UNSENT + 1)

static inline bool rank_is_back(const struct range *ready)
{
    return ready->rank >= RANK_BACK;
}

/* Marks a ready range for the back, if the profile sends it there after this way of return. */
void ranks_choose_end(const struct served_queue *q, struct range *range, enum return_way way);
/* Returns the rank with which a range becomes ready: the last at the back if it is marked, or at the front.
 */
int64_t ranks_next(const struct served_queue *q, const struct range *range);
/* Returns the range with which a level begins, given its first ready one or NULL. They differ because a new
 * message that is open can have the rank 0, although the ranks of returned ones count from 1. */
const struct range *ranks_prefer_returned(const struct served_queue *q, const struct range *first);
/* Returns the level's first range at the back that its key does not block, or NULL. */
const struct range *ranks_first_at_back(const struct range_set *set, unsigned level);
/* Returns true if a range at the back precedes the ready message at `other->first`, priorities aside. */
bool ranks_precedes(const struct served_queue *q, const struct range *back, const struct range *other);

/* A message that keeps failing yields its priority. To choose the next message, pass the head of each level
 * from the highest on, with `held` zeroed at first. If no head wins and `held` has deliveries, its level
 * does.
 */
enum rank_verdict { RANK_HEAD_WINS, RANK_HELD_WINS, RANK_UNDECIDED };
enum rank_verdict ranks_judge(const struct served_queue *q, const struct range *head, struct range *held);
/* Returns the level with which the log's next message competes with those of the queue's other logs. */
unsigned ranks_level_among_logs(const struct served_queue *q, const struct range *head);

#endif
