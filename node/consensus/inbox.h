/* The path of an admitted message to libraft, or to the module that handles its type. The recovery modules
 * and the guards (libraft_guards.h) may drop, shorten or delay it on the way.
 *
 * Invariants: once a message is in `held`, all later Raft messages queue behind it, so their order is kept.
 * `held` has a fixed limit. Both queues are empty while the replica is stopped. */
#ifndef CONSENSUS_INBOX_H
#define CONSENSUS_INBOX_H

#include "node/consensus/admission.h"

struct raft_inbox {
    /* Messages that wait for pending writes (guard G3), or for libraft to restart after a configuration
     * rollback (guard G9). */
    struct list held;
    unsigned held_count;
    /* Responses that wait until a new leader has stored its barrier (guard G2). */
    struct list held_results;
    struct bytes blocked_state; /* See full_follower.h. */
    uint64_t leader_commit;     /* The commit index that a ready leader last sent. */
    struct streak term_jumps;   /* Messages whose term was too far ahead (admission.c). */
};

void raft_inbox_init(struct raft_inbox *inbox);
/* Drops all delayed messages. */
void raft_inbox_clear(struct raft_inbox *inbox);
/* Takes ownership of the message, processes it and calls raft_group_advance. */
void raft_inbox_receive(struct raft_group *g, struct message *message);
/* Delivers the oldest delayed message that need not wait any longer. Returns false if there is none. */
bool raft_inbox_deliver_held(struct raft_group *g);

static inline bool raft_inbox_is_holding(const struct raft_inbox *inbox)
{
    return !list_empty(&inbox->held);
}

#endif
