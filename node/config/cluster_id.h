/* The default cluster id: a name-based UUID (RFC 9562, version 5: SHA-1) of the sorted peer list, so that
 * nodes which were given the same list agree on it without talking. */
#ifndef CONFIG_CLUSTER_ID_H
#define CONFIG_CLUSTER_ID_H

#include "node/config/config.h"
#include "node/env/env.h"

/* Fills config->cluster_id when it is empty. */
void cluster_id_derive(struct node_config *config);
/* After ERR_CLUSTER_MISMATCH from data_dir.h: a better message when it is because this node has run alone. */
void cluster_id_explain_mismatch(struct env *env, const struct node_config *config, char *message,
                                 size_t message_size);

#endif
