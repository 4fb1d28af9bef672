/* Handles NODE_CONTROL. */
#include "node/frontend/native/admin/handlers.h"
#include "node/service/admin/admin.h"

static void on_controlled(struct admin_req *req, int status)
{
    request_fail(req->data, status, req->error->message);
}

void native_node_control(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__NodeControlRequest *m = (const Flotilla__NodeControlRequest *)message;
    const struct node_control control = {.log_level = m->log_level,
                                         .set_blocked_peers = m->set_blocked_peers,
                                         .blocked_peers = m->blocked_peers,
                                         .blocked_peer_count = m->n_blocked_peers};
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    admin_control_node(request_session(r), req, &control, on_controlled);
}
