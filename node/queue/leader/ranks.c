#include "node/queue/leader/ranks.h"
#include "node/env/sabotage.h"
#include "node/queue/leader/served_queue.h"

void ranks_choose_end(const struct served_queue *q, struct range *range, enum return_way way)
{
    const uint32_t after = q->profile.back_after[way];
    if (after == 0 || range->deliveries < after ||
        env_sabotaged(q->leader->log->env, SABOTAGE_POISON_STAYS_FIRST))
        return;
    range->rank = RANK_BACK;
    range->sequence_base = (uint64_t)served_queue_end(q);
}

/* Ready ranges sort by rank and then by offset, so the rank rises only if it must. */
int64_t ranks_next(const struct served_queue *q, const struct range *range)
{
    const bool is_back = rank_is_back(range);
    if (!(is_back || served_queue_has(q, RULE_REDELIVERS_IN_ORDER)) || range->deliveries == 0 ||
        env_sabotaged(q->leader->log->env, SABOTAGE_REDELIVERED_BY_OFFSET))
        return 0;
    const int64_t lowest = is_back ? RANK_BACK : 1;
    const struct range *last =
        range_set_previous(&q->state->open, RANGES_READY,
                           &(struct range){.level = range->level, .rank = is_back ? INT64_MAX : RANK_UNSENT});
    if (last == NULL || last->level != range->level || (is_back && !rank_is_back(last)))
        return lowest;
    return last->rank + (range->first < last->first);
}

const struct range *ranks_prefer_returned(const struct served_queue *q, const struct range *first)
{
    if (first == NULL || first->deliveries > 0 || first->rank != 0 ||
        !served_queue_has(q, RULE_REDELIVERS_IN_ORDER))
        return first;
    const struct range *r =
        range_set_seek(&q->state->open, RANGES_READY, &(struct range){.level = first->level, .rank = 1});
    return r != NULL && r->level == first->level && r->deliveries > 0 && !rank_is_back(r) ? r : first;
}

const struct range *ranks_first_at_back(const struct range_set *set, unsigned level)
{
    const struct range *r =
        range_set_seek(set, RANGES_READY, &(struct range){.level = (uint8_t)level, .rank = RANK_BACK});
    return r != NULL && r->level == level ? r : NULL;
}

/* Returns the open range of a ready message if that is at the back, or NULL. */
static const struct range *find_at_back(const struct served_queue *q, const struct range *message)
{
    const struct range *r = message->deliveries > 0 ? range_set_at(&q->state->open, message->first) : NULL;
    return r != NULL && rank_is_back(r) ? r : NULL;
}

/* The ranks of different levels cannot be compared. The deliveries make two such messages take turns. */
bool ranks_precedes(const struct served_queue *q, const struct range *back, const struct range *other)
{
    const struct range *rival = find_at_back(q, other);
    if (rival == NULL)
        return other->deliveries == 0 && (uint64_t)other->first >= back->sequence_base;
    return back->sequence_base != rival->sequence_base ? back->sequence_base < rival->sequence_base
                                                       : back->deliveries <= rival->deliveries;
}

/* Works like find_at_back, but only if the message has given up its priority. */
static const struct range *find_yielding(const struct served_queue *q, const struct range *message)
{
    const struct range *back = message->level > 0 && message->deliveries >= DELIVERIES_TO_YIELD_PRIORITY
                                   ? find_at_back(q, message)
                                   : NULL;
    const struct range *next = back != NULL ? range_set_next(&q->state->open, RANGES_READY, back) : NULL;
    /* A returned message behind it still has the priority. */
    return next != NULL && next->level == back->level && next->deliveries < DELIVERIES_TO_YIELD_PRIORITY
               ? NULL
               : back;
}

/* A later message may be urgent, and must not wait behind this one for the backlog of other logs. */
unsigned ranks_level_among_logs(const struct served_queue *q, const struct range *head)
{
    const struct range *back = find_yielding(q, head);
    return back != NULL && (int64_t)back->sequence_base >= served_queue_end(q) ? 0 : head->level;
}

enum rank_verdict ranks_judge(const struct served_queue *q, const struct range *head, struct range *held)
{
    const bool follows = held->deliveries > 0 && ranks_precedes(q, held, head);
    const struct range *back = find_yielding(q, head);
    if (back == NULL)
        return follows ? RANK_HELD_WINS : RANK_HEAD_WINS;
    if (!follows)
        *held = *back;
    return RANK_UNDECIDED;
}
