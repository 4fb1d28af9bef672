/* Changes of the members of the simulated Raft group. Every node keeps running its replica, even after its
 * removal, which is harder on the remaining members than the reconciler's erasing. */
#ifndef SIM_CONSENSUS_CHANGES_H
#define SIM_CONSENSUS_CHANGES_H

#include "tests/sim/consensus/one_group.h"

/* Asks node `i` for a change, and returns the result of raft_group_change_member. */
int changes_request(struct one_group *r, unsigned i, enum member_change change, unsigned member);
/* Asks every node that considers itself the leader for a random change, which may be one that it must reject.
 */
void changes_request_random(struct one_group *r);
/* Asks the leader to add a node that is no member, so that all replicas can converge. */
void changes_add_missing(struct one_group *r);

#endif
