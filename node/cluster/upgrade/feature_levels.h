/* Feature levels (base/feature_level.h). metadata_feature_level returns the current level. */
#ifndef CLUSTER_UPGRADE_FEATURE_LEVELS_H
#define CLUSTER_UPGRADE_FEATURE_LEVELS_H

#include "node/cluster/common/cluster_op.h"

struct cluster;

/* Returns the highest level that the node's running binary supports, or 0 if the node is unreachable. */
uint32_t cluster_node_max_feature_level(const struct cluster *c, uint32_t node_id);
/* Returns the level that cluster_upgrade would reach now. While a node is down or runs an old binary, that is
 * the current level. */
uint32_t cluster_available_feature_level(const struct cluster *c);
/* Raises the feature level to the highest level that all nodes support. Succeeds without a change if no node
 * supports a higher level. If a node is down or too old, fails with ERR_UPGRADE_BLOCKED, changes nothing, and
 * names those nodes in the message. After any other error, some nodes may already reject older binaries
 * (upgrade.h). */
void cluster_upgrade(struct cluster *c, struct cluster_op *op, void (*cb)(struct cluster_op *op));

#endif
