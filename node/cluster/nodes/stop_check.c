/* Counts the logs that need a node for their majority; see stop_check.h. */
#include "node/cluster/nodes/stop_check.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/peers/peers.h"
#include "node/env/sabotage.h"
#include "proto/error.h"
#include <inttypes.h>
#include <stdio.h>

struct stop_inspection {
    const struct cluster *cluster;
    uint32_t node_id;
    struct stop_check *result;
};

/* A stopping node stays in sync while it transfers its leaderships and waits for its clients. */
static bool can_be_relied_on(const struct cluster *c, uint64_t raft_group_id, uint32_t node_id)
{
    return cluster_node_alive(c, node_id) && !rpc_peer_status(cluster_options(c)->rpc, node_id).is_stopping &&
           (consensus_in_sync(cluster_options(c)->consensus, raft_group_id, node_id) ||
            env_sabotaged(cluster_env(c), SABOTAGE_LAGGARD_COUNTED));
}

static bool needs_node(const struct stop_inspection *in, uint64_t raft_group_id,
                       const struct node_set *voters)
{
    const struct cluster *c = in->cluster;
    if (node_set_on_host(voters, in->node_id) == 0)
        return false;
    if (!cluster_node_alive(c, cluster_leader(c, raft_group_id, NULL)))
        return true; /* The last in-sync set is outdated. */
    struct node_set others = {0};
    for (unsigned i = 0; i < voters->count; i++)
        if (host_of_node(voters->ids[i]) != in->node_id && can_be_relied_on(c, raft_group_id, voters->ids[i]))
            node_set_add(&others, voters->ids[i]);
    return 2 * others.count <= voters->count ||
           2 * node_set_host_count(&others) <= node_set_host_count(voters);
}

/* Counts a log that needs the node. Returns true if it is to be the example. */
static bool count_log(struct stop_check *check, const struct node_set *voters)
{
    return node_set_host_count(voters) >= 3 ? check->blocking++ == 0
                                            : check->small++ == 0 && check->blocking == 0;
}

static void inspect_topic(void *data, const struct topic_meta *topic)
{
    const struct stop_inspection *in = data;
    char label[TOPIC_LABEL_SIZE];
    for (uint32_t i = 0; i < topic->partition_count; i++) {
        const struct node_set voters = partition_voters(&topic->partitions[i]);
        if (needs_node(in, topic->partitions[i].raft_group_id, &voters) && count_log(in->result, &voters))
            (void)snprintf(in->result->example, sizeof in->result->example, "partition %" PRIu32 " of %s", i,
                           topic_label(cluster_metadata(in->cluster), topic, label));
    }
}

int cluster_check_stop(const struct cluster *c, uint32_t node_id, struct stop_check *check)
{
    struct stop_inspection in = {c, node_id, check};
    *check = (struct stop_check){0};
    if (!cluster_metadata_loaded(c) || !cluster_metadata_current(c))
        return ERR_LEADER_NOT_AVAILABLE;
    if (metadata_host(cluster_metadata(c), node_id) == NULL)
        return ERR_NOT_FOUND;
    if (needs_node(&in, METADATA_GROUP_ID, &peers_of(c)->voters) && count_log(check, &peers_of(c)->voters))
        (void)snprintf(check->example, sizeof check->example, "the cluster metadata");
    metadata_each_stored_topic(cluster_metadata(c), inspect_topic, &in);
    return 0;
}
