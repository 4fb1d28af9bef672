/* The lost-majority scenario. After a run has passed all other checks, a majority of the disks is wiped or
 * rolled back to copies taken during the fault phase. Acknowledged records may then be lost, so the other
 * checkers no longer apply. The scenario verifies the guarantees of decision 14:
 * - Wiped nodes do not bootstrap a new cluster.
 * - A survivor that keeps running rejects the nodes whose copies are outdated (decision 14).
 * - After the operator's forced recovery the cluster converges, and every surviving replica still has all its
 *   committed entries.
 *
 * In half of the runs the machines are lost for good instead, and the operator runs `cluster recover` while
 * survivors crash (decision 14). Each leader must then have every committed entry that any survivor held. */
#ifndef SIM_FAULTS_LOST_MAJORITY_H
#define SIM_FAULTS_LOST_MAJORITY_H

#include "tests/sim/checkers/checks.h"

struct nemesis;

/* Copies the current state of every node's disk for a later rollback. */
void lost_majority_back_up(struct nemesis *n);
/* Destroys a majority of the disks and recovers the cluster, which must have converged beforehand. A
 * violation is reported to checks->history. */
void lost_majority_run(struct nemesis *n, struct checks *checks);

#endif
