/* What a node knows about the other nodes, and the messages that belong to no single Raft group: node
 * heartbeats (presence.h), suspicions (suspicion.h), the clock that follows their delays (raft_clock.h), the
 * table of leaders (leaders.h), and requests for entries (pull.h).
 *
 * This folder knows a Raft group only by its number. All functions and callbacks run on the event loop. */
#ifndef CONSENSUS_PEERS_RAFT_PEERS_H
#define CONSENSUS_PEERS_RAFT_PEERS_H

#include "node/base/log_limit.h"
#include "node/consensus/peers/leaders.h"
#include "node/consensus/peers/presence.h"
#include "node/consensus/peers/raft_clock.h"
#include "node/rpc/rpc.h"

struct raft_peers_options {
    struct env *env;
    struct logger *logger;
    struct rpc *rpc;
    uint32_t node_id;
    uint64_t heartbeat_ms;        /* The interval of the node heartbeats. */
    uint64_t election_timeout_ms; /* The silence after which a peer is absent, without a slowdown. */

    /* Reports that a peer has become present or absent, has restarted, has sent a wake-up that was lost, or
     * has gained or lost the ability to store entries. */
    void (*presence_changed)(struct raft_peers *peers, uint32_t node_id);
    /* Reports that a further node shares this node's suspicion of the peer. */
    void (*suspected)(struct raft_peers *peers, uint32_t node_id);
    /* Reports a change in the table of leaders. `node_id` is 0 if there is no leader. */
    void (*leader_changed)(struct raft_peers *peers, uint64_t raft_group_id, uint32_t node_id, uint64_t term);
    /* Must call presence_note_shared for each peer that this node needs for one of its Raft groups. */
    void (*list_shared)(struct raft_peers *peers);
};

struct raft_peers {
    struct raft_peers_options options;
    struct log_limit log_limit; /* Rate-limits the log lines about rejected and delayed messages. */
    struct presence presence;
    struct raft_clock clock;
    struct leaders leaders;
    struct list pulls;         /* The requests in flight (pull.h). */
    uint64_t last_correlation; /* The number of the newest of them. */
    struct {
        uint64_t messages_sent, messages_received, messages_dropped, messages_corrupt;
        uint64_t suspicions, verdicts;
    } counts;
};

void raft_peers_init(struct raft_peers *peers, const struct raft_peers_options *options);
/* Call leaders_close first, when the node stops sending. */
void raft_peers_close(struct raft_peers *peers);

/* Returns true if the link to the peer is up and the peer has not reported a full disk. */
bool raft_peers_can_store(const struct raft_peers *peers, uint32_t node_id);
/* Counts a peer's message that failed a check and logs it, rate-limited. `raft_group_name` may be NULL. */
void raft_peers_reject(struct raft_peers *peers, uint32_t from, const char *raft_group_name,
                       const char *reason);

#endif
