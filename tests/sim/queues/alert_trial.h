/* The trial of the alerts on queues, after the faults of a run. Its queues are attached to topics, whose
 * records can have timestamps in the past, so it needs no reduced threshold.
 *
 * - queue_old_message fires for an old message, ready or in flight, and resolves once that is acknowledged.
 * - queue_backlog fires for a growing backlog that only all partitions together make large enough, and
 *   resolves after a purge.
 * - Neither fires for a queue whose age and growing backlog stay below the thresholds. */
#ifndef SIM_QUEUES_ALERT_TRIAL_H
#define SIM_QUEUES_ALERT_TRIAL_H

struct run;

/* Does nothing unless the run has the trial. */
void alert_trial_run(struct run *r);

#endif
