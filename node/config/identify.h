/* Decides the node id and the cluster id of a node that starts. Each comes from the first source that has it:
 *
 *   1. The settings node-id and cluster-id. data_dir_open rejects them if the directory has others.
 *   2. The data directory. It supplies the node id only to a node that has `join`, or that has joined.
 *   3. The peer certificate, which names a cluster and a node.
 *   4. `peers`: a name-based UUID (RFC 9562, version 5) of the sorted list, on which nodes with the same list
 *      agree without communicating. If the list has changed, the peers correct it (node/app/adoption.h).
 *   5. For a node with `join`, the cluster's response. For a single node, a random UUID. */
#ifndef CONFIG_IDENTIFY_H
#define CONFIG_IDENTIFY_H

#include "node/config/config.h"
#include "node/env/env.h"

/* Fills in the ids of a complete configuration. Blocks, and writes no file. The cluster id stays empty only
 * if the node must still join. Returns 0, or an error and a message: ERR_UNSUPPORTED_VERSION for the
 * directory of another version, or ERR_CLUSTER_MISMATCH if the settings would make the directory of a single
 * node part of another cluster. */
int config_identify(struct env *env, struct node_config *config, struct error *error);

#endif
