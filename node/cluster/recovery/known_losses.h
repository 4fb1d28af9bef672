/* Describes the known losses (metadata/loss_table.h), and reports them to the controller. */
#ifndef CLUSTER_RECOVERY_KNOWN_LOSSES_H
#define CLUSTER_RECOVERY_KNOWN_LOSSES_H

#include "node/cluster/metadata/recovery/loss_of_log.h"

/* No replica knows the skips among lost offsets. A range of this size probably has one, so its size says
 * nothing about the number of records. */
#define PLAUSIBLE_RECORDS (INT64_C(1) << 32)

struct cluster;

/* Returns true for a LOSS_ROLLBACK of one partition, whose archived copy ends at `end_offset`. */
bool known_loss_is_rollback_of_log(const Flotilla__KnownLoss *loss);

enum { LOSS_SUMMARY_SIZE = 700 };
/* Writes a clause that names the partition, the missing offsets and the cause. Returns `text`. */
const char *known_loss_summary(const struct metadata *m, const Flotilla__KnownLoss *loss,
                               char text[LOSS_SUMMARY_SIZE]);

/* These three send a command unless the table already has its effect, and report no result. Repeat the call
 * about once a second, until the table shows the effect. */

/* Adds a loss, or updates the open one that known_loss_find returns. The effects of all reports accumulate.
 * The other fields are replaced by a report of the same node, or by one with a later end or with more
 * transactions. A report that an accepted loss does not cover adds a new loss. `report` is copied. */
void known_loss_report(struct cluster *c, const Flotilla__KnownLoss *report);
/* Reports that the records are no longer awaited. That withdraws an open loss (the hole has healed, or
 * retention has deleted it), and marks an accepted one as carried out. It has no effect on a final loss. A
 * delayed report can add a withdrawn loss again. */
void known_loss_end(struct cluster *c, uint64_t id);

/* Accepts an open loss without transactions, in the name of the operator who has accepted `cause`. */
void known_loss_accept_with(struct cluster *c, const Flotilla__KnownLoss *loss,
                            const Flotilla__KnownLoss *cause);

/* Repeats known_loss_report until the table has the loss, the partition is deleted or the node stops. A
 * replica that waits for the record of its loss then starts. */
void known_loss_keep_reporting(struct cluster *c, const Flotilla__KnownLoss *report);
/* Does the same for the replica's cut in the journal (journal_reports.h), if it has one. */
void known_loss_report_cut(struct cluster *c, uint64_t raft_group_id);
/* Does the same for a LOSS_RECOVERY. */
void known_loss_report_recovery(struct cluster *c, uint64_t occurrence);

#endif
