/* One CatchupRequest and its response or failure. Catch-ups, large snapshots and patches all fetch with it.
 */
#ifndef CONSENSUS_PEERS_PULL_H
#define CONSENSUS_PEERS_PULL_H

#include "node/consensus/consensus_internal.h"

struct peer_pull;
/* The arguments are valid during the call. Without a response from the peer, the error is ERR_TIMED_OUT. */
typedef void pull_cb(struct peer_pull *pull, const Flotilla__CatchupResponse *response,
                     const struct slice *payload);

/* All zeros is an idle pull. The fields are private. */
struct peer_pull {
    struct list node; /* Link in consensus.pulls. */
    uint32_t peer;
    uint64_t correlation;
    struct env_timer timer;
    pull_cb *cb;
};

/* Sends the request. Returns 0 if `cb` will be called, or an error if the peer is not reachable. */
int pull_start(struct consensus *c, struct peer_pull *pull, uint32_t peer,
               const Flotilla__CatchupRequest *request, uint64_t timeout_ms, pull_cb *cb);
void pull_stop(struct consensus *c, struct peer_pull *pull); /* Cancels a pending callback. */
void pull_receive_response(struct consensus *c, uint32_t from, const struct frame *frame);
size_t pull_chunk_bytes(const struct consensus *c); /* Returns the usual `max_bytes` of a request. */

#endif
