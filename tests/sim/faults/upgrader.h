/* Simulates an operator who upgrades the cluster. In an upgrade run, some nodes start with a binary of
 * feature level 1. While the nemesis injects faults, the operator replaces binaries, rolls nodes back, and
 * requests upgrades whether or not they can succeed. Rollbacks are most likely right after an upgrade
 * request. Every run must end at the highest level. */
#ifndef SIM_FAULTS_UPGRADER_H
#define SIM_FAULTS_UPGRADER_H

#include "tests/sim/faults/nemesis.h"

struct upgrader {
    struct sim_cluster *cluster;
    bool is_upgrade_run;
    bool rolls_back_next;
    uint64_t next_action_ns;
    uint64_t next_command_ns;
};

void upgrader_init(struct upgrader *u, struct sim_cluster *cluster, bool is_upgrade_run);
/* Performs the operator's next action. Call it between events during the fault phase. If the size limit of
 * the metadata log is small, it also appends commands to that log to trigger trimming. */
void upgrader_step(struct upgrader *u, const struct nemesis *nemesis);
/* Completes the upgrade. Call it between events after the faults have ended. Returns true once every node is
 * at the highest level. Otherwise `why` names a node that is not. */
bool upgrader_finish(struct upgrader *u, char *why, size_t why_size);

#endif
