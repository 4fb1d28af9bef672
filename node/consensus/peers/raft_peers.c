/* The life cycle of struct raft_peers, and the functions that its parts share. */
#include "node/consensus/peers/raft_peers.h"
#include "node/base/assert.h"
#include <stdio.h>

void raft_peers_init(struct raft_peers *peers, const struct raft_peers_options *options)
{
    *peers = (struct raft_peers){.options = *options};
    list_init(&peers->leaders.changed);
    list_init(&peers->pulls);
    presence_init(&peers->presence);
    raft_clock_init(peers);
}

void raft_peers_close(struct raft_peers *peers)
{
    ASSERT(list_empty(&peers->pulls));
    presence_close(&peers->presence);
}

bool raft_peers_can_store(const struct raft_peers *peers, uint32_t node_id)
{
    return rpc_peer_is_up(peers->options.rpc, node_id) &&
           !rpc_peer_status(peers->options.rpc, node_id).disk_is_full;
}

void raft_peers_reject(struct raft_peers *peers, uint32_t from, const char *raft_group_name,
                       const char *reason)
{
    char peer[16];
    snprintf(peer, sizeof peer, "%u", from);
    peers->counts.messages_corrupt++;
    LOG_LIMITED(&peers->log_limit, env_now_ms(peers->options.env), peer, peers->options.logger, LOG_ERROR,
                "rejected an invalid peer message", "peer=%u group=%s cause=\"%s\"", from,
                raft_group_name ? raft_group_name : "?", reason);
}
