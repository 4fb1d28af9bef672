/* The nodes that may receive new replicas, with their current load, and the checks of nodes that an operator
 * has chosen. A function that takes a request returns 0, or rejects the request and returns the error. */
#ifndef CLUSTER_CONTROLLER_CANDIDATES_H
#define CLUSTER_CONTROLLER_CANDIDATES_H

#include "node/cluster/common/cluster_op.h"
#include "node/cluster/controller/controller_request.h"
#include "node/cluster/controller/placement.h"

struct candidates {
    const struct cluster *cluster;
    struct placement_node *nodes; /* The active nodes, in id order. The counts are those of the targets. */
    unsigned count;
    uint64_t next_group_id; /* The first id that neither the metadata nor an earlier placement uses. */
};

/* Lists the candidates, which visits every partition. They are valid until the metadata changes. */
struct candidates candidates_list(const struct cluster *c);
void candidates_free(struct candidates *candidates);
/* Returns NULL if the node is not a candidate. */
struct placement_node *candidates_find(const struct candidates *candidates, uint32_t id);
/* Updates the counts for a partition whose target changes. */
void candidates_note_target(struct candidates *candidates, const struct node_set *from,
                            const struct node_set *to);

/* Sets `topic_replicas` for a topic that is about to get more partitions. */
void candidates_note_topic(struct candidates *candidates, const struct topic_meta *topic);
unsigned candidates_count_hosts(const struct candidates *candidates);

/* Fails with ERR_INVALID_REPLICATION unless there are enough hosts for the replication factor. */
int candidates_check_factor(struct controller_request *r, const struct candidates *candidates,
                            uint32_t replicas);
/* Parses a list into `target`. A host id selects the core that has a replica of the partition `p`, or else
 * the one with the fewest replicas. In a list of cores, another host replaces each further core of one host.
 * `p` is NULL for a new partition. Fails with ERR_INVALID_ARGUMENT if the list is malformed, has an id twice,
 * needs more hosts than are available, or adds a node that is no candidate or is full. */
int candidates_parse_target(struct controller_request *r, const struct candidates *candidates,
                            struct replica_list list, const struct partition_meta *p,
                            struct node_set *target);
/* Fails with ERR_UNSAFE unless a majority of the target's nodes is up. */
int candidates_check_majority(struct controller_request *r, const struct node_set *target);

#endif
