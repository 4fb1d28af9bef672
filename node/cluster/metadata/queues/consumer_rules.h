/* The limits on a topic's queues with RULE_CLAIMS_SUBJECTS, its consumers. Applying a command checks them, so
 * two concurrent requests cannot both pass, and a change of them changes the format. */
#ifndef CLUSTER_METADATA_QUEUES_CONSUMER_RULES_H
#define CLUSTER_METADATA_QUEUES_CONSUMER_RULES_H

#include "node/cluster/metadata/queues/metadata_queues.h"

/* Checks the settings of a new queue of the topic, or with `q` those of a changed one. Returns 0;
 * ERR_TOO_LARGE at the topic's subjects.max.consumers, or if the comparison would take too long; or
 * ERR_IN_USE if another consumer of a work queue has one of the subjects. */
int consumer_rules_check(const struct metadata *m, const struct topic_meta *topic, const struct queue_meta *q,
                         const struct queue_settings *settings, uint32_t rules);

#endif
