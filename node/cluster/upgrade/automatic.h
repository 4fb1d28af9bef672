/* The upgrade of a cluster that needs a level to read the archive that it restores or follows (decision 65).
 */
#ifndef CLUSTER_UPGRADE_AUTOMATIC_H
#define CLUSTER_UPGRADE_AUTOMATIC_H

#include "node/cluster/common/view.h"

/* Begins to raise the feature level to `level`, if this node is the controller, all nodes support the level,
 * and no earlier attempt is in flight. The caller polls metadata_feature_level, and repeats the call. */
void cluster_upgrade_automatically(struct cluster *c, uint32_t level);

#endif
