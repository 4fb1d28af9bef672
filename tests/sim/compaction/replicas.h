/* Observes the replicas of the compacted topic from inside the nodes. It counts the events that no client can
 * see, and tells the workload when to inject a fault and when compaction has come to rest. It checks nothing.
 */
#ifndef SIM_COMPACTION_REPLICAS_H
#define SIM_COMPACTION_REPLICAS_H

#include "tests/sim/cluster.h"

/* Set `cluster` and zero the other fields, which are read-only. */
struct compacted_replicas {
    struct sim_cluster *cluster;
    uint64_t raft_group_id; /* 0 until a node has the topic. */
    int64_t leader_cleaned_offset, leader_horizon_offset;
    struct replica_view {
        unsigned incarnation;
        bool is_open; /* False until the following fields describe this incarnation. */
        uint64_t first_index;
        int64_t end_offset, cleaned_offset;
        bool is_cleaning;
        size_t segment_count; /* This and the next two fields are set only during a pass. */
        bool has_new_index;   /* True if the files of a swap are ready. */
        bool may_be_swapping;
        bool has_copied;    /* True if a catch-up has just appended entries that the leader has compacted. */
        bool has_inherited; /* True if an empty log has just taken over the progress of the log that it
                               copies. */
    } views[CLUSTER_MAX_NODES];
};

/* Call it after each cluster_step. */
void compacted_replicas_step(struct compacted_replicas *r);
/* Returns the node's replica, or NULL if the node or the replica is not running. */
struct partition *compacted_replica_of(const struct compacted_replicas *r, const struct sim_node *n);
/* Returns true if no replica has an open transaction or a pass to do, and the horizon is at
 * the end of the log. Otherwise `why` describes a replica. */
bool compacted_replicas_are_at_rest(const struct compacted_replicas *r, char *why, size_t why_size);

#endif
