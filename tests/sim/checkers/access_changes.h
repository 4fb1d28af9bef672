/* Changes users, ACLs and quotas on random nodes while faults are injected, and checks three guarantees:
 *
 * - A change takes effect at most once: creating a user with a new name never reports that it exists.
 * - A node that trusts its users and ACLs has every change that was acknowledged before the node started.
 * - A change that succeeds without a remark has reached every node to which its own node is connected.
 *
 * metadata_checks.h compares the resulting tables of all nodes. */
#ifndef SIM_CHECKERS_ACCESS_CHANGES_H
#define SIM_CHECKERS_ACCESS_CHANGES_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct access_changes {
    struct sim_cluster *cluster;
    struct history *history;
    uint64_t next_change_ns;
    unsigned users; /* Number of user names so far. */
    /* The lowest metadata version that is known to contain every acknowledged change. */
    uint64_t acknowledged;
    struct {
        unsigned incarnation;
        uint64_t required; /* The value of `acknowledged` when this incarnation started. */
    } nodes[CLUSTER_MAX_NODES];
};

void access_changes_init(struct access_changes *a, struct sim_cluster *cluster, struct history *history);
/* Runs the checks and may start a change. The nodes must not have access control off. */
void access_changes_step(struct access_changes *a);

#endif
