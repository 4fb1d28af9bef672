/* Commits that do not wait for the leader's disk. An entry is committed once a majority has stored it, even
 * if that majority excludes the leader (Ongaro, "Consensus: Bridging Theory and Practice", 10.2.1). A short
 * stall of the leader's disk therefore does not delay producers. Decision 35 explains the consequences.
 *
 * Likewise, a follower with a slow disk applies committed entries before it has stored them, if its node acts
 * on them (decision 118). It still acknowledges only durable entries (guard G1). */
#include "node/consensus/libraft/instance.h"

/* Maximum total size, over all Raft groups, of the entries that are committed but not yet durable on this
 * node. */
enum { AHEAD_MAX_BYTES = 16 << 20 };
enum { FOLLOWER_AHEAD_MAX_BYTES = 4 << 20 }; /* The same for one follower. */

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

/* A transfer stops new proposals, so it may commit the pending ones beyond the usual limit. */
static bool ahead_has_space(const struct libraft *lr, const struct append_op *op)
{
    uint64_t bytes = lr->consensus->ahead_bytes + op->bytes;
    return bytes <= AHEAD_MAX_BYTES ||
           (lr->group->transfer.state != TRANSFER_NONE && bytes <= lr->consensus->options.unstored_bytes_max);
}

static bool is_reached_without_leader(const struct libraft *lr, const struct append_op *op)
{
    return lr->group->leader.is_ready && op->last <= quorum_match(lr, 0) &&
           lr->raft.leader_state.change == NULL && ahead_has_space(lr, op);
}

bool quorum_follower_runs_ahead(const struct libraft *lr)
{
    const struct raft_group *g = lr->group;
    return lr->consensus->disk_is_slow && g->leader.pushes_commits && lr->raft.state == RAFT_FOLLOWER &&
           !raft_group_catching_up(g) && raft_group_joined(g) && !g->uninitialized.is_wiped &&
           lr->unstored_bytes <= FOLLOWER_AHEAD_MAX_BYTES;
}

bool quorum_completes_early(const struct libraft *lr, const struct append_op *op)
{
    if (!op->submitted || raft_group_is_interrupted(lr->group))
        return false;
    if (lr->raft.state == RAFT_LEADER)
        return is_reached_without_leader(lr, op);
    return !op->has_configuration && quorum_follower_runs_ahead(lr);
}
