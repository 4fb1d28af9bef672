/* Selects the address of a node that matches a session's listener. */
#include "node/cluster/cluster.h"
#include "node/service/addresses.h"
#include "node/service/service.h"
#include <string.h>

static const struct node_address no_address = {"", 0};

/* Returns the node's record, or NULL. For this node it returns the local description, because the record in
 * the metadata can be stale or lack the listeners. */
static const struct node_meta *find_node(const struct cluster *cluster, uint32_t node_id)
{
    return node_id == cluster_self(cluster) ? cluster_self_node(cluster)
                                            : metadata_node(cluster_metadata(cluster), node_id);
}

/* Returns the address from a node record that has no listener list. Such a record has only the node's primary
 * listeners and omits their name, so they are assumed to have the same name as this node's. */
static struct node_address primary_address(const struct session *session, const struct node_meta *node,
                                           const char *protocol)
{
    const struct node_meta *self = cluster_self_node(session->service->cluster);
    const struct endpoint *primary = self->listeners;
    while (strcmp(primary->protocol, PROTOCOL_NATIVE) != 0)
        primary++;
    uint16_t port = strcmp(protocol, PROTOCOL_NATIVE) == 0 ? node->client_port
                    : strcmp(protocol, "kafka") == 0       ? node->kafka_port
                    : strcmp(protocol, PROTOCOL_HTTP) == 0 ? node->http_port
                                                           : 0;
    if (port == 0 || strcmp(session->listener, primary->name) != 0)
        return no_address;
    return (struct node_address){node->client_host, port};
}

struct node_address service_node_address(const struct session *session, uint32_t node_id,
                                         const char *protocol)
{
    const struct cluster *cluster = session->service->cluster;
    const struct node_meta *node = find_node(cluster, node_id);
    if (node == NULL)
        return no_address;
    if (node->listener_count == 0)
        return primary_address(session, node, protocol);
    bool use_local_host = nodes_share_host(node_id, cluster_self(cluster)) && session->local_host[0] != '\0';
    for (unsigned i = 0; i < node->listener_count; i++) {
        const struct endpoint *e = &node->listeners[i];
        if (strcmp(e->protocol, protocol) == 0 && strcmp(e->name, session->listener) == 0)
            return (struct node_address){use_local_host ? session->local_host : e->address.host,
                                         e->address.port};
    }
    return no_address;
}

const struct endpoint *service_node_listeners(const struct session *session, uint32_t node_id,
                                              unsigned *count)
{
    const struct node_meta *node = find_node(session->service->cluster, node_id);
    *count = node != NULL ? node->listener_count : 0;
    return node != NULL ? node->listeners : NULL;
}
