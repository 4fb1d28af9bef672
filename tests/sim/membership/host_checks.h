/* Checks that the cores of a host, which fail together, never count as separate copies (decision 16).
 *
 * At all times:
 * - No partition's target has two nodes of one host.
 * - Only core 0 of a host votes in the metadata log.
 * - A leader commits an entry only when a majority of the voters' hosts has it on disk, also while a replica
 *   moves between two cores of a host.
 *
 * After the faults, each host runs exactly the cores that its settings ask for, and the metadata has no
 * others. */
#ifndef SIM_MEMBERSHIP_HOST_CHECKS_H
#define SIM_MEMBERSHIP_HOST_CHECKS_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct led_group;

struct host_checks {
    struct sim_cluster *cluster;
    struct history *history;
    const struct sim_node *faulty; /* The argument of the current host_checks_step. */
    uint64_t metadata_version;     /* The newest that was checked. */
    struct led_group *groups;
};

void host_checks_init(struct host_checks *c, struct sim_cluster *cluster, struct history *history);
/* Call it after each cluster_step. `faulty` is the host whose disk may lose data, or NULL. */
void host_checks_step(struct host_checks *c, const struct sim_node *faulty);
/* Returns true if the condition for the time after the faults holds. Otherwise `why` names a core. */
bool host_checks_settled(const struct host_checks *c, char *why, size_t why_size);

#endif
