/* Controls one node for debugging and for tests. This is deliberately not part of libflotilla. */
#ifndef CLI_CLUSTER_NODE_CONTROL_H
#define CLI_CLUSTER_NODE_CONTROL_H

#include "flotilla.h"
#include "proto/error.h"

/* Changes a node's log level or injects a network partition. The node accepts this call only over loopback.
 * If `log_level` or `blocked` is NULL, that setting is unchanged. The node drops all traffic from and to the
 * nodes in `blocked`; this requires allow-fault-injection. */
int cli_node_control(struct flotilla_client *client, uint32_t node_id, const char *log_level,
                     const uint32_t *blocked, size_t blocked_count, int timeout_ms, struct error *error);

#endif
