/* Judges the nodes of the peer table by their links and by the controller's reports. */
#include "node/cluster/peers/liveness.h"

#include "node/cluster/metadata/log/metadata_log.h"
#include "node/cluster/peers/peers.h"
#include "node/consensus/consensus.h"
#include "proto/util/units.h"

unsigned cluster_reached_voters(const struct cluster *c)
{
    unsigned reached = 0;
    for (unsigned i = 0; i < peers_of(c)->voters.count; i++) {
        reached += cluster_node_alive(c, peers_of(c)->voters.ids[i]) ? 1 : 0;
    }
    return reached;
}

bool cluster_reaches_majority(const struct cluster *c)
{
    return 2 * cluster_reached_voters(c) > peers_of(c)->voters.count;
}

/* Returns true if the controller is known to reach the node. It publishes that for voters only. */
static bool follows_controller(const struct cluster *c, uint32_t node_id)
{
    return consensus_in_sync(cluster_options(c)->consensus, METADATA_GROUP_ID, node_id) ||
           (cluster_metadata_log(c)->is_ready &&
            raft_group_replica_in_sync(cluster_metadata_log(c)->group, node_id));
}

bool cluster_node_down_for(struct cluster *c, uint32_t node_id, uint64_t for_ns)
{
    const struct peer_state *peer = cluster_peer_state(c, node_id);
    if (cluster_node_alive(c, node_id) || !cluster_metadata_current(c) || follows_controller(c, node_id)) {
        return false;
    }
    return peer == NULL || env_now_ns(cluster_env(c)) - peer->lost_ns >= for_ns;
}

bool cluster_node_silent_for(struct cluster *c, uint32_t node_id, uint64_t for_ns)
{
    const struct rpc *rpc = cluster_options(c)->rpc;
    uint64_t silence_ms = rpc_peer_is_silent(rpc, node_id)
                              ? env_now_ms(cluster_env(c)) - rpc_peer_received_ms(rpc, node_id)
                              : consensus_reported_silence_ms(cluster_options(c)->consensus, node_id);
    return silence_ms > 0 && silence_ms >= for_ns / NS_PER_MS && cluster_metadata_current(c) &&
           !follows_controller(c, node_id);
}

bool cluster_metadata_failed(const struct cluster *c)
{
    return cluster_metadata_log(c)->has_failed && cluster_peer_count(c) > 1;
}
