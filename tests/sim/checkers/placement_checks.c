/* Compares the nodes and their replicas with the cluster metadata; see placement_checks.h. */
#include "tests/sim/checkers/placement_checks.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/peers/peers.h"
#include "proto/util/units.h"
#include "tests/sim/checkers/configuration_probe.h"
#include <inttypes.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>

enum {
    RETIRED_LINK_MAX_MS = 200,
    PARTING_LINK_MAX_MS =
        6000, /* A decommissioned node may serve its clients for 5 s more, and clocks drift. */
    METADATA_VOTERS_MAX = 5,
};

void placement_checks_init(struct placement_checks *c, struct sim_cluster *cluster, struct history *history)
{
    *c = (struct placement_checks){.cluster = cluster, .history = history};
}

/* ---- at all times ---- */

static uint32_t linked_retired_node(const struct sim_node *n)
{
    size_t count;
    const uint32_t *ids = metadata_retired_nodes(cluster_metadata(n->node->cluster), &count);
    for (size_t i = 0; i < count; i++)
        if (ids[i] != n->id && rpc_peer_is_up(n->node->rpc, ids[i]))
            return ids[i];
    return 0;
}

static uint64_t link_limit_ms(const struct sim_node *n, uint32_t retired)
{
    const struct peer_state *peer = cluster_peer_state(n->node->cluster, retired);
    return peer != NULL && peer->is_leaving ? PARTING_LINK_MAX_MS : RETIRED_LINK_MAX_MS;
}

static void check_links(struct placement_checks *c, const struct sim_node *n)
{
    uint64_t now_ns = sim_now_ns(c->cluster->sim), *since_ns = &c->retired_link_ns[n->slot];
    uint32_t retired = cluster_node_is_up(n) && !n->first_core->is_retired ? linked_retired_node(n) : 0;
    if (retired == 0 || *since_ns == 0)
        *since_ns = retired != 0 ? now_ns : 0;
    else if (now_ns - *since_ns > link_limit_ms(n, retired) * NS_PER_MS)
        history_fail(c->history, "node %u keeps a link to node %u, which it knows to be retired", n->id,
                     retired);
}

void placement_checks_step(struct placement_checks *c)
{
    CLUSTER_FOR_EACH_NODE (n, c->cluster) {
        check_links(c, n);
        if (cluster_node_is_up(n) && n->node->config.node_id != n->id)
            history_fail(c->history, "a new node has received the id %u instead of %u",
                         n->node->config.node_id, n->id);
        if (n->expelled_status != 0 && n->expelled_status != ERR_NODE_RETIRED && !n->stands_in)
            history_fail(c->history, "node %u was turned away: %s", n->id, error_text(n->expelled_status));
    }
}

/* ---- after the faults ---- */

struct survey {
    struct sim_cluster *cluster;
    const struct metadata *metadata;
    const struct sim_node *node; /* The node whose files are being listed. */
    unsigned replicas[CLUSTER_MAX_NODES];
    bool has_pins;
    char *why;
    size_t why_size;
    bool is_settled;
};

__attribute__((format(printf, 2, 3))) static void object(struct survey *s, const char *format, ...)
{
    va_list arguments;
    if (!s->is_settled)
        return;
    s->is_settled = false;
    va_start(arguments, format);
    vsnprintf(s->why, s->why_size, format, arguments);
    va_end(arguments);
}

static struct probed_configuration configuration_on(const struct sim_node *n, uint64_t raft_group_id)
{
    struct probed_configuration c = {0};
    const struct raft_group *g = cluster_replica_on(n, raft_group_id);
    if (g != NULL)
        probe_configuration(g, &c);
    return c;
}

static void survey_topic(void *data, const struct topic_meta *topic)
{
    struct survey *s = data;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        struct node_set target = partition_target(p);
        s->has_pins |= p->is_pinned;
        if (p->move != NULL)
            object(s, "%s/%u is still moving", topic->name, p->index);
        for (unsigned i = 0; i < target.count; i++) {
            struct probed_configuration c =
                configuration_on(cluster_node(s->cluster, target.ids[i]), p->raft_group_id);
            s->replicas[slot_of_node(target.ids[i])]++;
            if (c.voters != cluster_mask_of(&target) || c.learners != 0)
                object(s, "%s/%u has the target 0x%x, but node %u has the voters 0x%x and learners 0x%x",
                       topic->name, p->index, cluster_mask_of(&target), target.ids[i], c.voters, c.learners);
        }
    }
}

static void survey_directory(void *data, uint64_t raft_group_id)
{
    struct survey *s = data;
    const struct partition_meta *p;
    if (raft_group_id != METADATA_GROUP_ID &&
        (metadata_topic_by_group(s->metadata, raft_group_id, &p) == NULL ||
         !partition_has_replica(p, s->node->id)))
        object(s, "node %u still has the files of Raft group %" PRIu64, s->node->id, raft_group_id);
}

/* A cluster that is as it was founded, or has shrunk to two nodes, keeps all its voters. */
static bool has_enough_voters(const struct sim_cluster *c, uint32_t voters)
{
    int nodes = __builtin_popcount(cluster_members(c)), count = __builtin_popcount(voters);
    return count == (nodes >= METADATA_VOTERS_MAX ? METADATA_VOTERS_MAX
                     : nodes >= 3                 ? 3
                                                  : 1) ||
           ((c->count == c->founders || nodes == 2) && count == nodes);
}

static void survey_node(struct survey *s, const struct sim_node *n)
{
    const Flotilla__NodeRecord *meta = metadata_node(s->metadata, n->id);
    struct probed_configuration c = configuration_on(n, METADATA_GROUP_ID);
    if (meta == NULL || meta->state != NODE_ACTIVE || n->expelled_status != 0)
        object(s, "node %u is not active", n->id);
    if ((c.voters | c.learners) != cluster_member_cores(s->cluster) ||
        !has_enough_voters(s->cluster, c.voters))
        object(s, "the nodes are 0x%x, but the metadata log has the voters 0x%x and learners 0x%x on node %u",
               cluster_member_cores(s->cluster), c.voters, c.learners, n->id);
    s->node = n;
    data_dir_each_group(n->node->data_dir, survey_directory, s);
}

static void survey_balance(struct survey *s, uint32_t nodes)
{
    unsigned min = UINT_MAX, max = 0;
    CLUSTER_FOR_EACH_NODE (n, s->cluster) {
        const Flotilla__NodeRecord *node = metadata_node(s->metadata, n->id);
        /* A delayed request can leave a node drained. */
        if ((nodes & cluster_node_bit(n)) == 0 || node == NULL || node->draining)
            continue;
        min = s->replicas[n->slot] < min ? s->replicas[n->slot] : min;
        max = s->replicas[n->slot] > max ? s->replicas[n->slot] : max;
    }
    if (!s->has_pins && min != UINT_MAX && max > min + 1)
        object(s, "the nodes 0x%x have between %u and %u replicas", nodes, min, max);
}

bool placement_checks_settled(struct placement_checks *c, char *why, size_t why_size)
{
    struct survey s = {.cluster = c->cluster,
                       .metadata = cluster_metadata(cluster_controller_node(c->cluster)->node->cluster),
                       .why = why,
                       .why_size = why_size,
                       .is_settled = true};
    metadata_each_stored_topic(s.metadata, survey_topic, &s);
    CLUSTER_FOR_EACH_NODE (n, c->cluster)
        if (cluster_node_is_member(n))
            survey_node(&s, n);
    /* A host has at most one replica of a partition, however many cores it has. */
    for (uint32_t id = 1; id <= c->cluster->count && cluster_has_cores(c->cluster); id++)
        survey_balance(&s, cores_mask_of(id));
    if (!cluster_has_cores(c->cluster))
        survey_balance(&s, cluster_members(c->cluster));
    return s.is_settled;
}
