/* Implements the two levels of turn_queue.h. */
#include "node/env/turn_queue.h"
#include "node/base/hash.h"
#include "proto/util/memory.h"
#include <sys/param.h>

struct turn_lane {
    uint32_t owner;
    struct timer_heap turns;
    struct heap_timer finish;
    uint64_t start; /* The virtual time at which the lane was created, or its last turn ended. */
    uint64_t clock, backlog;
    UT_hash_handle hh;
};

uint32_t turn_owner_of(const char *user)
{
    return user != NULL ? hash_bytes(user, strlen(user)) | 1 : 0;
}

static struct turn_lane *find_lane(const struct turn_queue *q, uint32_t owner)
{
    struct turn_lane *lane;
    HASH_FIND(hh, q->lanes, &owner, sizeof(owner), lane);
    return lane;
}

static struct heap_timer *first_of(const struct timer_heap *heap)
{
    return heap->entries[0].timer;
}

static struct turn *first_turn(const struct turn_lane *lane)
{
    return container_of(first_of(&lane->turns), struct turn, slot);
}

/* Moves the lane to the position that its first entry gives it, or frees it if it has none. */
static void update_lane(struct turn_queue *q, struct turn_lane *lane)
{
    if (lane->turns.size > 0) {
        timer_heap_start(&q->finish, &lane->finish, lane->start + first_turn(lane)->cost);
        return;
    }
    timer_heap_stop(&q->finish, &lane->finish);
    timer_heap_close(&lane->turns);
    HASH_DEL(q->lanes, lane);
    free(lane);
}

void turn_queue_close(struct turn_queue *q)
{
    while (q->lanes != NULL) {
        timer_heap_close(&q->lanes->turns);
        update_lane(q, q->lanes);
    }
    timer_heap_close(&q->finish);
    q->size = 0;
}

void turn_queue_push(struct turn_queue *q, struct turn *turn, uint32_t owner, uint64_t rank, uint64_t cost)
{
    struct turn_lane *lane = find_lane(q, owner);
    if (lane == NULL) {
        lane = memory_alloc(sizeof(*lane));
        *lane = (struct turn_lane){.owner = owner, .start = q->virtual_time};
        HASH_ADD(hh, q->lanes, owner, sizeof(owner), lane);
    }
    turn->owner = owner;
    turn->cost = cost;
    timer_heap_start(&lane->turns, &turn->slot, rank);
    lane->backlog += cost;
    q->size++;
    update_lane(q, lane);
}

static struct turn *pop_lane(struct turn_queue *q, struct turn_lane *lane)
{
    struct turn *turn = first_turn(lane);
    lane->start = lane->finish.deadline_ns;
    q->virtual_time = MAX(q->virtual_time, lane->start);
    turn_queue_remove(q, turn);
    return turn;
}

struct turn *turn_queue_pop(struct turn_queue *q)
{
    return pop_lane(q, container_of(first_of(&q->finish), struct turn_lane, finish));
}

static bool precedes(const struct heap_timer *a, const struct heap_timer *b)
{
    return a->deadline_ns != b->deadline_ns ? a->deadline_ns < b->deadline_ns : a->sequence < b->sequence;
}

struct turn *turn_queue_pop_if(struct turn_queue *q,
                               bool (*accepts)(const struct turn *turn, const void *data), const void *data)
{
    struct turn_lane *next = NULL;
    for (struct turn_lane *lane = q->lanes; lane != NULL; lane = lane->hh.next)
        if ((next == NULL || precedes(&lane->finish, &next->finish)) && accepts(first_turn(lane), data))
            next = lane;
    return next != NULL ? pop_lane(q, next) : NULL;
}

void turn_queue_yield(struct turn_queue *q, uint32_t owner)
{
    struct turn_lane *lane = find_lane(q, owner);
    if (lane == NULL)
        return;
    lane->start = q->virtual_time;
    update_lane(q, lane);
}

uint64_t turn_queue_backlog(const struct turn_queue *q, uint32_t owner)
{
    const struct turn_lane *lane = find_lane(q, owner);
    return lane != NULL ? lane->backlog : 0;
}

void turn_queue_remove(struct turn_queue *q, struct turn *turn)
{
    if (turn->slot.position == 0)
        return;
    struct turn_lane *lane = find_lane(q, turn->owner);
    timer_heap_stop(&lane->turns, &turn->slot);
    lane->backlog -= turn->cost;
    q->size--;
    update_lane(q, lane);
}

uint64_t turn_queue_clock(const struct turn_queue *q, uint32_t owner)
{
    const struct turn_lane *lane = find_lane(q, owner);
    return lane != NULL ? lane->clock : 0;
}

void turn_queue_advance(struct turn_queue *q, uint32_t owner, uint64_t cost)
{
    struct turn_lane *lane = find_lane(q, owner);
    if (lane != NULL)
        lane->clock += cost / (lane->turns.size + 1);
}
