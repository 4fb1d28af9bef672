/* Implements the administration calls for alerts and client connections. */
#include "client/api/client.h"
#include "proto/schema/client_monitor.pb-c.h"

static void unpack_alerts(struct flotilla_alert_list *list, const Flotilla__Monitor__AlertsResponse *response)
{
    const struct flotilla_alert **alerts = client_result_alloc(list, response->n_alerts * sizeof(*alerts));
    for (size_t i = 0; i < response->n_alerts; i++) {
        const Flotilla__Monitor__Alert *m = response->alerts[i];
        struct flotilla_alert *alert = client_result_alloc(list, sizeof(*alert));
        *alert = (struct flotilla_alert){.code = m->code,
                                         .subject = m->subject,
                                         .message = m->message,
                                         .advice = m->advice,
                                         .runbook = m->runbook,
                                         .since_ms = m->since_ms,
                                         .warning = !m->is_error};
        alerts[i] = alert;
    }
    *list = (struct flotilla_alert_list){alerts, response->n_alerts};
}

int flotilla_alert_list(struct flotilla_client *client, int timeout_ms,
                        const struct flotilla_alert_list **list, char *error, size_t error_size)
{
    Flotilla__Monitor__AlertsRequest m = FLOTILLA__MONITOR__ALERTS_REQUEST__INIT;
    Flotilla__Monitor__AlertsResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_LIST_ALERTS, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct flotilla_alert_list *result = client_result_create(sizeof(*result));

    *list = NULL;
    if (result == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    int rc = client_request_run(client, &request, client_result_arena(result),
                                &flotilla__monitor__alerts_response__descriptor, &response, NULL, error,
                                error_size);
    if (rc != 0) {
        flotilla_result_free(result);
        return rc;
    }
    unpack_alerts(result, response);
    *list = result;
    return 0;
}

static void unpack_connections(struct flotilla_connection_list *list,
                               const Flotilla__Monitor__ConnectionsResponse *response)
{
    const struct flotilla_connection_info **items =
        client_result_alloc(list, response->n_connections * sizeof(*items));
    for (size_t i = 0; i < response->n_connections; i++) {
        const Flotilla__Monitor__Connection *m = response->connections[i];
        struct flotilla_connection_info *info = client_result_alloc(list, sizeof(*info));
        *info = (struct flotilla_connection_info){.id = m->id,
                                                  .node_id = m->node_id,
                                                  .protocol = m->protocol,
                                                  .listener = m->listener,
                                                  .peer = m->peer,
                                                  .user = m->user,
                                                  .client_id = m->client_id,
                                                  .encrypted = m->encrypted,
                                                  .connected_ms = m->connected_ms,
                                                  .bytes_in = m->bytes_in,
                                                  .bytes_out = m->bytes_out};
        items[i] = info;
    }
    *list = (struct flotilla_connection_list){items, response->n_connections, response->total,
                                              response->missing_nodes, response->n_missing_nodes};
}

int flotilla_connection_list(struct flotilla_client *client, const char *search, uint32_t skip,
                             uint32_t limit, int timeout_ms, const struct flotilla_connection_list **list,
                             char *error, size_t error_size)
{
    Flotilla__Monitor__ConnectionsRequest m = FLOTILLA__MONITOR__CONNECTIONS_REQUEST__INIT;
    Flotilla__Monitor__ConnectionsResponse *response = NULL;
    struct client_request request = {
        .call = {.type = FRAME_LIST_CONNECTIONS, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };
    struct flotilla_connection_list *result = client_result_create(sizeof(*result));

    *list = NULL;
    if (result == NULL)
        return client_error(error, error_size, ERR_OUT_OF_MEMORY, "out of memory");
    m.search = (char *)(uintptr_t)search;
    m.skip = skip;
    m.limit = limit;
    int rc = client_request_run(client, &request, client_result_arena(result),
                                &flotilla__monitor__connections_response__descriptor, &response, NULL, error,
                                error_size);
    if (rc != 0) {
        flotilla_result_free(result);
        return rc;
    }
    unpack_connections(result, response);
    *list = result;
    return 0;
}

int flotilla_connection_close(struct flotilla_client *client, const char *id, int timeout_ms, char *error,
                              size_t error_size)
{
    Flotilla__Monitor__DisconnectRequest m = FLOTILLA__MONITOR__DISCONNECT_REQUEST__INIT;
    struct client_request request = {
        .call = {.type = FRAME_DISCONNECT, .timeout_ns = client_timeout_ns(timeout_ms)},
        .message = &m.base,
    };

    m.id = (char *)(uintptr_t)id;
    return client_request_run(client, &request, NULL, NULL, NULL, NULL, error, error_size);
}
