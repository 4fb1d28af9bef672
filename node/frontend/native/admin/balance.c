/* Handles DESCRIBE_BALANCE and PAUSE_BALANCER. */
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"
#include "proto/schema/client_balance.pb-c.h"

struct description {
    struct admin_req req;
    struct bytes report;
};

static void on_described(struct admin_req *req, int error)
{
    struct request *r = req->data;
    struct bytes report = ((struct description *)req)->report; /* The response frees the request's state. */
    Flotilla__Status status = status_make(error, req->message);
    Flotilla__Balance__DescribeResponse response = FLOTILLA__BALANCE__DESCRIBE_RESPONSE__INIT;
    int overload = error == 0 ? request_check_output(r) : 0;
    response.status = &status;
    response.report = (ProtobufCBinaryData){report.size, report.data};
    if (overload != 0)
        request_fail(r, overload, NULL);
    else
        request_respond(r, &response.base);
    bytes_close(&report);
}

void native_describe_balance(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Balance__DescribeRequest *m = (const Flotilla__Balance__DescribeRequest *)message;
    if ((unsigned)m->view > FLOTILLA__BALANCE__VIEW__VIEW_PLAN) {
        request_fail(r, ERR_INVALID_ARGUMENT, "this node does not know the requested view");
        return;
    }
    struct description *d = request_state(r, sizeof(*d));
    d->req.data = r;
    d->req.timeout_ms = m->timeout_ms;
    bytes_init(&d->report);
    admin_describe_balance(request_session(r), &d->req, m->view, &d->report, on_described);
}

static void on_paused(struct admin_req *req, int status)
{
    request_fail(req->data, status, req->message);
}

void native_pause_balancer(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Balance__PauseRequest *m = (const Flotilla__Balance__PauseRequest *)message;
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->timeout_ms = m->timeout_ms;
    admin_pause_balancer(request_session(r), req, m->paused, on_paused);
}
