/* Compares each node's verdict on whether another may stop (cluster/nodes/stop_check.h) with the replicas.
 *
 * - A node allows a stop that would cost a majority only for as long as it needs to learn of a fault.
 * - After the faults, every node allows every stop. */
#ifndef SIM_MEMBERSHIP_STOP_CHECKS_H
#define SIM_MEMBERSHIP_STOP_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct stop_checks {
    struct sim_cluster *cluster;
    struct history *history;
    uint64_t checked_ms;
    /* By the node that is asked and the one to stop: since when the verdict is wrong, or 0. */
    uint64_t wrong_since_ms[CLUSTER_MAX_HOSTS][CLUSTER_MAX_HOSTS];
};

void stop_checks_init(struct stop_checks *s, struct sim_cluster *cluster, struct history *history);
void stop_checks_step(struct stop_checks *s);
/* Returns true if every running node allows the stop of every member. Otherwise `why` names one. */
bool stop_checks_allow_all(const struct stop_checks *s, char *why, size_t why_size);

/* Returns true if `asked` is running and allows the stop of `n`. */
bool stop_checks_is_allowed(const struct sim_node *asked, const struct sim_node *n);
/* Returns the mask of the hosts without which a Raft group that has a leader and voters on three hosts would
 * lack a majority of running, intact voters. */
uint32_t stop_checks_needed_nodes(struct sim_cluster *cluster);

#endif
