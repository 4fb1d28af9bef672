/* Verifies the topic __audit. During the faults, each core records the numbered events of a witness, and a
 * flood of another user that exceeds the rate. For the processes that still run afterwards:
 * - No event of the witness was dropped, and the topic has each exactly once.
 * - Each event of the flood is in the topic, or in the count of a `dropped` event that names its user.
 *
 * All functions accept NULL. */
#ifndef SIM_SECURITY_AUDIT_TRAIL_H
#define SIM_SECURITY_AUDIT_TRAIL_H

#include "tests/sim/checkers/history.h"
#include "tests/sim/cluster.h"

struct audit_trail *audit_trail_create(struct sim_cluster *cluster, struct history *history);
/* Records the events that are due. Call it between the steps of the faults. */
void audit_trail_inject(struct audit_trail *t);
/* Reads and checks new records. Returns true once all events are there, and otherwise describes a missing one
 * in `why`. No node may fail between two calls. */
bool audit_trail_is_complete(struct audit_trail *t, char *why, size_t why_size);

#endif
