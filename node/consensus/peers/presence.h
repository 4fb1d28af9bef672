/* Node heartbeats, which stand in for the Raft heartbeats of all quiescent groups (quiescence.h).
 *
 * Every node sends one to each peer per heartbeat interval. It travels on the same link as the Raft messages,
 * so each direction is checked separately. A peer is present until it has been silent for an election
 * timeout.
 *
 * A node heartbeat means: "my quiescent replicas are unchanged, except for those whose wake-ups I have sent".
 * It carries the sender's session and the number of those wake-ups. The recipient thus detects a restart,
 * however quick, and a lost wake-up, whatever the cause. Nothing is retransmitted.
 *
 * In a cluster with many cores, that would grow with the square of their number. There a node *needs* only
 * the peers with which it shares a partition, those to whose leaders it sends requests, and the metadata's
 * voters. A voter needs every node, and a core 0 every other core 0. A node sends to the peers that it needs
 * and to those that need it, and can suspect only the former. The other peers are absent.
 *
 * The heartbeats also measure the round trip, and carry the data of suspicion.h and raft_clock.h. */
#ifndef CONSENSUS_PEERS_PRESENCE_H
#define CONSENSUS_PEERS_PRESENCE_H

#include "node/base/id_map.h"
#include "node/base/list.h"
#include "node/consensus/peers/suspicion.h"
#include "node/consensus/wire/quiescence_message.h"

struct raft_peers;

struct watched_peer {
    struct list node; /* Link in presence.peers. */
    uint32_t node_id;
    bool is_present;
    bool can_store; /* The result of raft_peers_can_store at the previous tick. */
    bool is_needed;
    bool needs_this_node;   /* According to its last node heartbeat. */
    uint64_t shared_review; /* The last review that found a common Raft group. */
    uint64_t session;
    uint64_t wake_ups_sent; /* Includes those that the link has dropped. */
    uint64_t wake_ups_received;
    uint64_t contact_ms;
    uint64_t silence_ms; /* Time since contact_ms during which this node was running. */
    uint64_t sent_ms;    /* The peer's clock in its last node heartbeat; 0 if it must not be echoed. */
    /* The last round trip of the node heartbeats, which includes their time in all queues. */
    uint64_t round_trip_ms;
    uint64_t round_trip_peak_ms; /* Follows a rise immediately, and a fall within about ten heartbeats. */
    unsigned slowdown;           /* The slowdown that the peer needs (raft_clock.h). */
    struct suspicion suspicion;
};

struct presence {
    struct list peers; /* read-only */
    struct id_map peers_by_id;
    uint64_t review, review_ms; /* The number and the time of the last review of the Raft groups. */
    uint64_t tick_ms;           /* Time of the previous presence_tick. */
    uint64_t sent_ms;           /* Time of the last node heartbeats. */
};

void presence_init(struct presence *presence);
void presence_close(struct presence *presence);
/* Starts to send node heartbeats to the peer, unless it is known already. */
void presence_add_peer(struct raft_peers *peers, uint32_t node_id);
/* Frees the state of a peer that the RPC layer has removed. */
void presence_remove_peer(struct raft_peers *peers, uint32_t node_id);
/* Makes the peer absent immediately, because its process has exited. */
void presence_peer_died(struct raft_peers *peers, uint32_t node_id);
/* Sends the node heartbeats that are due, and detects silent peers. Call it twice per heartbeat interval. */
void presence_tick(struct raft_peers *peers);

/* Records that this node needs the peer for a Raft group. Only raft_peers_options.list_shared may call it. */
void presence_note_shared(struct raft_peers *peers, uint32_t node_id);

/* Sends the message. It is lost if the link is down or full. */
void presence_send(struct raft_peers *peers, uint32_t to, const struct quiescence_message *message);
/* Processes a node heartbeat or a suspicion, or counts a wake-up. Must see every received message. */
void presence_receive(struct raft_peers *peers, uint32_t from, const struct quiescence_message *message);

/* Returns NULL for an unknown node. */
struct watched_peer *presence_find(const struct raft_peers *peers, uint32_t node_id);
bool presence_is_present(const struct raft_peers *peers, uint32_t node_id);
/* Returns the time at which the peer's last node heartbeat arrived, or 0. */
uint64_t presence_contact_ms(const struct raft_peers *peers, uint32_t node_id);
/* Returns the longest time for which the peer sends nothing to this node while it is healthy. */
uint64_t presence_usual_silence_ms(const struct raft_peers *peers, uint32_t node_id);

#endif
