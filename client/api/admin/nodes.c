/* Implements the administration call that removes nodes from the cluster. */
#include "client/api/client.h"
#include "proto/schema/client_nodes.pb-c.h"

static bool encode_action(enum flotilla_removal action, Flotilla__Nodes__RemoveRequest *m)
{
    static const Flotilla__Nodes__Action actions[] = {
        [FLOTILLA_REMOVAL_DESCRIBE] = FLOTILLA__NODES__ACTION__DESCRIBE,
        [FLOTILLA_REMOVAL_DECOMMISSION] = FLOTILLA__NODES__ACTION__DECOMMISSION,
        [FLOTILLA_REMOVAL_SHRINK] = FLOTILLA__NODES__ACTION__DECOMMISSION,
        [FLOTILLA_REMOVAL_CANCEL] = FLOTILLA__NODES__ACTION__CANCEL,
        [FLOTILLA_REMOVAL_DEAD] = FLOTILLA__NODES__ACTION__REMOVE_DEAD,
    };
    if ((size_t)action >= sizeof(actions) / sizeof(actions[0]))
        return false;
    m->action = actions[action];
    m->shrink = action == FLOTILLA_REMOVAL_SHRINK;
    return true;
}

int flotilla_cluster_remove_node(struct flotilla_client *client, uint32_t node_id,
                                 enum flotilla_removal action, int timeout_ms,
                                 const struct flotilla_departure **out, char *error, size_t error_size)
{
    Flotilla__Nodes__RemoveRequest m = FLOTILLA__NODES__REMOVE_REQUEST__INIT;
    Flotilla__Nodes__RemoveResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_REMOVE_NODE, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    *out = NULL;
    m.node_id = node_id;
    m.timeout_ms = client_node_timeout_ms(timeout_ms);
    if (!encode_action(action, &m))
        return client_error(error, error_size, ERR_INVALID_ARGUMENT, "unknown action");
    struct flotilla_departure *departure = client_result_create(sizeof(*departure));
    if (departure == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    int rc =
        client_request_run(client, &request, client_result_arena(departure),
                           &flotilla__nodes__remove_response__descriptor, &response, NULL, error, error_size);
    if (rc != 0) {
        flotilla_result_free(departure);
        return rc;
    }
    *departure = (struct flotilla_departure){.leaving = response->leaving,
                                             .retired = response->retired,
                                             .voter = response->voter,
                                             .replicas = response->replicas,
                                             .leads = response->leads,
                                             .without_majority = response->without_majority,
                                             .obstacle = response->obstacle};
    *out = departure;
    return 0;
}
