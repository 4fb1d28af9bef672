/* Fetches the batches for a patch of the log (storage/log/log_patch.h) from the other replicas in turn. The
 * replica keeps its role, because its log keeps its end. If none supplies them, the log fails, and the
 * replica is repaired as in repair.h. */
#ifndef CONSENSUS_RECOVERY_PATCH_H
#define CONSENSUS_RECOVERY_PATCH_H

#include "node/consensus/recovery/pull.h"

/* Implements log_options.needs_patch. */
bool patch_fetch_start(void *group, uint64_t from_index, uint64_t to_index, size_t size);
void patch_fetch_abort(struct raft_group *g); /* Has no effect without a fetch. */

#endif
