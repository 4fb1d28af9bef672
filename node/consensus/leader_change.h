/* A leader's change of one member of its Raft group (thesis 4.1; docs/internals/membership.md).
 *
 *   requested -> awaiting the learner -> committing -> none
 *
 * Only a promotion awaits the learner. libraft would otherwise append the entry at some later moment, in the
 * place of a proposal that already has its index. The leader instead reserves the next index and holds new
 * proposals back until the learner has the entire log. If that takes too long, a barrier fills the index.
 * Proposals also wait while the entry commits, because guard G5 is off during that time.
 *
 * Invariants: only a ready leader changes members, one at a time and never during a leadership transfer. It
 * never removes itself, and never demotes a voter: such a replica could have the longest log without ever
 * campaigning. */
#ifndef CONSENSUS_LEADER_CHANGE_H
#define CONSENSUS_LEADER_CHANGE_H

#include "node/consensus/libraft.h"
#include "node/consensus/raft_group.h"

struct follower;

enum change_state { CHANGE_NONE, CHANGE_REQUESTED, CHANGE_AWAITING_LEARNER, CHANGE_COMMITTING };

struct membership_change {
    enum change_state state;
    struct member_entry server; /* The node and its new role. */
    bool is_overdue;            /* The learner has not caught up in time. */
    unsigned failures;          /* The number of promotions in a row that were given up. */
    uint64_t not_before_ms;     /* Earliest time for the next promotion. */
    struct env_timer timer;     /* Starts a requested change, and limits the wait for the learner. */
};

/* Runs libraft at most once, and returns true if it changed anything. */
bool change_advance(struct raft_group *g);
/* Ends the change because this node no longer leads. An appended entry may still be committed. */
void change_stop(struct raft_group *g);
/* Notifies the owner if a response has made a learner ready for its promotion. */
void change_note_response(struct raft_group *g, struct follower *f);

static inline bool change_holds_proposals(const struct membership_change *change)
{
    return change->state >= CHANGE_AWAITING_LEARNER;
}

static inline bool change_reserves_index(const struct membership_change *change)
{
    return change->state == CHANGE_AWAITING_LEARNER;
}

#endif
