/* Random fault injection. A profile defines the relative frequency of each fault, and the time between
 * faults. */
#ifndef SIM_CONSENSUS_FAULTS_H
#define SIM_CONSENSUS_FAULTS_H

#include "tests/sim/consensus/one_group.h"

enum { FAULT_PROFILES = 9 };

unsigned faults_node_count(unsigned profile, uint64_t seed);
/* Applies the profile's initial settings. Call it before the nodes start. */
void faults_prepare(struct one_group *r, unsigned profile);
/* Runs a workload under the profile's faults. Returns NULL, or a description of the violation. */
const char *faults_run(struct one_group *r, unsigned profile);

#endif
