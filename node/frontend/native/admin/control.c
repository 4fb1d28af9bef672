/* Handles DRAIN_NODE, UPGRADE_CLUSTER and NODE_CONTROL. */
#include "node/frontend/native/dispatch.h"
#include "node/service/admin/admin.h"
#include "proto/error.h"

static void on_drained(struct admin_req *req, int error)
{
    Flotilla__Status status = status_make(error, req->message);
    Flotilla__DrainNodeResponse response = FLOTILLA__DRAIN_NODE_RESPONSE__INIT;
    response.status = &status;
    response.still_leads = req->remaining_leaderships;
    request_respond(req->data, &response.base);
}

void native_drain_node(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__DrainNodeRequest *m = (const Flotilla__DrainNodeRequest *)message;
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->timeout_ms = m->timeout_ms;
    admin_drain_node(request_session(r), req, m->node_id, m->drain, on_drained);
}

static void on_upgraded(struct admin_req *req, int error)
{
    Flotilla__Status status = status_make(error, req->message);
    Flotilla__UpgradeClusterResponse response = FLOTILLA__UPGRADE_CLUSTER_RESPONSE__INIT;
    response.status = &status;
    response.previous_feature_level = req->previous_feature_level;
    response.feature_level = req->feature_level;
    request_respond(req->data, &response.base);
}

void native_upgrade_cluster(struct request *r, const ProtobufCMessage *message)
{
    const Flotilla__UpgradeClusterRequest *m = (const Flotilla__UpgradeClusterRequest *)message;
    struct admin_req *req = request_state(r, sizeof(*req));
    req->data = r;
    req->timeout_ms = m->timeout_ms;
    req->validate_only = m->dry_run;
    admin_upgrade_cluster(request_session(r), req, on_upgraded);
}

static void on_controlled(struct admin_req *req, int status)
{
    request_fail(req->data, status, req->message);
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
