/* Chooses the number of a host's cores, and derives the configuration of each core
 * (docs/decisions/0016-a-node-for-each-core.md). All functions take the host's complete configuration. */
#ifndef CONFIG_CORES_H
#define CONFIG_CORES_H

#include "node/config/config.h"
#include "node/env/env.h"

/* Returns the number that `cores: auto` stands for, if the process may use `cpus` processors. */
uint32_t config_auto_cores(struct env *env, const struct node_config *config, uint32_t cpus);
/* Replaces `cores` with a number if it is unset or automatic, and sets `core_count`. Blocks, and writes no
 * file. Returns 0, or ERR_INVALID_CONFIG and a message if the cores' ports or links do not fit. */
int config_choose_cores(struct env *env, struct node_config *config, uint32_t cpus, struct error *error);
/* Checks that the ports of `count` cores are valid and distinct. Returns like config_choose_cores. */
int config_check_cores(const struct node_config *config, uint32_t count, struct error *error);
/* Writes the configuration of a core: its node id, its directory, and its peer, native and Kafka ports.
 * Budgets stay those of the host. */
void config_of_core(const struct node_config *config, uint32_t core, struct node_config *out);

/* ---- links: each core has two connections with every core of the cluster ---- */

enum { FILES_PER_LINK = 2 };

/* Returns the cores of the founders, or of this host alone, if each has as many as this one. */
uint32_t config_founder_cores(const struct node_config *config);
/* Returns the size of the cluster, in cores, for whose links the file limit has a reserve. Further links take
 * the descriptors of clients and segments. */
uint32_t config_reserved_links(const struct node_config *config);
/* Returns ERR_INVALID_CONFIG and a message if the links to `cluster_cores` cores leave the host too few
 * descriptors to work at all. */
int config_check_links(const struct node_config *config, uint32_t cluster_cores, struct error *error);

#endif
