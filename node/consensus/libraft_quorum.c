/* Commits that do not wait for the leader's disk. An entry is committed once a majority has stored it, even
 * if that majority excludes the leader (Ongaro, "Consensus: Bridging Theory and Practice", 10.2.1). A short
 * stall of the leader's disk therefore does not delay producers. Decision 6 explains the consequences.
 *
 * Likewise, a follower with a slow disk applies committed entries before it has stored them, if its node acts
 * on them (decision 11). So does one with a full disk, because such an entry may delete a topic. It still
 * acknowledges only durable entries (guard G1).
 *
 * During a move between two cores of a host, a commit also needs a majority of the hosts (decision 18). */
#include "node/consensus/libraft_instance.h"
#include "node/env/sabotage.h"
#include "proto/node_id.h"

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

/* Returns the highest index that a majority of the voters' hosts has stored, if the host of `sender` has
 * stored `index`. The leader counts as complete, because libraft commits only what that has stored. */
static uint64_t host_quorum_match(const struct libraft *lr, uint32_t sender, uint64_t index)
{
    const struct members *m = &lr->group->members;
    uint64_t highest = 0;
    for (unsigned i = 0; i < m->voter_count; i++) {
        uint64_t match = m->ids[i] == sender ? index : libraft_match_index(lr, m->ids[i]);
        struct node_set hosts = {0};
        node_set_add(&hosts, host_of_node((uint32_t)lr->raft.id));
        node_set_add(&hosts, host_of_node(sender));
        for (unsigned k = 0; k < m->voter_count && hosts.count < NODE_SET_MAX; k++)
            if (libraft_match_index(lr, m->ids[k]) >= match)
                node_set_add(&hosts, host_of_node(m->ids[k]));
        if (2 * hosts.count > m->voter_host_count && match > highest)
            highest = match;
    }
    return highest < index ? highest : index;
}

/* libraft counts nodes. Every majority that has too few hosts includes a follower with a sibling, so it is
 * enough to limit what those acknowledge. Their next responses report the rest again. */
void quorum_limit_sibling(const struct libraft *lr, struct message *message)
{
    const struct members *m = &lr->group->members;
    struct append_entries_result *result = &message->append_entries_result;
    if (message->type == MESSAGE_APPEND_ENTRIES_RESULT && members_need_host_quorum(m) &&
        lr->raft.state == RAFT_LEADER && result->rejected == 0 &&
        raft_group_has_voter(lr->group, message->peer) && members_has_voting_sibling(m, message->peer) &&
        !env_sabotaged(lr->env, SABOTAGE_HOST_VOTES_TWICE))
        result->last_log_index = host_quorum_match(lr, message->peer, result->last_log_index);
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
           lr->raft.leader_state.change == NULL && !members_need_host_quorum(&lr->group->members) &&
           ahead_has_space(lr, op);
}

bool quorum_follower_runs_ahead(const struct libraft *lr)
{
    const struct raft_group *g = lr->group;
    return g->leader.pushes_commits && (lr->consensus->disk_is_slow || raft_group_disk_is_full(g)) &&
           lr->raft.state == RAFT_FOLLOWER && !raft_group_catching_up(g) && raft_group_joined(g) &&
           !raft_group_is_wiped(g) && lr->unstored_bytes <= FOLLOWER_AHEAD_MAX_BYTES;
}

bool quorum_completes_early(const struct libraft *lr, const struct append_op *op)
{
    if (!op->submitted || raft_group_is_interrupted(lr->group))
        return false;
    if (lr->raft.state == RAFT_LEADER)
        return is_reached_without_leader(lr, op);
    return !op->has_configuration && quorum_follower_runs_ahead(lr);
}
