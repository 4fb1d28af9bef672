/* The cluster-wide defaults, which can change at run time. They have the names of Kafka's broker settings.
 *
 * Most of them replace the built-in default of a topic setting, for all existing and future topics that have
 * no value of their own. Internal topics and the private topics of queues keep the built-in defaults, because
 * the cluster depends on their behavior. The others replace a node setting for the creation of topics. */
#ifndef CLUSTER_METADATA_DEFAULTS_H
#define CLUSTER_METADATA_DEFAULTS_H

#include "node/cluster/metadata/settings.h"
#include "node/cluster/metadata/topic_config.h"
#include "proto/error.h"

/* The defaults for the creation of topics. */
enum creation_default { DEFAULT_AUTO_CREATE, DEFAULT_REPLICAS, DEFAULT_PARTITIONS, CREATION_DEFAULTS };

enum { DEFAULTS_MAX = TOPIC_CONFIG_ENTRIES_MAX }; /* Limit on the number of keys. */

struct defaults {
    struct settings settings;            /* The values that were set, by the key's `broker_name`. */
    struct topic_config topic;           /* The configuration of a topic without settings of its own. */
    int64_t creation[CREATION_DEFAULTS]; /* -1 where the node's setting applies. */
};

/* Returns the key after `key`, the first one for NULL, and NULL after the last. The key's `broker_name` is
 * the name of the default. Its `name` and `default_value` are NULL for a creation default. */
const struct topic_config_key *defaults_next_key(const struct topic_config_key *key);
const struct topic_config_key *defaults_creation_key(enum creation_default which);
/* Returns the key, or NULL with ERR_INVALID_CONFIG in `error` if no default has this name. */
const struct topic_config_key *defaults_key(const char *name, struct error *error);

void defaults_init(struct defaults *d);
void defaults_close(struct defaults *d);
/* Sets one default. A name unknown to this version is only stored. Returns 0 or ERR_INVALID_CONFIG. */
int defaults_set(struct defaults *d, const char *name, const char *value, struct error *error);
/* Returns the creation default, or `node_setting` if it is not set. */
uint32_t defaults_for_creation(const struct defaults *d, enum creation_default which, uint32_t node_setting);

#endif
