/* Checks the configurations of one Raft group (docs/internals/membership.md):
 *
 * - A leader appends a configuration only after it has committed the previous one and an entry of its own
 * term.
 * - The configuration differs from the previous one by at most one voter, and keeps the leader as a voter.
 * - A promoted learner has the entire log on its disk.
 * - A replica's configuration is the newest one in its log, and counts as committed only if it is. */
#ifndef SIM_CONSENSUS_MEMBERS_VERIFIER_H
#define SIM_CONSENSUS_MEMBERS_VERIFIER_H

#include "helper_cluster.h"
#include "node/base/node_set.h"

enum { RECENT_CHANGES = 16 };

struct members_verifier {
    struct observed_members {
        uint64_t index;
        struct node_set voters;
    } seen[MAX_NODES]; /* The last observed configuration of each node. */
    struct {
        uint64_t index, term;
    } recent[RECENT_CHANGES]; /* A ring of the last configuration entries that leaders have appended. */
    unsigned changes;         /* The number of all such entries. */
};

/* Call it from the replica's `members_changed`. */
void members_verifier_note_change(struct members_verifier *v, struct test_group *t);
void members_verifier_step(const struct members_verifier *v, struct test_cluster *c);

#endif
