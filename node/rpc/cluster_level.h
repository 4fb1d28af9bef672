/* The cluster's feature level, for the layers below the metadata (node/base/features.h). */
#ifndef RPC_CLUSTER_LEVEL_H
#define RPC_CLUSTER_LEVEL_H

#include "node/base/features.h"
#include "node/rpc/rpc.h"

/* Sets the level that this node's metadata has. The default is the lowest. The sending functions of rpc.h
 * return ERR_UNSUPPORTED for a type of a higher level. Received frames are not checked, because the metadata
 * may lag behind the sender's. */
void rpc_set_cluster_level(struct rpc *rpc, uint32_t level);
/* Returns true if that level includes the feature. */
bool rpc_cluster_has_feature(const struct rpc *rpc, enum feature_kind kind, uint32_t number);
/* Returns true, and the rejection in `error`, while a peer rejects this node because its version is too
 * old. */
bool rpc_is_too_old(const struct rpc *rpc, struct error *error);

#endif
