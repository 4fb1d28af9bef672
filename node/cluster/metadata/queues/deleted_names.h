/* Keeps the positions of a queue's messages unique, also across the queues that have had the same name.
 *
 * People and programs name a message by its queue and its position. A queue that began at offset 0 again
 * would give that name to another message, which a late edit, redrive or discard would then hit. A queue with
 * the name of a deleted one therefore begins at an offset from the clock, as after a loss (decision 15).
 *
 * The deleted names form a Bloom filter of a fixed size, so none is ever forgotten. A false positive only
 * gives a new queue long offsets. */
#ifndef CLUSTER_METADATA_QUEUES_DELETED_NAMES_H
#define CLUSTER_METADATA_QUEUES_DELETED_NAMES_H

#include "node/cluster/metadata/queues/metadata_queues.h"

enum { DELETED_NAMES_BYTES = 8192 }; /* It is stored, and must not change. */

/* Adds a queue that is being deleted. Has no effect below FEATURE_LEVEL_1_1. */
void deleted_names_add(struct metadata *m, const struct queue_meta *q);
/* Returns true if an earlier queue may have had the name. */
bool deleted_names_has(const struct metadata *m, const char *vhost, const char *name);

#endif
