/* Handles CLUSTER_STATUS, which reports the state as this host knows it. */
#include "node/frontend/native/admin/handlers.h"
#include "node/monitor/status_report.h"

static void on_prepared(void *data, const struct host_health *health)
{
    struct request *r = data;
    Flotilla__Status status = status_make(0, NULL);
    Flotilla__ClusterStatusResponse response;
    int error = r->connection == NULL
                    ? ERR_CANCELED
                    : status_report_build(r->connection->server->monitoring, request_session(r),
                                          STATUS_REPORT_NATIVE, health, &r->arena, &response);
    response.status = &status;
    if (error != 0)
        request_fail(r, error, NULL);
    else
        request_respond(r, &response.base);
}

void native_cluster_status(struct request *r, const ProtobufCMessage *message)
{
    (void)message;
    status_report_prepare(r->connection->server->monitoring, request_session(r), STATUS_REPORT_NATIVE,
                          on_prepared, r);
}
