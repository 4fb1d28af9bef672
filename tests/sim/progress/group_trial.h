/* A trial of the progress of consumer groups, on a cluster whose faults have ended. It fills new topics with
 * batches that take a slow application longer than its timeouts. Groups of several kinds then read them,
 * while members join, leave, pause and are killed. The invariants are:
 * - Progress: the commit of a partition follows its processing within a limit, and reaches the end.
 * - Repeats: a record is processed again only after a fault of one of the two members, or of the coordinator.
 * - Lag: getGroup reports the end offsets minus the commits whenever the group has a member.
 *
 * The true offsets are read from the leaders. A share group's commit is the start offset that getGroup
 * reports, and its true lag follows from what its members have accepted. The trial and the balancer may move
 * leaders. After that, or after a fault of a member, a group's commits need only reach the end. */
#ifndef SIM_PROGRESS_GROUP_TRIAL_H
#define SIM_PROGRESS_GROUP_TRIAL_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

#define GROUP_TRIAL_PREFIX "backlog" /* The names of its topics begin with this. */

struct group_trial;

/* Starts a trial, which reports to `history`. Its clients have `nodes` bootstrap servers. Its memory is never
 * freed. */
struct group_trial *group_trial_create(struct sim_cluster *cluster, struct history *history, unsigned nodes,
                                       bool verbose);
/* Advances and checks the trial. Call it between events. Returns false once it has ended. */
bool group_trial_step(struct group_trial *t);

#endif
