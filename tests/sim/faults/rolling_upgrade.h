/* An operator who upgrades the cluster to the next feature level between the other faults. It restarts
 * hosts into the newer or the older version, and tries to raise the feature level. It also makes mistakes: it
 * tries too early, and rolls a host back between the two phases or after them. */
#ifndef SIM_FAULTS_ROLLING_UPGRADE_H
#define SIM_FAULTS_ROLLING_UPGRADE_H

#include "tests/sim/cluster.h"

struct nemesis;

struct rolling_upgrade {
    unsigned gap_ms; /* Average interval between its actions; 0 if the run has no upgrade. */
    uint64_t next_ns;
    bool stays_mixed;     /* It never tries to raise the level. */
    bool may_be_prepared; /* Some nodes may reject the older version, so the upgrade must be completed. */
    bool interrupts;      /* A host fails as soon as a node begins to prepare. */
};

/* The functions of nemesis.h with the same verbs call these. */
void rolling_upgrade_init(struct nemesis *n);
void rolling_upgrade_step(struct nemesis *n);
void rolling_upgrade_heal(struct nemesis *n);
/* Completes an upgrade that has begun. Call it regularly after the faults, until it returns true. */
bool rolling_upgrade_finish(struct nemesis *n, char *why, size_t why_size);

#endif
