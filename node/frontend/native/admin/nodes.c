/* Handles REMOVE_NODE. */
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"
#include "proto/schema/client_nodes.pb-c.h"

static void on_done(struct admin_req *req, int error)
{
    struct node_removal *removal = container_of(req, struct node_removal, req);
    struct departure *d = &removal->departure;
    Flotilla__Status status = status_make(error, req->message);
    Flotilla__Nodes__RemoveResponse response = FLOTILLA__NODES__REMOVE_RESPONSE__INIT;
    response.status = &status;
    response.leaving = d->is_leaving;
    response.retired = d->is_retired;
    response.voter = d->is_voter;
    response.replicas = d->replicas;
    response.leads = d->leads;
    response.without_majority = d->without_majority;
    response.obstacle = d->obstacle;
    request_respond(req->data, &response.base);
}

static bool decode_action(const Flotilla__Nodes__RemoveRequest *m, enum removal_action *action)
{
    switch (m->action) {
    case FLOTILLA__NODES__ACTION__DESCRIBE:
        *action = REMOVAL_DESCRIBE;
        return true;
    case FLOTILLA__NODES__ACTION__DECOMMISSION:
        *action = m->shrink ? REMOVAL_SHRINK : REMOVAL_DECOMMISSION;
        return true;
    case FLOTILLA__NODES__ACTION__CANCEL:
        *action = REMOVAL_CANCEL;
        return true;
    case FLOTILLA__NODES__ACTION__REMOVE_DEAD:
        *action = REMOVAL_DEAD;
        return true;
    default:
        return false;
    }
}

void native_remove_node(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__Nodes__RemoveRequest *m = (const Flotilla__Nodes__RemoveRequest *)message;
    enum removal_action action;
    if (!decode_action(m, &action)) {
        request_fail(r, ERR_INVALID_ARGUMENT, "this node does not know the requested action");
        return;
    }
    struct node_removal *removal = request_state(r, sizeof(*removal));
    removal->req.data = r;
    removal->req.timeout_ms = m->timeout_ms;
    admin_remove_node(request_session(r), removal, m->node_id, action, on_done);
}
