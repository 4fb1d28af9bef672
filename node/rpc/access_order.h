/* Orders the data between nodes after the changes of the access rules that preceded it (decision 56).
 *
 * The required version is a logical clock (Lamport, 1978): the highest metadata version with a change of the
 * rules that this node has applied or has received from a peer. Each link carries it ahead of the next frame.
 * A node that has not applied it may hold messages that were published after a revocation. */
#ifndef RPC_ACCESS_ORDER_H
#define RPC_ACCESS_ORDER_H

#include <stdbool.h>
#include <stdint.h>

struct rpc;

/* Reports that this node enforces the rules of metadata version `version`. With `is_change`, the peers must
 * too. Returns true if that ends rpc_access_is_behind. A node that never calls it is never behind. */
bool rpc_access_applied(struct rpc *rpc, uint64_t version, bool is_change);
/* Returns true while this node must not deliver messages to clients. */
bool rpc_access_is_behind(const struct rpc *rpc);

#endif
