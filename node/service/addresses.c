/* Selects the address of a node that matches a session's listener. */
#include "node/service/addresses.h"
#include "node/cluster/cluster.h"
#include "node/rpc/rpc.h"
#include "node/service/metadata_view.h"
#include <string.h>

static const struct node_address no_address = {"", 0};

/* Returns the node's record, or NULL. For this node it returns the local description, because the record in
 * the metadata can be stale or lack the listeners. */
static const Flotilla__NodeRecord *find_node(const struct cluster *cluster, uint32_t node_id)
{
    return node_id == cluster_self(cluster) ? cluster_self_node(cluster)
                                            : metadata_node(cluster_metadata(cluster), node_id);
}

const Flotilla__ListenerRecord *service_node_listener(const struct session *session, uint32_t node_id,
                                                      const char *protocol)
{
    const Flotilla__NodeRecord *node = find_node(session->service->cluster, node_id);
    for (unsigned i = 0; node != NULL && i < node->n_listeners; i++) {
        const Flotilla__ListenerRecord *e = node->listeners[i];
        if (strcmp(e->protocol, protocol) == 0 && strcmp(e->name, session->listener) == 0)
            return e;
    }
    return NULL;
}

struct node_address service_node_address(const struct session *session, uint32_t node_id,
                                         const char *protocol)
{
    const Flotilla__ListenerRecord *e = service_node_listener(session, node_id, protocol);
    if (e == NULL)
        return no_address;
    bool use_local_host =
        nodes_share_host(node_id, cluster_self(session->service->cluster)) && session->local_host[0] != '\0';
    return (struct node_address){use_local_host ? session->local_host : e->host, (uint16_t)e->port};
}

bool service_is_ready_for_clients(const struct service *s)
{
    return !rpc_peer_status(s->rpc, cluster_self(s->cluster)).is_stopping && !view_is_isolated(s) &&
           !view_dismisses_clients(s);
}

Flotilla__ListenerRecord *const *service_node_listeners(const struct session *session, uint32_t node_id,
                                                        unsigned *count)
{
    const Flotilla__NodeRecord *node = find_node(session->service->cluster, node_id);
    *count = node != NULL ? (unsigned)node->n_listeners : 0;
    return node != NULL ? node->listeners : NULL;
}
