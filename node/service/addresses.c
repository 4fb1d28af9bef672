/* Selects the address of a node that matches a session's listener. */
#include "node/cluster/cluster.h"
#include "node/service/addresses.h"
#include "node/service/service.h"
#include <string.h>

static const struct node_address no_address = {"", 0};

/* Returns the node's record, or NULL. For this node it returns the local description, because the record in
 * the metadata can be stale or lack the listeners. */
static const Flotilla__NodeRecord *find_node(const struct cluster *cluster, uint32_t node_id)
{
    return node_id == cluster_self(cluster) ? cluster_self_node(cluster)
                                            : metadata_node(cluster_metadata(cluster), node_id);
}

struct node_address service_node_address(const struct session *session, uint32_t node_id,
                                         const char *protocol)
{
    const struct cluster *cluster = session->service->cluster;
    const Flotilla__NodeRecord *node = find_node(cluster, node_id);
    if (node == NULL)
        return no_address;
    bool use_local_host = nodes_share_host(node_id, cluster_self(cluster)) && session->local_host[0] != '\0';
    for (unsigned i = 0; i < node->n_listeners; i++) {
        const Flotilla__ListenerRecord *e = node->listeners[i];
        if (strcmp(e->protocol, protocol) == 0 && strcmp(e->name, session->listener) == 0)
            return (struct node_address){use_local_host ? session->local_host : e->host, (uint16_t)e->port};
    }
    return no_address;
}

Flotilla__ListenerRecord *const *service_node_listeners(const struct session *session, uint32_t node_id,
                                                        unsigned *count)
{
    const Flotilla__NodeRecord *node = find_node(session->service->cluster, node_id);
    *count = node != NULL ? (unsigned)node->n_listeners : 0;
    return node != NULL ? node->listeners : NULL;
}
