/* Frees the disk space of removed records (removal.h). The leader proposes a RECLAIM command, which
 * seals the active segment and forces a snapshot. Each replica then rewrites the segments that have an erased
 * record or many removed ones. This header is private to the cleaner. */
#ifndef PARTITION_CLEANER_RECLAIM_H
#define PARTITION_CLEANER_RECLAIM_H

#include "node/partition/cleaner/pass.h"

/* Returns true if the leader should propose a command for the removals since the last one. */
bool reclaim_is_wanted(const struct partition *p);
/* Returns true if the replica cannot carry out the last command without another snapshot. */
bool reclaim_lacks_snapshot(const struct partition *p);

bool reclaim_is_due(const struct partition *p);
/* Starts the work of a pass that pass_start has prepared. */
void reclaim_start(struct pass *pass);

#endif
