/* Gives a group an offset in each partition that its members own without one, before restored.c removes them.
 *
 * A member that joins again applies its reset policy there, and with "latest" it would miss the new records.
 * The coordinator does not know that policy, so it commits only the start of a partition that was empty,
 * where all policies agree. Private to node/coordinator. */
#ifndef COORDINATOR_MISSING_OFFSETS_H
#define COORDINATOR_MISSING_OFFSETS_H

#include "node/coordinator/state.h"

/* Finds those partitions. Returns NULL while the cluster's topics are unknown. */
struct missing_offsets *missing_offsets_create(struct group_state *state);
/* Accepts NULL. Queries may be pending. */
void missing_offsets_destroy(struct missing_offsets *m);
/* Queries their leaders, and afterwards adds the next batch of offsets to the empty `records`. Returns true
 * if none is left, and then warns once about each group that still lacks one. Otherwise the caller commits
 * the records, if there are any, and calls again later. */
bool missing_offsets_add(struct missing_offsets *m, struct group_records *records);

#endif
