/* Handles CLUSTER_STATUS, which reports the state as this node knows it. */
#include "node/frontend/native/dispatch.h"
#include "node/service/status_report.h"

void native_cluster_status(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ClusterStatusResponse response;
    int error = status_report_build(request_session(r), STATUS_REPORT_NATIVE, &r->arena, &response);
    response.status = &status;
    if (error != 0)
        request_fail(r, error, NULL);
    else
        request_respond(r, &response.base);
}
