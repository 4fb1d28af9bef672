/* The part of the leadership policy that a replica can invoke. */
#ifndef CLUSTER_REPLICAS_LEADERSHIP_H
#define CLUSTER_REPLICAS_LEADERSHIP_H

#include <stdint.h>

struct cluster;

/* Reports that this node leads a partition without state that it needs for that. Starts a transfer if a
 * healthy replica can take over now, so the caller repeats the report while the condition lasts. It must also
 * count as loading (consensus_count_loading), or the leadership would return. Not for use inside a callback
 * of libraft. */
void cluster_yield_leadership(struct cluster *c, uint64_t raft_group_id);

#endif
