/* Corrupts two of the three replicas of a Raft group simultaneously by truncating their first segments. The
 * third replica has all entries at that moment, so no data is lost and the group must recover (decision
 * 9). */
#ifndef SIM_FAULTS_NEMESIS_PAIR_H
#define SIM_FAULTS_NEMESIS_PAIR_H

#include "tests/sim/cluster.h"

/* Kills `first`, which must be running, and a second node, and corrupts one log on both. The nodes restart
 * later. Returns false if no Raft group on `first` is in a suitable state. */
bool nemesis_corrupt_pair(struct sim_cluster *cluster, struct sim_node *first);

#endif
