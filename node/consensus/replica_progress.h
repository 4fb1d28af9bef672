/* What a leader knows about how far a replica has come. */
#ifndef CONSENSUS_REPLICA_PROGRESS_H
#define CONSENSUS_REPLICA_PROGRESS_H

#include <stdint.h>

struct raft_group;

struct replica_progress {
    uint64_t last_index; /* The last entry that the replica is known to have, or 0. */
    int64_t silent_ms;   /* The time since its last response, or -1 if there was none in this term. */
};

/* This node must lead the Raft group, and `node_id` must be a member. */
struct replica_progress raft_group_replica_progress(const struct raft_group *g, uint32_t node_id);

#endif
