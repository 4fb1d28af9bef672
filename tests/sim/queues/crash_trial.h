/* The trial of crashing workers, after the faults of a run. A backlog has a few jobs that crash every worker.
 * The workers prefetch, and do not ask for the isolation of last attempts, like those of AMQP and STOMP. Some
 * reject all that they hold before they die.
 *
 * - Every other job that the application has sent gets done.
 * - Each job that crashes its workers becomes a dead letter. */
#ifndef SIM_QUEUES_CRASH_TRIAL_H
#define SIM_QUEUES_CRASH_TRIAL_H

struct run;

/* Does nothing unless the run has the trial. */
void crash_trial_run(struct run *r);

#endif
