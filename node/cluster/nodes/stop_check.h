/* Determines what stopping a host would cost now. Any node can do this for any other, from the in-sync sets
 * that the leaders publish. The result reserves nothing, so a caller must stop one node at a time. */
#ifndef CLUSTER_NODES_STOP_CHECK_H
#define CLUSTER_NODES_STOP_CHECK_H

#include <stdint.h>

struct cluster;

/* The counts cover the logs in which any of its cores votes, including the metadata log, and whose other
 * in-sync voters are not a majority. */
struct stop_check {
    uint32_t blocking; /* Those with voters on three or more hosts. The stop is safe if there are none. */
    uint32_t small;    /* The others, for which waiting would not help. */
    char example[128]; /* The name of a blocking log, or else of a small one; or empty. */
};

/* Returns 0, ERR_LEADER_NOT_AVAILABLE if this node's metadata is not current, or ERR_NOT_FOUND. */
int cluster_check_stop(const struct cluster *c, uint32_t node_id, struct stop_check *check);

#endif
