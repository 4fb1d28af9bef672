/* Sends orders in several encodings to a topic whose queue has a filter, while the topic's subject gains
 * versions through other nodes. It judges the queue by what each order means, and never by its bytes
 * (docs/internals/simulation.md). It is a part of the schema workload. */
#ifndef SIM_SCHEMAS_FILTERED_QUEUE_H
#define SIM_SCHEMAS_FILTERED_QUEUE_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct filtered_queue *filtered_queue_create(struct sim_cluster *cluster, struct history *history);
/* Sends nothing once `has_ended` is true. */
void filtered_queue_step(struct filtered_queue *w, bool has_ended);
/* Returns true once every confirmed order has been delivered or is a dead letter, if it should. */
bool filtered_queue_is_settled(const struct filtered_queue *w, char *why, size_t why_size);

#endif
