/* The progress of a node's removal (leave.h). It has a separate header, so that the frontends can read it
 * without seeing the cluster functions. */
#ifndef CLUSTER_NODES_DEPARTURE_H
#define CLUSTER_NODES_DEPARTURE_H

#include <stdbool.h>
#include <stdint.h>

struct node_departure {
    bool is_leaving;
    bool is_retired;
    bool is_voter;     /* The node votes on the metadata. */
    uint32_t replicas; /* The partitions that name the node. */
    uint32_t leads;
    uint32_t without_majority; /* Those of its partitions for which partition_lost_majority is true. */
    char obstacle[400];        /* The reason why a leaving node cannot finish now, with advice; or empty. */
};

#endif
