/* The problems and the partition counts of this node. The rules of service/metadata_view.h apply. */
#ifndef MONITOR_NODE_HEALTH_H
#define MONITOR_NODE_HEALTH_H

#include "node/monitor/monitoring.h"
#include "node/service/metadata_view.h"

struct cluster_status {
    uint32_t topics;
    uint32_t partitions;
    uint32_t leaderless;
    /* Counts only partitions that this node leads, so the counts of all nodes can be summed. */
    uint32_t under_replicated;
    uint32_t moving;
    uint32_t on_retired_nodes; /* Partitions that name a retired node, and that no move repairs yet. */
    uint32_t without_majority; /* Partitions that can never elect a leader, because of retired nodes. */
    uint64_t uptime_ms;        /* Uptime of this node. */
    struct problem_list problems;
};
/* Lists this node's problems, and counts the partitions, in total and for each of `nodes` (from view_hosts).
 * All counts are 0 until the view is loaded. Returns 0 or ERR_CLUSTER_DENIED. */
int node_health_describe(const struct monitoring *monitoring, const struct session *session,
                         struct cluster_status *status, struct node_view *nodes, size_t node_count);
/* Works like node_health_describe for the node itself, without a check. */
void node_health_measure(const struct monitoring *monitoring, struct cluster_status *status,
                         struct node_view *nodes, size_t node_count);
/* Lists this node's problems without a check, for health probes. The messages name topics and groups, so they
 * must not reach a client while access control is enforced. */
void node_health_problems(const struct monitoring *monitoring, struct problem_list *list);
/* Removes the names of users from the messages. */
void node_health_hide_users(struct problem_list *list);

#endif
