/* Describes an event that may have lost records, for metadata/recovery/loss.h to apply. */
#ifndef CLUSTER_RECOVERY_LOSS_EVENT_H
#define CLUSTER_RECOVERY_LOSS_EVENT_H

#include "node/cluster/metadata/recovery/loss.h"

struct cluster;

/* Returns the body of the command RECORD_LOSS, which may be repeated. `known_ms` is a time that has certainly
 * passed, and `end_offset` the highest known end of a log; either may be 0. */
Flotilla__Loss loss_describe(const struct cluster *c, int64_t known_ms, int64_t end_offset);
/* Returns this node's setting unsafe-offset-jump. */
int64_t loss_offset_jump(const struct cluster *c);

#endif
