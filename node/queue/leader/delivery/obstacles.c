#include "node/queue/leader/delivery/obstacles.h"
#include "node/queue/leader/delivery/dispatch.h"
#include "node/queue/leader/delivery/holders.h"
#include "node/queue/leader/delivery/leases.h"

enum { MOVE_BLOCKED_MS = 10000, CHECKED_LEASES_MAX = 64 };

/* Only the age of a departure decides, so a cause that the mover cannot name is reported too. A message that
 * cannot move becomes the first once the others have left. */
static enum queue_obstacle find_blocked_move(const struct served_queue *q, uint64_t *target_queue_id)
{
    const struct range *r = range_set_first(&q->state->open, RANGES_MOVING);
    if (r == NULL || !q->leader->is_primary || q->leader->now_ms - r->time_ms < MOVE_BLOCKED_MS)
        return OBSTACLE_NONE;
    return mover_obstacle(q->leader->replica->mover, q->id, r->first, target_queue_id);
}

/* Returns true if one of the holder's first leases blocks the next message of its key. */
static bool blocks_key(const struct served_queue *q, const struct holder *h)
{
    const struct range *r = leases_of(q, &h->id, 0);
    for (unsigned i = 0; r != NULL && i < CHECKED_LEASES_MAX; i++, r = leases_of(q, &h->id, r->end)) {
        const struct range *next =
            r->key_hash != 0 ? range_set_next(&q->state->open, RANGES_BY_KEY, r) : NULL;
        if (next != NULL && next->key_hash == r->key_hash && next->state == MESSAGE_READY)
            return true;
    }
    return false;
}

static enum queue_obstacle limit_of(const struct served_queue *q, const struct holder *h)
{
    if (h->transaction_pause == FLOTILLA__TRANSACTION_PAUSE__PAUSE_AT_PREFETCH)
        return OBSTACLE_PREFETCH;
    if (h->transaction_pause == FLOTILLA__TRANSACTION_PAUSE__PAUSE_NONE || leases_of(q, &h->id, 0) == NULL)
        return OBSTACLE_NONE;
    if (!dispatch_may_add_lease(q))
        return OBSTACLE_MAX_IN_FLIGHT;
    if (served_queue_capacity(q) == 0)
        return OBSTACLE_OPEN_MESSAGES;
    return blocks_key(q, h) ? OBSTACLE_KEY_ORDER : OBSTACLE_NONE;
}

static enum queue_obstacle find_stuck_transaction(const struct served_queue *q)
{
    const struct holders *hs = q->holders;
    enum queue_obstacle limit = OBSTACLE_NONE;
    for (size_t i = 0; hs->had_transaction_pause && limit == OBSTACLE_NONE && i < hs->all.count; i++)
        limit = limit_of(q, hs->all.items[i]);
    return limit;
}

struct queue_obstacles obstacles_find(const struct served_queue *q, uint64_t ready)
{
    struct queue_obstacles found = {.transaction = ready > 0 ? find_stuck_transaction(q) : OBSTACLE_NONE};
    found.move = find_blocked_move(q, &found.target_queue_id);
    return found;
}
