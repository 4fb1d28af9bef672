/* The usage of the limits on the metadata's tables. */
#ifndef CLUSTER_METADATA_SHARES_USAGE_H
#define CLUSTER_METADATA_SHARES_USAGE_H

#include "node/cluster/metadata/metadata_limits.h"

/* Returns the usage of the limit's fullest table at the cluster time `now_ms`. */
uint64_t metadata_usage(const struct metadata *m, enum limit_id id, int64_t now_ms);

struct exceeded_limit {
    enum limit_id id; /* LIMIT_IDS if the failure has another cause. */
    bool is_share;    /* The table has space, but the requester holds too much of it. */
};
/* Returns the reason why a change of a batch has failed with ERR_TOO_LARGE. A receipt has only the error, so
 * this is the fullest table or share to which the change adds. */
struct exceeded_limit metadata_exceeded_limit(const struct metadata *m,
                                              const Flotilla__MetadataCommand *change, int64_t now_ms);

#endif
