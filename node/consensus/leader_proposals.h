/* The proposals of a leader, from raft_group_propose to their callbacks. All proposals of one loop iteration,
 * or of one window (append_window.h), become one append and one message per follower.
 *
 *   batched -> unstored -> stored -> applied (callback)
 *
 * A proposal skips `stored` if a majority commits it before this node's disk has it.
 *
 * Invariants: stored, unstored and batched, read in that order, are sorted by index. A batched proposal
 * already has its index and offset, so no other entry may be appended while `batched_count` is nonzero,
 * except at an index that a change of members has reserved (leader_change.h). */
#ifndef CONSENSUS_LEADER_PROPOSALS_H
#define CONSENSUS_LEADER_PROPOSALS_H

#include "node/consensus/append_window.h"
#include "node/consensus/raft_group.h"

struct proposals {
    struct list batched;  /* Proposals that have not been passed to libraft yet. */
    struct list unstored; /* Proposals that are appended but not yet durable on this node. */
    struct list stored;   /* Proposals that are durable on this node but not yet applied. */
    unsigned batched_count;
    int64_t next_offset;   /* Base offset of the next proposal; valid while batched_count > 0. */
    size_t inflight_bytes; /* Total size of the proposals in all three queues, except state entries. */
    struct env_task append_task;
    struct append_ticket ticket;
};

void proposals_init(struct proposals *proposals);
/* Runs the callbacks of the proposals that have become durable or have been applied. */
void proposals_settle(struct raft_group *g);
/* Schedules the append of the proposals that have had to wait, if it is possible now. */
void proposals_resume(struct raft_group *g);
void proposals_on_due(struct append_ticket *ticket); /* The callback of the node's append_window. */
/* Completes all proposals after leadership was lost. Proposals that are already applied succeed. */
void proposals_fail(struct raft_group *g);

#endif
