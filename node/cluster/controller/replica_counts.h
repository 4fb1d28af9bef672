/* Counts the replicas that the partitions' targets give to each node, in total and for each user, so that a
 * placement need not visit all partitions. The counts follow the metadata when they are read. */
#ifndef CLUSTER_CONTROLLER_REPLICA_COUNTS_H
#define CLUSTER_CONTROLLER_REPLICA_COUNTS_H

#include "node/cluster/metadata/metadata.h"

enum { PLACED_RECORD_BYTES = 32 }; /* The estimated size of a topic or a partition, without its texts. */

struct replica_count {
    size_t replicas, leaders;
    size_t partitions, bytes; /* The estimated size in the metadata. These two are set only for node 0. */
};

struct replica_counts *replica_counts_create(void);
void replica_counts_destroy(struct replica_counts *counts);
/* Must precede the two functions below, with the same `m` in every call. */
void replica_counts_update(struct replica_counts *counts, const struct metadata *m);
struct replica_count replica_counts_of_node(const struct replica_counts *counts, uint32_t node_id);
/* An `owner` of NULL stands for the topics without one, except the internal ones. */
struct replica_count replica_counts_of_owner(const struct replica_counts *counts, const char *owner,
                                             uint32_t node_id);

#endif
