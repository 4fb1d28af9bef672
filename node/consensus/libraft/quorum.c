/* Commits that do not wait for the leader's disk. An entry is committed once a majority has stored it, even
 * if that majority excludes the leader (Ongaro, "Consensus: Bridging Theory and Practice", 10.2.1). A short
 * stall of the leader's disk therefore does not delay producers. Decision 35 explains the consequences. */
#include "node/consensus/libraft/instance.h"

/* Maximum total size, over all Raft groups, of the entries that are committed but not yet durable on this
 * node. */
enum { AHEAD_MAX_BYTES = 16 << 20 };

uint64_t quorum_match(const struct libraft *lr, uint64_t self)
{
    uint64_t matches[NODE_SET_MAX];
    unsigned n = 0;
    const struct raft_configuration *configuration = &lr->raft.configuration;
    for (unsigned i = 0; i < configuration->n && n < NODE_SET_MAX; i++) {
        if (configuration->servers[i].role != RAFT_VOTER)
            continue;
        bool own = configuration->servers[i].id == lr->raft.id;
        uint64_t match = own ? self : lr->raft.leader_state.progress[i].match_index;
        unsigned at = n++;
        for (; at > 0 && matches[at - 1] < match; at--)
            matches[at] = matches[at - 1];
        matches[at] = match;
    }
    return n > 0 ? matches[n / 2] : 0;
}

bool quorum_reached_without_leader(const struct libraft *lr, const struct append_op *op)
{
    if (lr->raft.state != RAFT_LEADER || !lr->group->leader.is_ready || op->last > quorum_match(lr, 0))
        return false;
    if (raft_group_is_interrupted(lr->group) || lr->raft.leader_state.change != NULL)
        return false;
    return op->submitted && lr->consensus->ahead_bytes + op->bytes <= AHEAD_MAX_BYTES;
}
