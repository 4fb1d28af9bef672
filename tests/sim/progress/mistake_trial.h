/* A trial of an operator's mistake, on a cluster whose other faults have ended. Both kinds use the topic of
 * corruption/lossy_topic.h.
 *
 * A disk fills up, and the operator deletes the topic's records:
 * - The replica on that disk frees them within seconds, although the disk does not grow.
 *
 * The node of the only replica starts without its data directory:
 * - The empty node does not run the replica, and a loss is recorded.
 * - The former directory expels it, also from another machine.
 * - Once that directory runs again, the loss is withdrawn, and the clients get every record.
 * - That directory passes through a repair, because it lacks the votes of the empty node. */
#ifndef SIM_PROGRESS_MISTAKE_TRIAL_H
#define SIM_PROGRESS_MISTAKE_TRIAL_H

enum mistake { MISTAKE_NONE, MISTAKE_FULL_DISK, MISTAKE_MISSING_DIRECTORY };

struct run;

/* A phase of the run. Its memory is never freed. */
void mistake_trial_run(struct run *r);

#endif
