/* The limits on the metadata's tables (env/limit_table.h). */
#ifndef CLUSTER_METADATA_METADATA_LIMITS_H
#define CLUSTER_METADATA_METADATA_LIMITS_H

#include "node/cluster/metadata/commands.h"
#include "node/env/limit_usage.h"

/* Makes commands use the values of `env`, which a simulation may have lowered on all nodes alike. */
void metadata_set_env(struct metadata *m, struct env *env);
uint64_t metadata_limit(const struct metadata *m, enum limit_id id);
/* Works like command_reject with ERR_TOO_LARGE and the limit's text, and counts a hit. */
int command_reject_at_limit(const struct command_check *c, enum limit_id id);

#endif
