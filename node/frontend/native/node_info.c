/* Builds the NodeInfo messages of a response. */
#include "node/frontend/native/node_info.h"
#include "node/service/addresses.h"
#include <string.h>

/* NodeInfo has one host for all protocols, so a listener on another host is reported as absent. */
static uint16_t port_on_host(const struct session *session, uint32_t node_id, enum listener_protocol protocol,
                             const char *host)
{
    struct node_address address = service_node_address(session, node_id, protocol);
    return strcmp(address.host, host) == 0 ? address.port : 0;
}

static void encode_node(const struct session *session, const struct node_view *node, Flotilla__NodeInfo *info)
{
    flotilla__node_info__init(info);
    info->id = node->id;
    info->alive = node->is_alive;
    if (node->meta == NULL) { /* Port 0 means that clients cannot connect yet. */
        info->host = (char *)(uintptr_t)node->peer_host;
        return;
    }
    struct node_address address = service_node_address(session, node->id, LISTENER_NATIVE);
    info->host = (char *)(uintptr_t)address.host;
    info->port = address.port;
    info->http_port = port_on_host(session, node->id, LISTENER_HTTP, address.host);
    info->kafka_port = port_on_host(session, node->id, LISTENER_KAFKA, address.host);
    info->rack = node->meta->rack;
    info->draining = node->meta->draining;
}

bool node_infos_build(struct request *r, struct node_infos *nodes)
{
    size_t capacity = view_max_nodes(r->server->service);
    Flotilla__NodeInfo *infos = request_array(r, capacity, sizeof(*infos));
    nodes->views = request_array(r, capacity, sizeof(nodes->views[0]));
    nodes->infos = request_array(r, capacity, sizeof(nodes->infos[0]));
    if (infos == NULL || nodes->views == NULL || nodes->infos == NULL)
        return false;
    nodes->count = view_nodes(r->server->service, nodes->views);
    for (size_t i = 0; i < nodes->count; i++) {
        encode_node(request_session(r), &nodes->views[i], &infos[i]);
        nodes->infos[i] = &infos[i];
    }
    return true;
}
