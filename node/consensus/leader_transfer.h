/* Leadership transfer (thesis 3.10). The leader rejects proposals until the target has every entry and every
 * entry is applied, and then sends TimeoutNow. Entries that only wait for the leader's own disk are left to
 * the target after an election timeout. If the target does not campaign, this node continues to lead.
 *
 * Invariants: at most one transfer is running. Each phase is limited to an election timeout. The callback
 * runs exactly once. */
#ifndef CONSENSUS_LEADER_TRANSFER_H
#define CONSENSUS_LEADER_TRANSFER_H

#include "node/consensus/raft_group.h"

enum transfer_state {
    TRANSFER_NONE,
    TRANSFER_DRAINING, /* The leader waits for the target to catch up. */
    TRANSFER_SENT,     /* libraft sends TimeoutNow and waits for the new leader. */
    TRANSFER_ENDED,    /* libraft has finished, and the callback has yet to run. */
};

struct transfer {
    enum transfer_state state;
    uint32_t target;
    uint64_t term; /* The term in which the transfer began. */
    struct env_timer timer;
    struct env_task start_task;
    void (*cb)(void *data, int status);
    void *data;
};

void transfer_advance(struct raft_group *g);
/* Completes the running transfer, if there is one, with `status`. */
void transfer_abort(struct raft_group *g, int status);

#endif
