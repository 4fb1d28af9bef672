/* Decides when the clients of queues and subjects are better served by another node. */
#ifndef CLUSTER_OUTAGE_H
#define CLUSTER_OUTAGE_H

#include "node/cluster/common/parts.h"
#include "node/env/env.h"

struct outage {
    struct cluster *cluster;
    struct env_timer timer; /* Runs while this node cannot serve queues and other nodes may. */
    const char *cause;      /* NULL until that has lasted long enough to dismiss the clients. */
};

static inline struct outage *outage_of(const struct cluster *c)
{
    return cluster_parts(c)->outage;
}

void outage_step(struct cluster *c);
void outage_stop(struct cluster *c);
/* Returns true if the node's last process is known to have exited, so that no client waits for it. */
bool outage_node_has_exited(const struct cluster *c, uint32_t node_id);

#endif
