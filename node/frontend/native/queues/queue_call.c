/* See queue_call.h. */
#include "node/frontend/native/queues/queue_call.h"

void queue_call_init(struct queue_call *call, struct request *r, uint32_t timeout_ms)
{
    call->definition.data = call->inspect.data = r;
    call->inspect.timeout_ms = timeout_ms;
}

void queue_call_cancel(struct queue_call *call)
{
    if (call->pending == CALL_DEFINITION)
        definition_req_cancel(&call->definition);
    else if (call->pending == CALL_INSPECT)
        inspect_req_cancel(&call->inspect);
}

static void cancel(struct request *r)
{
    queue_call_cancel(r->state);
}

void *queue_call_create(struct request *r, size_t size, uint32_t timeout_ms)
{
    struct queue_call *call = request_state(r, size);
    queue_call_init(call, r, timeout_ms);
    r->cancel = cancel;
    return call;
}

bool queue_call_may_continue(struct definition_req *req, int status)
{
    struct request *r = req->data;
    if (status == 0 && r->connection != NULL)
        return true;
    request_fail(r, status != 0 ? status : ERR_CANCELED, req->message);
    return false;
}
