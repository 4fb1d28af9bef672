/* The detection of silent nodes: frozen, powered off or cut off.
 *
 * A node suspects a peer from which no byte has arrived for longer than a limit, and reports that with each
 * node heartbeat. When a majority of a Raft group's voters suspect the leader's node, they elect another
 * leader without waiting for the election timeout. One node's suspicion alone has no effect.
 *
 * As in an accrual detector (Hayashibara et al., SRDS 2004), the limit follows the measured delays. It uses
 * the longest recent gap instead of a distribution, because stalls are rare and far from the mean
 * (docs/decisions/0010-failure-detection.md).
 *
 * Invariant: a wrong verdict costs elections and retries, and never affects safety. */
#ifndef CONSENSUS_PEERS_SUSPICION_H
#define CONSENSUS_PEERS_SUSPICION_H

#include "node/base/id_set.h"
#include <stdbool.h>
#include <stdint.h>

struct raft_peers;
struct watched_peer;

/* The state for one peer. All zeros mean that it is not watched yet. */
struct suspicion {
    uint64_t received_ms; /* The value of rpc_peer_received_ms at the previous tick. */
    uint64_t silence_ms;  /* Time since then during which this node was running. */
    /* The longest silence that has ended in the current period, and in the one before. */
    uint64_t longest_gap_ms[2];
    uint64_t period_start_ms;
    bool is_watched;
    bool is_suspected;
    unsigned supporters;       /* Number of other nodes that also suspect the peer. */
    uint64_t credible_from_ms; /* The peer's reports count from this time on. */
    /* The first and the last of the current run of reports that name this peer. */
    uint64_t first_report_ms, last_report_ms;
    struct id_set suspects; /* The nodes that the peer has reported since its last node heartbeat. */
};

void suspicion_close(struct suspicion *s);
/* Updates the peer's silence. `running_ms` is the time since the previous tick during which this node was
 * running, and `is_late` is true if it was stalled. Returns true if the peer is newly suspected. */
bool suspicion_tick(struct raft_peers *peers, struct watched_peer *p, uint64_t running_ms, bool is_late);
/* Stops watching a peer whose process has exited, until its next node heartbeat. */
void suspicion_reset(struct raft_peers *peers, struct watched_peer *p);
/* Sends this node's suspicions. They must directly follow a node heartbeat, which revokes the earlier ones.
 */
void suspicion_send(struct raft_peers *peers, uint32_t to);
void suspicion_receive_heartbeat(struct watched_peer *from);
void suspicion_receive(struct raft_peers *peers, struct watched_peer *from, uint32_t suspect_id);

/* Returns true if this node suspects the node. */
bool suspicion_is_suspected(const struct raft_peers *peers, uint32_t node_id);
/* Returns true if the node `by`, which may be this one, is known to suspect the node. */
bool suspicion_is_held_by(const struct raft_peers *peers, uint32_t by, uint32_t node_id);
/* Returns for how long a node that this one does not watch has been silent, or 0. It relies on the reports of
 * two other nodes, such as the metadata's voters, which watch all nodes. */
uint64_t suspicion_reported_silence_ms(const struct raft_peers *peers, uint32_t node_id);

#endif
