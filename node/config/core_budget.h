/* Divides the settings of a host among its cores (docs/decisions/0016-a-node-for-each-core.md). */
#ifndef CONFIG_CORE_BUDGET_H
#define CONFIG_CORE_BUDGET_H

#include "node/config/config.h"
#include "proto/error.h"

/* Returns the number of parts of which this core gets one. The wanted cores divide everything among them,
 * because they take over the replicas of the surplus ones, which get a part in addition until they stop. */
uint32_t core_budget_parts(const struct node_config *config);
/* Returns this core's part of `total`, but at least the lower of `least` and `total`. Without that minimum,
 * the parts add up to `total`. */
uint64_t core_budget_part(const struct node_config *config, uint64_t total, uint64_t least);

/* These two take the host's settings, and the memory of the machine or container, or 0 if that is unknown. */
/* Returns 0, or ERR_INVALID_CONFIG and a message if the memory is too small for the cores. */
int core_budget_check(const struct node_config *config, uint64_t machine_bytes, struct error *error);
/* Chooses the host's limits that follow from its memory, unless they were set. */
void core_budget_set_defaults(struct node_config *config, uint64_t machine_bytes);
/* Sets those defaults, replaces the divided settings with this core's part, and calls memory_budget_divide.
 */
void core_budget_divide(struct node_config *config, uint64_t machine_bytes);

#endif
