/* Keeps the metadata of a node with a slow disk current, by copying it from the controller. */
#ifndef CLUSTER_NODES_METADATA_COPY_H
#define CLUSTER_NODES_METADATA_COPY_H

#include "node/cluster/common/parts.h"
#include "node/cluster/common/view.h"

struct metadata_copy {
    struct cluster *cluster;
    uint64_t polled_ns; /* When the last poll was sent. */
    uint64_t version;   /* Its result, if `has_version`. */
    bool is_polling, has_version;
    bool has_requested;           /* A copy was requested for that result. */
    struct copy_request *request; /* NULL unless one is in flight. */
    struct env_timer pause;
};

static inline struct metadata_copy *metadata_copy_of(const struct cluster *c)
{
    return cluster_parts(c)->metadata_copy;
}

void metadata_copy_step(struct cluster *c);
void metadata_copy_stop(struct cluster *c);
/* Handles RPC_REQUEST_METADATA_COPY. `data` is the cluster. */
void metadata_copy_handle_request(void *data, struct rpc_call *call, const struct rpc_received *request);

#endif
