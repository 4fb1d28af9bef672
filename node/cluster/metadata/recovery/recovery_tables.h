/* The commands that record a recovery or a loss, and their part of a snapshot. */
#ifndef CLUSTER_METADATA_RECOVERY_RECOVERY_TABLES_H
#define CLUSTER_METADATA_RECOVERY_RECOVERY_TABLES_H

#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/recovery/loss.h"

/* Fills `record`, which then points into `r`. Returns it, or NULL if there is nothing to store. */
Flotilla__RecoverySnapshot *recovery_encode(const struct recovery_tables *r,
                                            Flotilla__RecoverySnapshot *record);
int recovery_decode(struct recovery_tables *r,
                    const Flotilla__RecoverySnapshot *record); /* 0 or ERR_CORRUPT */

/* Applies the loss. If `lost` is not NULL, the logs that survive without these hosts keep their offsets.
 * Returns 0, ERR_INVALID_ARGUMENT or ERR_TOO_LARGE. */
int recovery_record_loss(struct metadata *m, const Flotilla__Loss *loss, const struct lost_hosts *lost);

command_apply_fn command_recover, command_record_loss;

#endif
