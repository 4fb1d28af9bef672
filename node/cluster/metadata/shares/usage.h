/* The usage of the limits on the metadata's tables, in total and by one user. */
#ifndef CLUSTER_METADATA_SHARES_USAGE_H
#define CLUSTER_METADATA_SHARES_USAGE_H

#include "node/cluster/metadata/metadata_limits.h"

/* Returns the usage of the limit's fullest table at the cluster time `now_ms`. */
uint64_t metadata_usage(const struct metadata *m, enum limit_id id, int64_t now_ms);
/* Returns the limit for which a change of a batch has failed with ERR_TOO_LARGE, or LIMIT_IDS for another
 * cause. A receipt has only the error, so this is the fullest table to which the change adds. */
enum limit_id metadata_exceeded_limit(const struct metadata *m, const Flotilla__MetadataCommand *change,
                                      int64_t now_ms);
/* Returns the sum, over a user's queues, exchanges and bindings, of the fraction that each takes of its
 * tighter limit. It visits all definitions. */
double metadata_created_definitions(const struct metadata *m, const char *user);
/* Returns the fraction of the tighter limit that the user's settings take. It visits all groups. */
double metadata_created_group_settings(const struct metadata *m, const char *user);

#endif
