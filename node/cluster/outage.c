/* Decides when the clients of queues and subjects are better served by another node.
 *
 * A node that cannot route keeps its clients waiting, which is right during an election or if no other node
 * can do better. Their protocols have no redirection, so only a closed connection makes them fail over. */
#include "node/cluster/outage.h"
#include "node/cluster/cluster.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/readiness.h"
#include "proto/util/units.h"

enum {
    /* A cause takes about 3 s to detect. The sum outlasts elections and the search for a relay, and leaves a
     * client with a timeout of 10 s the time to repeat its messages elsewhere. */
    GRACE_MS = 5000,
    REPEAT_MS = 250,
};

bool outage_node_has_exited(const struct cluster *c, uint32_t node_id)
{
    uint64_t session = rpc_peer_session(cluster_options(c)->rpc, node_id);
    return session != 0 && rpc_session_has_ended(cluster_options(c)->rpc, node_id, session);
}

/* Returns why this node cannot serve queues while a majority may be working without it, or NULL. */
static const char *find_cause(const struct cluster *c)
{
    const struct node_set *voters = &peers_of(c)->voters;
    unsigned others = 0, missing = 0, exited = 0;
    for (unsigned i = 0; i < voters->count; i++) {
        bool is_missing = !cluster_node_alive(c, voters->ids[i]);
        others += !nodes_share_host(voters->ids[i], cluster_self(c));
        missing += is_missing;
        exited += is_missing && outage_node_has_exited(c, voters->ids[i]);
    }
    if (2 * missing > voters->count && exited < missing && !cluster_node_alive(c, cluster_controller(c)))
        return "this node is cut off from the majority of its cluster; connect to another one";
    if (2 * others > voters->count && readiness_disk_is_stalled(c))
        return "this node's disk is stalled; connect to another one";
    return NULL;
}

static void on_timer(struct env_timer *timer)
{
    struct cluster *c = container_of(timer, struct outage, timer)->cluster;
    const char *cause = find_cause(c);
    if (cause != NULL && outage_of(c)->cause == NULL)
        LOG(cluster_logger(c), LOG_WARN, "sending the clients of queues and subjects to other nodes",
            "reason=\"%s\"", cause);
    outage_of(c)->cause = cause;
    if (cause == NULL)
        return;
    env_timer_start(cluster_env(c), timer, REPEAT_MS * NS_PER_MS, on_timer);
    if (cluster_options(c)->dismiss_clients != NULL)
        cluster_options(c)->dismiss_clients(cluster_options(c)->data, cause);
}

void outage_step(struct cluster *c)
{
    if (find_cause(c) == NULL)
        outage_stop(c);
    else if (!env_timer_running(&outage_of(c)->timer))
        env_timer_start(cluster_env(c), &outage_of(c)->timer, GRACE_MS * NS_PER_MS, on_timer);
}

void outage_stop(struct cluster *c)
{
    env_timer_stop(cluster_env(c), &outage_of(c)->timer);
    outage_of(c)->cause = NULL;
}

bool cluster_dismisses_clients(const struct cluster *c)
{
    return outage_of(c)->cause != NULL;
}
