/* Builds the reports of known losses (loss_table.h) in one partition, with the effects that they can have. */
#ifndef CLUSTER_METADATA_RECOVERY_LOSS_OF_LOG_H
#define CLUSTER_METADATA_RECOVERY_LOSS_OF_LOG_H

#include "node/cluster/metadata/loss_table.h"

struct partition_meta;
struct topic_meta;

/* Returns the report of a loss in one partition, which needs no further step once it is accepted. */
Flotilla__KnownLoss known_loss_of_partition(enum loss_kind kind, const struct topic_meta *topic,
                                            const struct partition_meta *partition);
/* Returns the report of a log that has continued without its end. */
Flotilla__KnownLoss known_loss_of_tail(const struct metadata *m, enum loss_kind kind,
                                       const struct topic_meta *topic,
                                       const struct partition_meta *partition);

#endif
