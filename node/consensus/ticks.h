/* The schedule of libraft's ticks. Most ticks would have no effect on a Raft group. `struct ticks` keeps all
 * due times in one array, so finding the due groups does not touch the others.
 *
 * Invariant: every Raft group that is not quiescent has one element in the array, at index `tick.position`.
 */
#ifndef CONSENSUS_TICKS_H
#define CONSENSUS_TICKS_H

#include <stddef.h>
#include <stdint.h>

struct raft_group;

struct tick {
    uint64_t due_ms; /* In raft_clock_ms. 0 means at the next ticks_run. */
    struct raft_group *group;
};

/* A Raft group's part of the schedule. */
struct tick_state {
    size_t position;        /* Index in ticks.ticks. */
    uint64_t idle_index;    /* The leader's last log index at its previous tick. */
    uint64_t idle_since_ms; /* Time at which idle_index last changed or the group woke. */
};

struct ticks {
    struct tick *ticks; /* read-only */
    size_t count;
    size_t capacity;
};

void ticks_add(struct ticks *t, struct raft_group *g);
void ticks_remove(struct ticks *t, struct raft_group *g);
void ticks_close(struct ticks *t);
/* Makes the next ticks_run tick the Raft group and recompute its due time. Wakes it if it is quiescent. Call
 * it after a change of state. */
void ticks_expedite(struct ticks *t, struct raft_group *g);
/* Returns the time since a leader last appended or woke. Call it at each of its ticks. */
uint64_t ticks_idle_ms(struct raft_group *g);
/* Ticks the Raft groups that are due. A tick may remove its own group. */
void ticks_run(struct ticks *t, uint64_t now_ms);

#endif
