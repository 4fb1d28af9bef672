/* Handles TRACE. */
#include "node/service/trace/trace.h"
#include "node/frontend/native/dispatch.h"

static void on_traced(void *data, const Flotilla__Trace__Response *result)
{
    struct request *r = data;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__Trace__Response response = *result;
    response.status = &status;
    int error = request_check_output(r);
    if (error != 0)
        request_fail(r, error, NULL);
    else
        request_respond(r, &response.base);
}

static void cancel(struct request *r)
{
    trace_cancel(*(struct trace **)r->state);
}

void native_trace(struct request *r, const ProtobufCMessage *message)
{
    struct trace **trace = request_state(r, sizeof(*trace));
    int error =
        trace_start(request_session(r), (const Flotilla__Trace__Request *)message, trace, on_traced, r);
    if (error != 0)
        request_fail(r, error, trace_start_error(error));
    else
        r->cancel = r->end_wait = cancel;
}
