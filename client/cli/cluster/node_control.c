/* Sends the NODE_CONTROL request; see node_control.h. */
#include "client/cli/cluster/node_control.h"
#include "client/api/client.h"
#include "client/cli/base/library_error.h"

int cli_node_control(struct flotilla_client *client, uint32_t node_id, const char *log_level,
                     const uint32_t *blocked, size_t blocked_count, int timeout_ms, struct error *error)
{
    Flotilla__NodeControlRequest m = FLOTILLA__NODE_CONTROL_REQUEST__INIT;
    struct client_request request = {
        .call = {.target = CORE_NODE,
                 .node_id = node_id,
                 .type = FRAME_NODE_CONTROL,
                 .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    if (log_level != NULL)
        m.log_level = (char *)log_level;
    m.set_blocked_peers = blocked != NULL;
    m.blocked_peers = (uint32_t *)(uintptr_t)blocked;
    m.n_blocked_peers = blocked != NULL ? blocked_count : 0;
    return library_result(error,
                          client_request_run(client, &request, NULL, NULL, NULL, NULL, LIBRARY_ERROR(error)));
}
