/* Derives further losses from a fork.
 *
 * A fork shows that voters of one log run on older copies of their disks, so their other logs have gone back
 * too. A log with a voter elsewhere reveals that by a fork of its own. Each of the others gets a
 * LOSS_OLDER_COPY and skips its offsets, in the same command that adds the fork. A forked partition skips
 * too. */
#ifndef CLUSTER_METADATA_RECOVERY_FORKS_H
#define CLUSTER_METADATA_RECOVERY_FORKS_H

#include "node/cluster/metadata/metadata_tables.h"

/* Adds a loss of any kind to the table, or updates it. */
command_apply_fn command_report_loss;

#endif
