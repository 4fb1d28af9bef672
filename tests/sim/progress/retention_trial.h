/* Checks the count of the records that consumer groups miss. After the other faults, an application sends
 * records, an operator trims them, and the consumers of two groups read some in between, while hosts are
 * killed.
 * - Safety: each record that was sent is read by a group or is in its count. It is both only after a change
 * of the leader, and if a trim has closely followed its commit.
 * - Progress: a group that stays behind is counted, and has an alert. */
#ifndef SIM_PROGRESS_RETENTION_TRIAL_H
#define SIM_PROGRESS_RETENTION_TRIAL_H

struct run;

void retention_trial_run(struct run *r);

#endif
