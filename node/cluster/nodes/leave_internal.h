/* The controller's part of removing nodes. Private to the cluster module. */
#ifndef CLUSTER_NODES_LEAVE_INTERNAL_H
#define CLUSTER_NODES_LEAVE_INTERNAL_H

#include "node/cluster/metadata/metadata.h"

struct cluster;
struct controller_request;

struct departures {
    bool is_proposing;
    uint64_t not_before_ns; /* Earliest time for the next visit of all partitions. */
};

/* ---- leave.c ---- */

/* Returns true if a command was proposed, and otherwise has responded. The request must come from the
 * placement queue, so that it sees the effect of every earlier decommission and new topic. */
bool leave_serve_decommission(struct controller_request *r);
void leave_serve_remove_dead(struct controller_request *r);

/* ---- retire.c, departure.c ---- */

/* Lowers replication factors for the nodes that may shrink the cluster, and retires the vacated nodes. */
void departures_step(struct cluster *c);

enum { TOPIC_LABEL_SIZE = 100 };
/* Writes "topic NAME", or "queue NAME" for a private topic, to `label` and returns it. */
const char *topic_label(const struct metadata *m, const struct topic_meta *topic,
                        char label[TOPIC_LABEL_SIZE]);

#endif
