/* The event handling of a Raft group. libraft has no state callback and must not be re-entered, so
 * raft_group_advance runs after every event: it completes finished I/O, lets each module react to libraft's
 * state, and reports role changes.
 *
 * Invariant: raft_group_advance is never nested. A call from one of its callbacks only requests another
 * pass. */
#ifndef CONSENSUS_RAFT_GROUP_DRIVE_H
#define CONSENSUS_RAFT_GROUP_DRIVE_H

#include "node/consensus/raft_group.h"

struct drive {
    bool is_active;  /* True while raft_group_advance is on the stack. */
    bool needs_pass; /* True if something changed during the current pass. */
    struct {         /* The state that was last reported. */
        enum raft_group_role role;
        uint64_t term;
        uint32_t leader;
        bool is_ready;
    } reported;
};

/* Lets all modules react to libraft's state. It must follow every operation that runs libraft, and it may
 * carry out a deferred close. */
void raft_group_advance(struct raft_group *g);
void raft_group_tick(struct raft_group *g);
/* Requests one call of raft_group_journal_durable when the journal's durable position advances. */
void raft_group_wait_journal(struct raft_group *g);
/* Holds back appends and messages until the journal's newest record, at `sequence`, is durable. Does nothing
 * if `sequence` is 0. */
void raft_group_await_record(struct raft_group *g, uint64_t sequence);
void raft_group_journal_durable(struct raft_group *g, uint64_t sequence);

#endif
