/* Produces valid and invalid batches to a topic with a contract, while its subject gains versions through
 * other nodes (docs/internals/simulation.md). It is a part of the schema workload. */
#ifndef SIM_SCHEMAS_CHECKED_TOPIC_H
#define SIM_SCHEMAS_CHECKED_TOPIC_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct checked_topic *checked_topic_create(struct sim_cluster *cluster, struct history *history);
/* Only reads the topic once `has_ended` is true. */
void checked_topic_step(struct checked_topic *t, bool has_ended);
/* Returns true once all calls have completed, and the topic has been read to its end. */
bool checked_topic_is_settled(const struct checked_topic *t);

#endif
