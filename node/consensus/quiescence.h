/* Quiescence: an idle Raft group leaves the tick schedule and sends nothing. Node heartbeats (presence.h)
 * stand in for its own. docs/internals/quiescence.md lists the events that wake it.
 *
 *   leader     AWAKE --idle: sends requests--> ASKING --all present followers accept--> QUIESCENT
 *   follower   AWAKE --has applied the leader's last index: accepts--> QUIESCENT
 *
 * An asking leader still sends heartbeats, so a lost request or a follower that declines does no harm. Every
 * state returns to AWAKE by a wake-up.
 *
 * Invariants:
 * - This module only suspends and restarts libraft's timers, on which Raft's safety does not depend. A
 *   quiescent replica processes every message as usual.
 * - Outside AWAKE, the replica's term, leader and last index are those in `struct quiescence`, and it has
 *   nothing to write or to apply. quiescence_advance checks that after every event.
 * - A replica that wakes sends a wake-up to each replica that may rely on it.
 * - A Raft group is in the tick schedule unless it is QUIESCENT. */
#ifndef CONSENSUS_QUIESCENCE_H
#define CONSENSUS_QUIESCENCE_H

#include "node/consensus/wire/message.h"
#include "node/consensus/wire/quiescence_message.h"

struct consensus;
struct follower;
struct raft_group;

enum quiescence_state { QUIESCENCE_AWAKE, QUIESCENCE_ASKING, QUIESCENCE_QUIESCENT };

struct quiescence {
    enum quiescence_state state;
    uint32_t leader;
    uint64_t term;
    uint64_t index;
    /* The following fields are the leader's. */
    uint64_t round;    /* Counts the attempts, so that a late acceptance of an earlier one is ignored. */
    uint64_t asked_ms; /* Time of the last requests. */
};

/* Lets an idle leader ask its followers to become quiescent. Call it after a tick. */
void quiescence_tick(struct raft_group *g);
/* Wakes the replica if it is no longer in the agreed state. */
void quiescence_advance(struct raft_group *g);
/* Returns the replica to the tick schedule, with fresh timers. Does nothing if it is awake. It does not run
 * libraft, so it may be called at any time. */
void quiescence_wake(struct raft_group *g);
/* Wakes the replicas that rely on the peer: its followers, and the leaders that it follows. */
void quiescence_peer_changed(struct consensus *c, uint32_t node_id);

/* Processes a request, an acceptance or a wake-up. */
void quiescence_receive(struct raft_group *g, uint32_t from, const struct quiescence_message *message);
/* Wakes a leader if the Raft message shows that another replica misses its heartbeats. */
void quiescence_note_message(struct raft_group *g, const struct message *message);

/* These functions return the time of the last contact with a follower or with the leader. Node heartbeats
 * count for as long as they stand in for Raft messages. */
uint64_t quiescence_follower_contact_ms(const struct raft_group *g, const struct follower *f);
uint64_t quiescence_leader_contact_ms(const struct raft_group *g);

#endif
