/* The schedule of libraft's ticks. Most Raft groups are idle most of the time, and a tick would have no
 * effect on them. `struct ticks` keeps all due times in one array, so finding the due groups does not touch
 * the idle ones.
 *
 * Invariant: every Raft group has one element in the array, at index `tick.position`. */
#ifndef CONSENSUS_TICKS_H
#define CONSENSUS_TICKS_H

#include <stddef.h>
#include <stdint.h>

struct raft_group;

struct tick {
    uint64_t due_ms; /* 0 means at the next ticks_run. */
    struct raft_group *group;
};

/* A Raft group's part of the schedule. */
struct tick_state {
    size_t position;        /* Index in ticks.ticks. */
    uint64_t idle_index;    /* The leader's last log index at its previous tick. */
    uint64_t idle_since_ms; /* Time at which idle_index last changed. */
};

struct ticks {
    struct tick *ticks; /* private */
    size_t count;
    size_t capacity;
};

void ticks_add(struct ticks *t, struct raft_group *g);
void ticks_remove(struct ticks *t, struct raft_group *g);
void ticks_close(struct ticks *t);
/* Makes the next ticks_run tick the Raft group and recompute its due time. Call it after a change of
 * state. */
void ticks_expedite(struct ticks *t, const struct raft_group *g);
/* Ticks the Raft groups that are due. A tick may remove its own group. */
void ticks_run(struct ticks *t, uint64_t now_ms);

#endif
