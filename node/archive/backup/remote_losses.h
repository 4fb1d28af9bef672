/* Records the remote records that the bucket has lost in the table of losses
 * (cluster/recovery/known_losses.h).
 *
 * The controller derives each LOSS_REMOTE from the list of damage (damage.h), and a LOSS_ARCHIVE from its
 * rounds. It withdraws a loss only on evidence that the records are back or no longer needed, so neither a
 * restart nor an outage of the bucket ends one. All functions run on the event loop. */
#ifndef ARCHIVE_BACKUP_REMOTE_LOSSES_H
#define ARCHIVE_BACKUP_REMOTE_LOSSES_H

#include <stdbool.h>
#include <stdint.h>

struct backup;

/* Reports, withdraws and carries out these losses. Call it periodically. It acts only on the controller. */
void remote_losses_poll(struct backup *b);
/* Returns true if the operator has given up all remote records from `first` to before `end`. */
bool remote_losses_are_accepted(const struct backup *b, uint64_t raft_group_id, int64_t first, int64_t end);

#endif
