/* The operator of a cluster that changes: it moves partitions, and adds, removes and replaces nodes while the
 * nemesis injects faults. Its requests go to random nodes, and may fail or have an unknown outcome.
 *
 * Each run has one of two plans, so that no Raft group loses more than it can tolerate:
 * - Every partition keeps at least three replicas. One disk may be faulty, or that node may be lost for good.
 * - Partitions may have one or two replicas, and the cluster may start with one node. No disk loses data. */
#ifndef SIM_MEMBERSHIP_CLUSTER_OPERATOR_H
#define SIM_MEMBERSHIP_CLUSTER_OPERATOR_H

#include "tests/sim/faults/nemesis.h"

struct operator_plan {
    unsigned founders;
    unsigned machines; /* The limit on the number of nodes, including the retired ones. */
    bool has_small_groups;
    bool loses_node;
    unsigned actions; /* The enabled actions, as a mask of 1 << enum operator_action. */
};

struct cluster_operator;

/* Draws a plan. `founders` is 0 unless the run's options set it. A plan for a sabotage has the actions that
 * expose it. */
struct operator_plan operator_plan_draw(struct sim *sim, unsigned founders, enum sabotage sabotage);
/* Returns the faults that the plan tolerates, as a mask of 1 << enum fault. */
uint64_t operator_plan_faults(const struct operator_plan *plan);

/* Call it after nemesis_init. The other functions do nothing if `o` is NULL. */
struct cluster_operator *cluster_operator_create(struct nemesis *nemesis, const struct operator_plan *plan);
/* Call it after each nemesis_step. */
void cluster_operator_step(struct cluster_operator *o);
/* Completes the operator's work after the faults: it removes a lost node, adds the nodes that the replication
 * factors need, resumes the balancer and starts each retired node again. Returns true once nothing is left to
 * do. Otherwise `why` describes the next task. */
bool cluster_operator_finish(struct cluster_operator *o, char *why, size_t why_size);

#endif
