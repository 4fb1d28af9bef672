/* Keeps the required and the applied version; send.c transmits the former. See access_order.h. */
#include "node/rpc/access_order.h"
#include "node/rpc/internal.h"
#include "proto/util/minmax.h"

bool rpc_access_is_behind(const struct rpc *rpc)
{
    return rpc->access.applied < rpc->access.required;
}

bool rpc_access_applied(struct rpc *rpc, uint64_t version, bool is_change)
{
    bool was_behind = rpc_access_is_behind(rpc);
    rpc->access.applied = version;
    if (is_change)
        rpc->access.required = max_u64(rpc->access.required, version);
    if (was_behind)
        channels_resume(rpc);
    return was_behind && !rpc_access_is_behind(rpc);
}

void access_order_receive(void *data, uint32_t from, const struct frame *frame)
{
    struct rpc *rpc = data;
    (void)from;
    rpc->access.required = max_u64(rpc->access.required, frame->head.correlation);
}
