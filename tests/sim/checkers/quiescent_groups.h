/* Verifies that a replica is quiescent only while its assumptions about the other replicas hold:
 * - A leader is never quiescent while an in-sync follower lacks one of its entries.
 * - A replica whose log waits for disk space is awake.
 * - A follower wakes in time if its leader is down, frozen or no longer leads.
 * - A leader wakes in time if an in-sync follower is down, frozen, has stopped or is in another term.
 *
 * "In time" is less than two seconds with the default election timeout. */
#ifndef SIM_CHECKERS_QUIESCENT_GROUPS_H
#define SIM_CHECKERS_QUIESCENT_GROUPS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct outdated_replica;

struct quiescent_groups {
    struct sim_cluster *cluster;
    struct history *history;
    /* For each node, the quiescent replicas that were ever seen with a false assumption. */
    struct outdated_replica *outdated[CLUSTER_MAX_NODES];
    uint64_t checks;
    uint64_t checked_ms; /* Time of the last check. */
};

void quiescent_groups_init(struct quiescent_groups *q, struct sim_cluster *cluster, struct history *history);
/* Call it after each cluster_step. */
void quiescent_groups_step(struct quiescent_groups *q);

#endif
