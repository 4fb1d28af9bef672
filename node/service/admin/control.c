/* Changes a core's log level and blocked peers; see control.h. */
#include "node/service/admin/control.h"
#include "node/cluster/metadata/metadata.h"
#include "node/config/config.h"
#include "node/rpc/rpc.h"

int control_check(const struct session *session, const struct node_control *control, const char **message)
{
    struct service *s = session->service;
    bool sets_level = control->log_level[0] != '\0';
    int level = sets_level ? log_level_parse(control->log_level) : 0;
    if (!session->is_local) {
        *message = "node control is allowed from the node's own machine only (loopback)";
        return ERR_PERMISSION;
    }
    /* Requiring a loopback connection is not enough, because it may come through a proxy or a tunnel. */
    if (control->set_blocked_peers && !s->config->allow_fault_injection) {
        *message = "blocking peers requires a node that was started with allow-fault-injection";
        return ERR_PERMISSION;
    }
    if (level < 0) {
        *message = "log_level must be trace, debug, info, warn or error";
        return ERR_INVALID_ARGUMENT;
    }
    return control->set_blocked_peers && control->blocked_peer_count > CLUSTER_NODES_MAX ? ERR_TOO_LARGE : 0;
}

void control_apply(struct service *s, const Flotilla__Monitor__SiblingRequest *request)
{
    int level = request->log_level[0] != '\0' ? log_level_parse(request->log_level) : -1;
    if (level >= 0) {
        logger_set_level(s->logger, (enum log_level)level);
        LOG(s->logger, LOG_INFO, "log level changed", "log_level=%s", request->log_level);
    }
    if (request->set_blocked_peers) {
        rpc_block_peers(s->rpc, request->blocked_peers, (unsigned)request->n_blocked_peers);
        LOG(s->logger, LOG_WARN, "traffic with peers blocked by request", "blocked=%zu",
            request->n_blocked_peers);
    }
}
