/* Reports whether a node may be stopped now; see stopping.h. */
#include "node/cluster/cluster.h"
#include "node/service/admin/stopping.h"
#include "node/session/authorize.h"
#include "proto/node_id.h"
#include <strings.h>

int stopping_check(const struct session *session, uint32_t node_id, struct stop_check *check)
{
    int denial = authorize(session, ACL_MONITOR, ACL_CLUSTER, ACL_CLUSTER_NAME);
    return denial != 0 ? denial : cluster_check_stop(session->service->cluster, node_id, check);
}

/* Returns the id of the only node on `host`, or 0. */
static uint32_t node_on_host(const struct cluster *c, const char *host)
{
    uint32_t id = 0;
    for (unsigned i = 0; i < cluster_peer_count(c); i++) {
        struct cluster_peer peer = cluster_peer_at(c, i);
        if (core_of_node(peer.id) != 0 || strcasecmp(peer.host, host) != 0)
            continue;
        if (id != 0)
            return 0;
        id = peer.id;
    }
    return id;
}

int stopping_probe(const struct service *s, const char *host, struct stop_check *check)
{
    const struct cluster *c = s->cluster;
    int rv =
        cluster_check_stop(c, host != NULL ? node_on_host(c, host) : host_of_node(cluster_self(c)), check);
    check->example[0] = '\0';
    return rv;
}
