/* Chooses the offsets at which logs continue after a loss of records (decision 179). */
#ifndef CLUSTER_RECOVERY_OFFSET_FLOOR_H
#define CLUSTER_RECOVERY_OFFSET_FLOOR_H

#include <stdint.h>

struct metadata;

/* Returns an offset above `end_offset`, and above all that the lost continuations of a log with that end have
 * reached by the cluster time `time_ms`. */
int64_t offset_after_loss(int64_t time_ms, int64_t end_offset);

/* Raises topic_meta.offset_floor for all existing and later topics. A topic that is being migrated is exempt,
 * because its source determines its offsets. */
void offset_floor_raise_all(struct metadata *m, int64_t offset);

#endif
