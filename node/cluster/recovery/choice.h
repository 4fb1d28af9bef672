/* Decides from the surviving replicas of a Raft group whether it has lost its majority, and which of them
 * continues. The results depend only on the arguments. */
#ifndef CLUSTER_RECOVERY_CHOICE_H
#define CLUSTER_RECOVERY_CHOICE_H

#include "node/base/node_set.h"
#include "node/cluster/metadata/metadata.h"
#include "node/consensus/raft_group.h"

struct surviving_replica {
    uint32_t node_id;
    bool is_running; /* If false, the position is unknown, and `voters` comes from the metadata. */
    bool has_state;
    uint64_t term;
    struct raft_group_position position;
    struct node_set voters; /* The voters of its newest configuration. */
};

struct surviving_replicas {
    struct surviving_replica *list; /* In order of preference. The caller owns it. */
    unsigned count;
};

/* Returns the replica with the highest last term and then last index, which has every entry that another one
 * knows to be committed (thesis 3.6.1). A corrupt replica or a learner competes with the entries that it has;
 * an intact one wins a tie. Returns NULL if there is no replica. */
const struct surviving_replica *choice_highest_log(const struct surviving_replicas *s);
/* Returns true if the intact survivors can elect a leader without help. */
bool choice_has_majority(const struct surviving_replicas *s);
/* Returns the term for a takeover. `known_term` is the highest term of the Raft group from any other source.
 */
uint64_t choice_term(const struct surviving_replicas *s, uint64_t known_term);

#endif
