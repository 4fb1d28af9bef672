/* Derives the default cluster id, a name-based UUID (RFC 9562, version 5: SHA-1) of the sorted peer list.
 * Nodes with the same list therefore agree on it without communicating. */
#ifndef CONFIG_CLUSTER_ID_H
#define CONFIG_CLUSTER_ID_H

#include "node/config/config.h"
#include "node/env/env.h"

/* Fills config->cluster_id when it is empty. */
void cluster_id_derive(struct node_config *config);
/* Improves the message of an ERR_CLUSTER_MISMATCH from data_dir_open if the cause is that this node once ran
 * without peers. Otherwise leaves `message` unchanged. */
void cluster_id_explain_mismatch(struct env *env, const struct node_config *config, char *message,
                                 size_t message_size);

#endif
