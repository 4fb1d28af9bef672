/* The metadata as a replicated state machine: it applies log entries, and is saved in snapshots. */
#ifndef CLUSTER_METADATA_LOG_STATE_MACHINE_H
#define CLUSTER_METADATA_LOG_STATE_MACHINE_H

#include "node/cluster/metadata/metadata.h"

struct metadata *metadata_create(void);
void metadata_destroy(struct metadata *m);

/* Applies a packed MetadataEntry and returns 0. A command that is no longer valid (for example, the topic
 * already exists) changes nothing and returns the same error on every node.
 *
 * Two errors mean instead that this binary cannot interpret the command, so the caller must not apply any
 * later command: ERR_CORRUPT (the command cannot be decoded) and ERR_UNSUPPORTED_VERSION (it is unknown, or
 * raises the feature level above the maximum). */
int metadata_apply(struct metadata *m, const void *packed, size_t size);
void metadata_snapshot(const struct metadata *m, struct bytes *out);
/* Replaces the metadata with a snapshot. Returns 0, ERR_CORRUPT, or ERR_UNSUPPORTED_VERSION if the snapshot's
 * feature level is above the maximum. An error leaves `m` unchanged. */
int metadata_restore(struct metadata *m, const void *data, size_t size);
/* Exchanges the contents of `a` and `b`. */
void metadata_swap(struct metadata *a, struct metadata *b);

#endif
