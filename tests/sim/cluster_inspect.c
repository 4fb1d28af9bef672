/* Inspects the hosts and nodes of a simulated cluster. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "tests/sim/cluster.h"
#include <inttypes.h>
#include <stdio.h>

bool cluster_node_is_up(const struct sim_node *n)
{
    return n->node != NULL && !n->frozen && !n->stopping && !n->failed;
}

bool cluster_host_is_up(const struct sim_node *n)
{
    const struct sim_node *host = n->first_core;
    if (!cluster_node_is_up(host))
        return false;
    for (uint32_t core = 1; core < n->cluster->options.cores; core++) {
        const struct sim_node *other = cluster_node(n->cluster, node_id_of(host->id, core));
        if (!cluster_node_is_up(other) &&
            (core < host->config.cores ||
             metadata_node(cluster_newest_metadata(n->cluster), other->id) != NULL))
            return false;
    }
    return true;
}

bool cluster_node_is_member(const struct sim_node *n)
{
    const struct sim_node *host = n->first_core;
    return !host->is_retired && !host->is_lost && (n == host || core_of_node(n->id) < host->config.cores);
}

uint32_t cluster_node_bit(const struct sim_node *n)
{
    return 1u << n->slot;
}

uint32_t cluster_members(const struct sim_cluster *c)
{
    uint32_t mask = 0;
    for (unsigned i = 0; i < c->count; i++)
        mask |= (uint32_t)cluster_node_is_member(&c->nodes[i]) << i;
    return mask;
}

uint32_t cluster_member_cores(const struct sim_cluster *c)
{
    uint32_t mask = 0;
    CLUSTER_FOR_EACH_NODE (n, c)
        mask |= (uint32_t)cluster_node_is_member(n) << n->slot;
    return mask;
}

uint32_t cluster_frozen_nodes(const struct sim_cluster *c)
{
    uint32_t mask = 0;
    CLUSTER_FOR_EACH_NODE (n, c)
        mask |= (uint32_t)n->frozen << n->slot;
    return mask | hosts_of_mask(mask);
}

uint32_t cluster_mask_of(const struct node_set *set)
{
    uint32_t mask = 0;
    for (unsigned i = 0; i < set->count; i++)
        mask |= 1u << slot_of_node(set->ids[i]);
    return mask;
}

struct sim_node *cluster_draw_node(struct sim_cluster *c, uint32_t mask)
{
    if (mask == 0)
        return NULL;
    for (uint64_t skipped = sim_random(c->sim, (uint64_t)__builtin_popcount(mask)); skipped > 0; skipped--)
        mask &= mask - 1;
    return &c->nodes[__builtin_ctz(mask)];
}

struct sim_node *cluster_draw_core(struct sim_node *n)
{
    uint32_t up = 0;
    if (!cluster_has_cores(n->cluster))
        return n;
    CLUSTER_FOR_EACH_NODE (core, n->cluster)
        if (core->host == n->host && cluster_node_is_up(core))
            up |= cluster_node_bit(core);
    return up != 0 ? cluster_draw_node(n->cluster, up) : n->first_core;
}

void cluster_group_directory(const struct sim_node *n, uint64_t raft_group_id, char path[CLUSTER_PATH_SIZE])
{
    snprintf(path, CLUSTER_PATH_SIZE, "%.32s/groups/%016" PRIx64, n->config.data_dir, raft_group_id);
}

const struct metadata *cluster_newest_metadata(const struct sim_cluster *c)
{
    const struct metadata *newest = NULL;
    CLUSTER_FOR_EACH_NODE (n, c) {
        const struct metadata *m =
            n->node != NULL && !n->stopping ? cluster_metadata(n->node->cluster) : NULL;
        if (m != NULL && (newest == NULL || metadata_version(m) > metadata_version(newest)))
            newest = m;
    }
    return newest;
}

struct raft_group *cluster_replica_on(const struct sim_node *n, uint64_t raft_group_id)
{
    if (n->node == NULL || n->stopping)
        return NULL;
    if (raft_group_id == METADATA_GROUP_ID)
        return n->node->cluster->is_opening ? NULL : n->node->cluster->metadata_log.group;
    const struct partition *p = broker_partition(n->node->broker, raft_group_id);
    return p != NULL ? partition_group(p) : NULL;
}

struct each_group {
    struct sim_node *node;
    void (*each)(void *data, struct sim_node *n, struct raft_group *g, struct partition *p);
    void *data;
};

static void on_partition(void *data, struct partition *p)
{
    struct each_group *e = data;
    struct raft_group *g = partition_group(p);
    if (g != NULL)
        e->each(e->data, e->node, g, p);
}

void cluster_each_group(struct sim_node *n,
                        void (*each)(void *data, struct sim_node *n, struct raft_group *g,
                                     struct partition *p),
                        void *data)
{
    struct each_group e = {n, each, data};
    if (n->node->cluster != NULL && n->node->cluster->metadata_log.group != NULL &&
        !n->node->cluster->is_opening)
        each(data, n, n->node->cluster->metadata_log.group, NULL);
    broker_each_partition(n->node->broker, on_partition, &e);
}

struct sim_node *cluster_controller_node(struct sim_cluster *c)
{
    for (unsigned i = 0; i < c->count; i++) {
        struct sim_node *n = &c->nodes[i];
        if (cluster_node_is_up(n) && n->node->cluster != NULL && n->node->cluster->metadata_log.is_ready)
            return n;
    }
    return NULL;
}
