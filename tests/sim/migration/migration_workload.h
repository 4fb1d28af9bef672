/* Migrates a generated log with gaps into a topic, as `flotilla migrate` does (proto/kafka/migration.h),
 * while another producer tries to write to it (docs/internals/simulation.md). All functions accept NULL. */
#ifndef SIM_MIGRATION_MIGRATION_WORKLOAD_H
#define SIM_MIGRATION_MIGRATION_WORKLOAD_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct migration_workload *migration_workload_create(struct sim_cluster *cluster, struct history *history);
void migration_workload_step(struct migration_workload *w);
/* Reports that the faults have ended. The migration then continues at full speed. */
void migration_workload_end(struct migration_workload *w);
/* Returns true once the topic has been cut over and compared with the source. */
bool migration_workload_is_settled(const struct migration_workload *w, char *why, size_t why_size);

#endif
