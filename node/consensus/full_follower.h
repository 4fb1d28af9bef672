/* A follower whose disk is full cannot store the entries that would let it evict. If the partition has a
 * remote log, the leader therefore sends its snapshot (libraft_send.c), which the follower cannot install
 * yet, but from which its state machine learns what it may delete. */
#ifndef CONSENSUS_FULL_FOLLOWER_H
#define CONSENSUS_FULL_FOLLOWER_H

#include "node/consensus/raft_group.h"

/* Returns the state of the last snapshot that arrived while the disk was full. It is empty if there was none,
 * or if the disk has space again, and is valid until the next loop iteration. */
struct slice raft_group_blocked_state(const struct raft_group *g);

/* Returns true if any replica's disk is full, or has only its reserve left. */
bool raft_group_has_full_replica(const struct raft_group *g);

#endif
