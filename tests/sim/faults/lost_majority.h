/* The plot "lost": after a run has passed all other checks, a majority of the disks is wiped, or rolled back
 * to copies taken during the faults. Acknowledged records may then be lost, so the other checkers no longer
 * apply. This one demands (decision 28):
 *
 *   - wiped nodes do not bootstrap a new cluster;
 *   - after the operator's forced recovery the cluster converges, and every surviving replica still has every
 *     entry that it had. */
#ifndef SIM_FAULTS_LOST_MAJORITY_H
#define SIM_FAULTS_LOST_MAJORITY_H

#include "tests/sim/checkers/checks.h"

struct nemesis;

/* Copies every node's disk as it is now, for a later rollback. */
void lost_majority_back_up(struct nemesis *n);
/* Loses the majority and recovers. The cluster must have converged; a violation goes to checks->history. */
void lost_majority_run(struct nemesis *n, struct checks *checks);

#endif
