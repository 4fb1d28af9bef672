/* The balancer moves replicas by itself: it replaces those of lost and leaving nodes, and spreads replicas
 * and leaders over the nodes (docs/how-to/balance.md). It runs on the controller and keeps no durable state,
 * so a new controller continues from the metadata alone. It only sets targets; the partitions' leaders do the
 * rest.
 *
 * Suggested reading order: planner.h, which makes the decisions; then balancer.c, which decides when to plan,
 * and dispatch.c, which starts the planned moves. This header has the operations, which work on any node and
 * follow the rules of those in cluster.h. */
#ifndef CLUSTER_BALANCER_BALANCER_H
#define CLUSTER_BALANCER_BALANCER_H

#include "node/cluster/common/cluster_op.h"

struct cluster;

/* Requests the controller's report. `view` is a View of balance_peer.proto. On success, appends a packed
 * Report to `report`, which must stay in place until the callback. */
void cluster_describe_balance(struct cluster *c, struct cluster_op *op, uint32_t view, struct bytes *report,
                              void (*cb)(struct cluster_op *op));

#endif
