/* Describes how far a node's removal has come, and why it does not advance. Any node can do this. */
#include "node/cluster/common/view.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/nodes/leave.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

struct departure_inspection {
    const struct cluster *cluster;
    uint32_t node_id;
    struct node_departure *result;
    unsigned active;
    unsigned active_up;
    uint32_t first_down; /* The first active node that is down, or 0. */
    bool may_shrink;
};

const char *topic_label(const struct metadata *m, const struct topic_meta *topic,
                        char label[TOPIC_LABEL_SIZE])
{
    const struct queue_meta *queue = topic->queue_id != 0 ? metadata_queue_by_id(m, topic->queue_id) : NULL;
    (void)snprintf(label, TOPIC_LABEL_SIZE, "%s %.90s", queue != NULL ? "queue" : "topic",
                   queue != NULL ? queue->name : topic->name);
    return label;
}

bool partition_lost_majority(const struct metadata *m, const struct partition_meta *p)
{
    struct node_set voters = partition_voters(p);
    unsigned remaining = 0;
    for (unsigned i = 0; i < voters.count; i++)
        remaining += !metadata_node_is_retired(m, voters.ids[i]);
    return 2 * remaining <= voters.count;
}

static void inspect_node(void *data, const Flotilla__NodeRecord *node)
{
    struct departure_inspection *in = data;
    in->may_shrink |= node->may_shrink;
    if (node->state != NODE_ACTIVE)
        return;
    in->active++;
    if (cluster_node_alive(in->cluster, node->id))
        in->active_up++;
    else if (in->first_down == 0)
        in->first_down = node->id;
}

/* Returns true if some active node that is up is not in the target yet. */
static bool has_successor(const struct departure_inspection *in, const struct node_set *target)
{
    unsigned taken = 0;
    for (unsigned i = 0; i < target->count; i++) {
        const Flotilla__NodeRecord *node =
            metadata_host(cluster_metadata(in->cluster), host_of_node(target->ids[i]));
        taken += node != NULL && node->state == NODE_ACTIVE && cluster_node_alive(in->cluster, node->id);
    }
    return taken < in->active_up;
}

/* Returns a node that the partition is moving to and that is down, or 0. */
static uint32_t down_destination(const struct cluster *c, const struct partition_meta *p)
{
    struct node_set added = partition_awaited(cluster_metadata(c), p);
    for (unsigned i = 0; i < added.count; i++)
        if (!cluster_node_alive(c, added.ids[i]))
            return host_of_node(added.ids[i]);
    return 0;
}

static void find_obstacle(struct departure_inspection *in, const struct topic_meta *topic,
                          const struct partition_meta *p)
{
    const struct cluster *c = in->cluster;
    struct node_set target = partition_target(p);
    bool will_shrink = in->may_shrink && target.count > in->active;
    uint32_t down = down_destination(c, p);
    char reason[200], label[TOPIC_LABEL_SIZE];
    if (partition_lost_majority(cluster_metadata(c), p))
        (void)snprintf(reason, sizeof reason,
                       "has lost its majority for good: see flotilla cluster recover --help");
    else if (!cluster_node_alive(c, cluster_leader(c, p->raft_group_id, NULL)))
        (void)snprintf(reason, sizeof reason, "has no leader: start a majority of its nodes");
    else if (down != 0)
        (void)snprintf(reason, sizeof reason,
                       "is moving to node %" PRIu32 ", which is down: start it, or remove it with --dead",
                       down);
    else if (node_set_on_host(&target, in->node_id) != 0 && !will_shrink && !has_successor(in, &target))
        (void)snprintf(reason, sizeof reason, "has no node to move to: %s",
                       target.count > in->active ? "add a node, or repeat the command with --shrink"
                                                 : "start the nodes that are down, or add one");
    else
        return;
    (void)snprintf(in->result->obstacle, sizeof in->result->obstacle, "partition %" PRIu32 " of %s %s",
                   p->index, topic_label(cluster_metadata(c), topic, label), reason);
}

static bool names_host(const struct partition_meta *p, uint32_t host_id)
{
    for (unsigned i = 0; i < p->replica_count; i++)
        if (host_of_node(p->replicas[i]) == host_id)
            return true;
    return false;
}

static void inspect_topic(void *data, const struct topic_meta *topic)
{
    struct departure_inspection *in = data;
    struct node_departure *d = in->result;
    for (const struct partition_meta *p = topic->partitions; p < topic->partitions + topic->partition_count;
         p++) {
        if (!names_host(p, in->node_id))
            continue;
        d->replicas++;
        d->leads += !d->is_retired &&
                    host_of_node(cluster_leader(in->cluster, p->raft_group_id, NULL)) == in->node_id;
        d->without_majority += partition_lost_majority(cluster_metadata(in->cluster), p);
        if (d->is_leaving && d->obstacle[0] == '\0')
            find_obstacle(in, topic, p);
    }
}

int cluster_describe_departure(const struct cluster *c, uint32_t node_id, struct node_departure *d)
{
    const struct metadata *m = cluster_metadata(c);
    const Flotilla__NodeRecord *node = metadata_host(m, node_id);
    struct departure_inspection in = {.cluster = c, .node_id = node_id, .result = d};
    *d = (struct node_departure){.is_leaving = node != NULL && node->state == NODE_LEAVING,
                                 .is_retired = metadata_node_is_retired(m, node_id),
                                 .is_voter = node != NULL && cluster_node_votes(c, node_id)};
    if (node == NULL && !d->is_retired)
        return ERR_NOT_FOUND;
    metadata_each_host(m, inspect_node, &in);
    metadata_each_stored_topic(m, inspect_topic, &in);
    if (d->is_leaving && d->replicas == 0 && d->is_voter && in.first_down != 0)
        (void)snprintf(d->obstacle, sizeof d->obstacle,
                       "its vote on the metadata is needed while node %" PRIu32
                       " is down: start that node, or remove it with --dead",
                       in.first_down);
    return 0;
}
