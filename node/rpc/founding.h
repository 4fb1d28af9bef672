/* Separates clusters that were founded independently under one cluster id
 * (docs/decisions/0014-the-last-copy-is-kept.md). They use the same node ids, terms and Raft group ids, so a
 * link between them would let one stop or overwrite the replicas of the other.
 *
 * Each cluster has a random *founding id*. Nodes with different ones have no link, and neither changes its
 * directory. A node that does not know its own yet, such as an empty one, connects to any. */
#ifndef RPC_FOUNDING_H
#define RPC_FOUNDING_H

#include <stdbool.h>
#include <stdint.h>

struct rpc;

/* Announces the id, and closes the links to the peers that have another one. Must not be called from a
 * handler or an observer. */
void rpc_set_founding_id(struct rpc *rpc, uint64_t founding_id);
/* Returns true if the peer's link is down, and the peer last announced another founding id. */
bool rpc_peer_is_foreign(const struct rpc *rpc, uint32_t node_id);

#endif
