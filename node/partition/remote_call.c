#include "node/partition/remote_call.h"

#include "node/base/assert.h"
#include "node/partition/internal.h"
#include "proto/util/memory.h"
#include "proto/util/units.h"

static void make_idle(struct remote_call *call)
{
    env_timer_stop(partition_env(call->partition), &call->timeout);
    list_remove(&call->node);
    call->partition = NULL;
}

void remote_call_end(struct remote_req *req, int status)
{
    struct remote_call *call = container_of(req, struct remote_call, req);
    make_idle(call);
    call->cb(call, status);
}

void remote_call_stop(struct remote_call *call)
{
    if (call->partition == NULL)
        return;
    remote_req_stop(&call->req);
    make_idle(call);
}

static void abort_call(struct remote_call *call, int status)
{
    remote_call_stop(call);
    call->cb(call, status);
}

static void on_timeout(struct env_timer *timer)
{
    abort_call(container_of(timer, struct remote_call, timeout), ERR_REMOTE_UNAVAILABLE);
}

struct remote_source remote_call_begin(struct partition *p, struct remote_call *call, uint32_t wait_ms,
                                       void (*cb)(struct remote_call *call, int status))
{
    ASSERT(call->partition == NULL && partition_is_running(p));
    call->partition = p;
    call->cb = cb;
    list_push(&p->remote_calls, &call->node);
    if (wait_ms > 0)
        env_timer_start(partition_env(p), &call->timeout, wait_ms * NS_PER_MS, on_timeout);
    return partition_remote(p);
}

void remote_calls_close(struct partition *p)
{
    while (!list_empty(&p->remote_calls))
        abort_call(LIST_ITEM(list_first(&p->remote_calls), struct remote_call, node), ERR_CANCELED);
}
