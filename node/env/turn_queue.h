/* A queue of waiting work in which the owners take turns, however many entries each has. An owner is an
 * opaque key, normally that of a user.
 *
 * The owners get equal parts of the cost, by self-clocked fair queuing (Golestani, 1994). Each owner's
 * entries leave in the order of their ranks. */
#ifndef ENV_TURN_QUEUE_H
#define ENV_TURN_QUEUE_H

#include "proto/util/timer_heap.h"
#include <stdbool.h>

/* A zeroed entry is not queued. The fields are read-only, and remain valid after it has left. */
struct turn {
    struct heap_timer slot; /* Its deadline is the rank. */
    uint64_t cost;
    uint32_t owner;
};

/* A zeroed struct is empty. */
struct turn_queue {
    size_t size;              /* Read-only. The other fields are private. */
    struct turn_lane *lanes;  /* One for each owner that has entries, by key. */
    struct timer_heap finish; /* The lanes, by the virtual time at which their first entry would end. */
    uint64_t virtual_time;
};

/* Owns the work that no client causes. tests/style/test_job_owners.sh lists its jobs. */
enum { TURN_OWNER_NODE = 0 };

/* Returns the key for a user's name, which is not 0. Returns 0 for NULL. */
uint32_t turn_owner_of(const char *user);

/* Frees the queue. Its entries are no longer queued afterwards. */
void turn_queue_close(struct turn_queue *q);
void turn_queue_push(struct turn_queue *q, struct turn *turn, uint32_t owner, uint64_t rank, uint64_t cost);
/* Removes and returns the next entry. The queue must not be empty. */
struct turn *turn_queue_pop(struct turn_queue *q);
/* Works likewise among the owners whose first entry `accepts` selects. Returns NULL if there is none. */
struct turn *turn_queue_pop_if(struct turn_queue *q,
                               bool (*accepts)(const struct turn *turn, const void *data), const void *data);
/* Lets an owner compete as if its entries had just arrived, so that it gains nothing from having been passed
 * over. */
void turn_queue_yield(struct turn_queue *q, uint32_t owner);
/* Returns the total cost of an owner's entries. */
uint64_t turn_queue_backlog(const struct turn_queue *q, uint32_t owner);
/* Has no effect on an entry that is not queued. */
void turn_queue_remove(struct turn_queue *q, struct turn *turn);

/* Each owner also has a clock from which the caller may derive ranks. It is 0 while the owner has no entries.
 * An advance is divided among the owner's entries and the one that has caused it. */
uint64_t turn_queue_clock(const struct turn_queue *q, uint32_t owner);
void turn_queue_advance(struct turn_queue *q, uint32_t owner, uint64_t cost);

#endif
