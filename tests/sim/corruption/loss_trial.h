/* A trial of the loss of the last copy, on a cluster whose other faults have ended. It fills a topic
 * (lossy_topic.h), destroys the same batches on all of its replicas, and then acts as the operator:
 * - Unless a copy in memory or in the WAL repairs them, a loss is recorded, and its alert fires.
 * - The loss names only destroyed records, and the true outcome of each transaction for which it has one.
 * - Until the operator accepts it, no client passes a record, also after a restart.
 * - Afterwards the clients get all other records, and the topic accepts new ones. */
#ifndef SIM_CORRUPTION_LOSS_TRIAL_H
#define SIM_CORRUPTION_LOSS_TRIAL_H

#define LOSS_TRIAL_TOPIC "lossy"

struct run;

/* A phase of the run. Its memory is never freed. */
void loss_trial_run(struct run *r);

#endif
