/* Sends the requests of leave.h to the controller. */
#include "node/cluster/nodes/leave.h"
#include "node/cluster/operations/pending.h"

void cluster_decommission_node(struct cluster *c, struct cluster_op *op, uint32_t node_id,
                               enum decommission_mode mode, void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    Flotilla__DecommissionPlan body = FLOTILLA__DECOMMISSION_PLAN__INIT;
    body.node_id = node_id;
    body.cancel = mode == DECOMMISSION_CANCEL;
    body.shrink = mode == DECOMMISSION_SHRINK;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_DECOMMISSION;
    request.decommission = &body;
    operation_change_membership(c, op, &request, cb);
}

void cluster_remove_dead_node(struct cluster *c, struct cluster_op *op, uint32_t node_id,
                              void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_REMOVE_DEAD_NODE;
    request.remove_dead_node = node_id;
    operation_change_membership(c, op, &request, cb);
}

void cluster_refresh_nodes(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op))
{
    Flotilla__ControllerRequest request = FLOTILLA__CONTROLLER_REQUEST__INIT;
    request.request_case = FLOTILLA__CONTROLLER_REQUEST__REQUEST_READ_VERSION;
    request.read_version = true;
    operation_change_membership(c, op, &request, cb);
}
