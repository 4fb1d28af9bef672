/* The faults under which pauses are judged (checkers/pauses.h). A run has one of them, and it lasts much
 * longer than a client may pause, so a cluster that waits for its end fails. */
#ifndef SIM_FAULTS_SINGLE_FAULT_H
#define SIM_FAULTS_SINGLE_FAULT_H

#include "tests/sim/checkers/pauses.h"
#include "tests/sim/faults/nemesis.h"

struct single_fault {
    enum fault fault;
    uint64_t recovery_ms, duration_ms;
    /* Writes a description for pauses_allow_recovery. Only the faults of a link use `other`. */
    void (*inject)(struct sim_node *victim, struct sim_node *other, char *text, size_t size);
};

/* Consecutive seeds take turns among the faults in the mask `allowed`. Returns NULL if it has none. */
const struct single_fault *single_fault_of_seed(uint64_t seed, uint64_t allowed);
/* Injects the fault into random nodes. nemesis_heal_environment ends it. */
void single_fault_begin(const struct single_fault *f, struct sim_cluster *cluster, struct pauses *pauses);

#endif
