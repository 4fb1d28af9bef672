/* Finds out whether this node's disk is far slower than those of its peers
 * (decision 11). */
#ifndef CLUSTER_PEERS_SLOW_DISK_H
#define CLUSTER_PEERS_SLOW_DISK_H

#include "node/cluster/common/parts.h"
#include "node/cluster/peers/disk_check.h"
#include "node/env/env.h"

struct slow_disk {
    struct cluster *cluster;
    struct disk_check check;
    uint64_t latency_us; /* Of this node's disk at the last check; 0 if unknown. */
    unsigned checks;
    struct env_timer timer;
    void (*changed)(struct cluster *c); /* Called after the verdict has changed. */
};

static inline struct slow_disk *slow_disk_of(const struct cluster *c)
{
    return cluster_parts(c)->slow_disk;
}

void slow_disk_start(struct cluster *c, void (*changed)(struct cluster *c));
void slow_disk_stop(struct cluster *c);
/* Returns true if the node, which may be this one, has found its disk far slower than its peers'. */
bool cluster_node_disk_is_slow(const struct cluster *c, uint32_t node_id);
/* Returns true if the peer's disk is far slower than this node's at the moment, with or without a verdict. */
bool slow_disk_is_suspected(const struct cluster *c, uint32_t node_id);

#endif
