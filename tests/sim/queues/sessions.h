/* Sessions for the parts of the queue workload that call the service of a node, as a frontend does. */
#ifndef SIM_QUEUES_SESSIONS_H
#define SIM_QUEUES_SESSIONS_H

#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "tests/sim/cluster.h"
#include "tests/sim/security/accounts.h"

/* Starts a session of the super user. Returns false if the node does not serve clients. */
static inline bool sessions_open(struct sim_node *n, struct session *session)
{
    static const struct endpoint listener = {.name = "simulator", .protocol = PROTOCOL_NATIVE};
    if (!cluster_node_is_up(n) || n->node->cluster == NULL || n->node->cluster->is_opening)
        return false;
    session_init(session, &n->node->service.sessions, &listener, "127.0.0.1:1");
    session_set_user(session, ACCOUNTS_SUPER_USER);
    return true;
}

#endif
