/* The usage of the limits on the metadata's tables (env/limit_table.h). */
#ifndef CLUSTER_METADATA_METADATA_LIMITS_H
#define CLUSTER_METADATA_METADATA_LIMITS_H

#include "node/cluster/metadata/commands.h"
#include "node/env/limit_usage.h"

/* Makes commands use the values of `env`, which a simulation may have lowered on all nodes alike. */
void metadata_set_env(struct metadata *m, struct env *env);
/* Return the value of a limit, and the usage of its fullest table at the cluster time `now_ms`. */
uint64_t metadata_limit(const struct metadata *m, enum limit_id id);
uint64_t metadata_usage(const struct metadata *m, enum limit_id id, int64_t now_ms);
/* Returns the limit for which a change of a batch has failed with ERR_TOO_LARGE, or LIMIT_IDS for another
 * cause. A receipt has only the error, so this is the fullest table to which the change adds. */
enum limit_id metadata_exceeded_limit(const struct metadata *m, const Flotilla__MetadataCommand *change,
                                      int64_t now_ms);
/* Works like command_reject with ERR_TOO_LARGE and the limit's text, and counts a hit. */
int command_reject_at_limit(const struct command_check *c, enum limit_id id);

#endif
