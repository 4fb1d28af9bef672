/* Verifies that a vote that elected a leader is never lost: the vote and its term must survive a power loss
 * of the voter.
 *
 * The checker sees only the state of the nodes, not their messages. A leader needs the votes of a majority,
 * so if exactly a majority of the replicas can have voted for it, each of those votes was counted. `struct
 * votes` stores the last counted vote of every replica. */
#ifndef SIM_CHECKERS_VOTES_H
#define SIM_CHECKERS_VOTES_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

enum { VOTES_RECENT = 64 };

struct voted_group;

struct votes {
    struct sim_cluster *cluster;
    struct history *history;
    struct voted_group *groups;
    struct voted_group *recent[VOTES_RECENT]; /* Lookup cache for `groups`, indexed by Raft group id. */
    uint64_t steps;
    /* For each node, the step in which its current state was recorded, or 0 if it is unavailable. */
    uint64_t seen_step[CLUSTER_MAX_NODES];
    /* A node whose vote was counted in the last step while its journal was not durable, or NULL. */
    struct sim_node *unsynced_voter;
};

void votes_init(struct votes *v, struct sim_cluster *cluster, struct history *history);
/* Checks all nodes that have run. Call it after each cluster_step, and before injecting a fault that reacts
 * to an election. `exempt` is the node whose disk may have lost synced data, or NULL. */
void votes_step(struct votes *v, const struct sim_node *exempt);

#endif
