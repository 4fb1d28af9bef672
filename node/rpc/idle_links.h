/* Links that a large cluster rarely uses, and therefore checks less often. consensus/peers/presence.h
 * decides which ones these are. */
#ifndef RPC_IDLE_LINKS_H
#define RPC_IDLE_LINKS_H

#include "node/rpc/rpc.h"

enum { IDLE_PING_INTERVAL_MS = 3000 };

/* An idle link is pinged every 3 s instead of twice per second, so its failure and its peer's status are
 * noticed that much later. */
void rpc_set_link_idle(struct rpc *rpc, uint32_t node_id, bool is_idle);
/* Returns the time of the last request to the peer that a silent peer would fail (rpc_set_peer_silent), or 0.
 */
uint64_t rpc_leader_request_ms(const struct rpc *rpc, uint32_t node_id);

#endif
