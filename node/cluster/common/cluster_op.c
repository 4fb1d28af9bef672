/* Implements cluster_op.h. */
#include "node/cluster/common/cluster_op.h"

static void deliver(struct async *a)
{
    struct cluster_op *op = container_of(a, struct cluster_op, async);
    op->cb(op);
}

void cluster_op_begin(struct cluster_op *op, struct env *env, void (*cb)(struct cluster_op *op))
{
    static const struct async_type type = {.deliver = deliver, .has_timeout = true};
    async_begin(&op->async, &type, env);
    op->cb = cb;
}

void cluster_op_resolve(struct cluster_op *op, struct env *env, int status, const char *message,
                        void (*cb)(struct cluster_op *op))
{
    cluster_op_begin(op, env, cb);
    async_explain_text(&op->async, message);
    async_complete_later(&op->async, status);
    async_submitted(&op->async);
}
