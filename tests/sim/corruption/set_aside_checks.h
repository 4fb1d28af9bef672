/* Checks the files that recovery sets aside (node/consensus/recovery_set_aside.h) against the disks. */
#ifndef SIM_CORRUPTION_SET_ASIDE_CHECKS_H
#define SIM_CORRUPTION_SET_ASIDE_CHECKS_H

#include "tests/sim/cluster.h"

/* Returns true if only kept files remain, and each node reports their true size. Otherwise writes the reason.
 * Call it once all replicas are whole. */
bool set_aside_checks_settled(struct sim_cluster *cluster, char *why, size_t why_size);

#endif
