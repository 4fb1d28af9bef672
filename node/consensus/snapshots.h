/* Snapshots for a state machine that cannot wait for them, because it needs the disk space. */
#ifndef CONSENSUS_SNAPSHOTS_H
#define CONSENSUS_SNAPSHOTS_H

#include "node/consensus/raft_group.h"

/* Returns true if a durable snapshot covers the applied entry `index`. Otherwise it hastens that snapshot,
 * without waking the Raft group, and the caller polls. Must not be called from a callback of the group. */
bool raft_group_secure_snapshot(struct raft_group *g, uint64_t index);

#endif
