/* The helpers of all consumer group requests; see groups.h. */
#include "node/frontend/native/groups.h"

static void cancel_call(struct request *r)
{
    struct group_req *req = r->state;
    async_cancel(&req->async);
}

void *native_group_call(struct request *r, size_t size, const char *group)
{
    struct group_req *req = request_state(r, size);
    req->data = r;
    req->group = group;
    r->cancel = cancel_call;
    return req;
}

void native_group_respond(struct group_req *req, int error)
{
    request_fail_routed(req->data, error, req->error->message, &req->call.route);
}
