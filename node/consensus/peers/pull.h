/* One CatchupRequest and its response or failure. Catch-ups, large snapshots and patches all fetch with it.
 */
#ifndef CONSENSUS_PEERS_PULL_H
#define CONSENSUS_PEERS_PULL_H

#include "node/consensus/peers/raft_peers.h"
#include "proto/arena.h"

struct peer_pull;
/* The arguments are valid during the call. Without a response from the peer, the error is ERR_TIMED_OUT. */
typedef void pull_cb(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                     const struct slice *payload);

/* All zeros is an idle pull. The fields are private. */
struct peer_pull {
    struct list node; /* Link in peers.pulls. */
    uint32_t peer;
    uint64_t correlation;
    struct env_timer timer;
    pull_cb *cb;
};

/* Sends the request. Returns 0 if `cb` will be called, or an error if the peer is not reachable. */
int pull_start(struct raft_peers *peers, struct peer_pull *pull, uint32_t peer,
               const Flotilla__CatchupRequest *request, uint64_t timeout_ms, pull_cb *cb);
void pull_stop(struct raft_peers *peers, struct peer_pull *pull); /* Cancels a pending callback. */
/* Calls back the matching request, if there is one. The response is unpacked into `arena`. */
void pull_receive_response(struct raft_peers *peers, uint32_t from, const struct frame *frame,
                           struct arena *arena);
size_t pull_chunk_bytes(const struct raft_peers *peers); /* Returns the usual `max_bytes` of a request. */

#endif
