/* Checks the nodes of the cluster, and where its replicas are (docs/internals/membership.md).
 *
 * At all times:
 * - A node that joins gets an id that was never used.
 * - Only a retired node or a stand-in is expelled, and no node that knows of the retirement keeps a link to
 * it.
 *
 * After the faults:
 * - Every node is active or retired. The metadata log has exactly the active ones as its members.
 * - Every replica has the partition's target as its voters, and no learners.
 * - No node has a replica, or the files of one, that the metadata does not assign to it.
 * - The balancer has nothing to do. Unless partitions are pinned, the nodes' numbers of replicas differ by
 * one at most. With several cores, that holds among the cores of each host. */
#ifndef SIM_CHECKERS_PLACEMENT_CHECKS_H
#define SIM_CHECKERS_PLACEMENT_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct placement_checks {
    struct sim_cluster *cluster;
    struct history *history;
    /* For each node, the time since which it has had a link to a node that it knows as retired, or 0. */
    uint64_t retired_link_ns[CLUSTER_MAX_NODES];
};

void placement_checks_init(struct placement_checks *c, struct sim_cluster *cluster, struct history *history);
/* Call it after each cluster_step. */
void placement_checks_step(struct placement_checks *c);
/* Returns true if the conditions for the time after the faults hold. Otherwise `why` describes one that does
 * not. Call it only while checks_converged returns true. */
bool placement_checks_settled(struct placement_checks *c, char *why, size_t why_size);

#endif
