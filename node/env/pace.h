/* Divides the event loop's time among the costly work that clients cause (decision 27).
 *
 * A cost is an estimate in nanoseconds, computed from sizes and counts, so the simulator yields at the same
 * points as a real node. All work of one loop iteration shares PACE_ITERATION_COST. Beyond it, each activity
 * waits for a turn. The owners get equal parts (turn_queue.h). Within an owner, turns follow weighted fair
 * queuing (Demers, Keshav and Shenker, 1989): an activity that needs little precedes those that have had
 * much, however many they are. */
#ifndef ENV_PACE_H
#define ENV_PACE_H

#include "node/env/env.h"
#include "node/env/turn_queue.h"

enum { PACE_ITERATION_COST = 4 * 1000 * 1000 };

/* One activity. A zeroed struct is idle. */
struct pace {
    uint32_t owner;   /* The caller may set it at any time. The other fields are private. */
    struct turn turn; /* The last one that it has requested. Its rank is the virtual time of its end. */
    uint64_t credit;  /* What remains of that turn. */
    void (*cb)(struct pace *pace);
};

/* Returns true if the activity may do work of this cost now. Otherwise `cb` runs in a later turn, which
 * covers that cost, and in which the activity calls this function again. */
bool pace_spend(struct env *env, struct pace *pace, uint64_t cost, void (*cb)(struct pace *pace));
/* Counts work that could not wait against this iteration's limit. */
void pace_charge(struct env *env, uint64_t cost);
/* Returns true if this iteration has reached its limit. */
bool pace_is_used_up(struct env *env);
static inline bool pace_is_waiting(const struct pace *pace)
{
    return pace->turn.slot.position != 0;
}
/* Ends the wait, if there is one, without a callback. */
void pace_stop(struct env *env, struct pace *pace);
/* Returns the highest cost that one iteration has had. For tests. */
uint64_t pace_peak_cost(const struct env *env);

/* The part of `struct env`. A zeroed struct is ready for use, and all fields are private. */
struct pacer {
    struct turn_queue waiting;
    struct env_timer timer;
    struct env *env;
    const struct pace *current; /* The activity whose turn it is, or NULL. */
    uint32_t current_owner;
    uint64_t iteration_ns; /* Identifies the iteration that has spent `used`. */
    uint64_t used, peak;
    uint64_t turns_ended_ns;
};

#endif
