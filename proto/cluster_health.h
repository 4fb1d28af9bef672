/* Merges the status reports of all nodes into one description of the cluster. Each node reports its own
 * problems. Problems that appear only when reports are compared, such as a broken link, are derived here.
 *
 * The operation getCluster and flotilla_cluster_status both return this description. They differ only in how
 * they reach the nodes. */
#ifndef PROTO_CLUSTER_HEALTH_H
#define PROTO_CLUSTER_HEALTH_H

#include "proto/schema/client.pb-c.h"
#include <jansson.h>
#include <stdbool.h>

enum { HEALTH_REPORT_TIMEOUT_MS = 1000, HEALTH_MESSAGE_SIZE = 400 };

struct health_report {
    uint32_t node_id;
    const Flotilla__ClusterStatusResponse *status; /* NULL if the node did not respond. */
    char failure[HEALTH_MESSAGE_SIZE];             /* The reason for that; may be empty. */
    bool has_tls_failed; /* TLS failed in the last attempt to connect to the node. */
};

/* Returns true if no later report can replace this one as the source of the nodes and the counts. Of the
 * other nodes, the later reports then need only the id and `alive`. */
bool cluster_health_is_authoritative(const Flotilla__ClusterStatusResponse *status);
/* Returns a new result of getCluster. The first report must have a status. `is_from_peers` is true if the
 * reports came over the links between nodes, and not over client connections. */
json_t *cluster_health_describe(const struct health_report *reports, size_t count, bool is_from_peers);

#endif
