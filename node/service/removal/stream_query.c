/* Passes the changes of a stream through removal_start; see stream_query.h. */
#include "node/service/data/stream_execution.h"
#include "node/service/data/stream_removal.h"
#include "node/service/removal/removal.h"
#include "node/service/removal/stream_query.h"
#include "proto/util/memory.h"
#include <stdlib.h>

struct change_call {
    struct stream_removal removal;
    struct cluster_op op;
};

static void on_removed(struct cluster_op *op)
{
    struct change_call *call = container_of(op, struct change_call, op);
    async_complete_soon(&call->removal.query->async, op->status);
    free(call);
}

void stream_query_start(const struct session *session, struct partition_query *query,
                        const struct stream_request *request, partition_query_cb cb)
{
    if (stream_action_right(request->action) != ACL_DELETE) {
        partition_query_stream(session, query, request, cb);
        return;
    }
    struct change_call *call = memory_alloc(sizeof *call);
    *call = (struct change_call){.removal = {session, query, .request = *request}};
    query->cb = cb;
    const struct removal_spec spec = {REMOVE_INDEXED, .session = session, .stream = &call->removal};
    removal_start(session->service, &call->op, &spec, on_removed);
}
