/* Handles THROTTLE, which reads and sets the limits for background I/O. */
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/background_io.h"

void native_throttle(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__ThrottleRequest *m = (const Flotilla__ThrottleRequest *)message;
    struct background_io_state state;
    const char *text = NULL;
    int rv = admin_throttle(&r->connection->session, m->min, m->max, &state, &text);
    if (rv != 0) {
        request_fail(r, rv, text);
        return;
    }
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ThrottleResponse response = FLOTILLA__THROTTLE_RESPONSE__INIT;
    response.status = &status;
    response.min = state.min;
    response.max = state.max;
    response.rate = state.rate;
    request_respond(r, &response.base);
}
