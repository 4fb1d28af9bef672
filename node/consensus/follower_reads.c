/* Decides whether a follower may serve reads, and keeps its subscription to commits. */
#include "node/consensus/follower_reads.h"
#include "node/consensus/raft_group_internal.h"

/* A subscription outlasts two lost renewals. */
enum { SUBSCRIPTION_MS = 4 * RAFT_GROUP_READER_INTERVAL_MS };

bool raft_group_is_readable_follower(const struct raft_group *g)
{
    if (!raft_group_is_running(g) || raft_group_has_failed(g) || raft_group_catching_up(g) ||
        g->consensus->disk_is_slow || libraft_state(g->libraft) != LIBRAFT_FOLLOWER ||
        raft_group_leader(g) == 0)
        return false;
    const struct consensus *c = g->consensus;
    /* The election timeout does not run while this replica's disk is slow (guard G4), so check the time. */
    uint64_t silence_ms = env_now_ms(raft_group_env(g)) - quiescence_leader_contact_ms(g);
    /* With an entry of the current term, the replica has applied all that earlier leaders have committed. */
    return silence_ms <= c->options.election_timeout_ms &&
           libraft_term_at(g->libraft, libraft_applied_index(g->libraft)) == libraft_term(g->libraft) &&
           consensus_in_sync(c, g->id, c->options.node_id);
}

void raft_group_note_reader(struct raft_group *g)
{
    struct follower_reads *reads = &g->follower_reads;
    uint64_t term = libraft_term(g->libraft), now_ms = env_now_ms(raft_group_env(g));
    if (term == reads->subscribed_term && now_ms - reads->subscribed_ms < RAFT_GROUP_READER_INTERVAL_MS)
        return;
    reads->subscribed_term = term;
    reads->subscribed_ms = now_ms;
    struct message message = {.type = MESSAGE_SUBSCRIBE_COMMITS, .peer = raft_group_leader(g), .term = term};
    raft_outbox_send(g, &message);
}

bool follower_reads_are_active(const struct raft_group *g)
{
    return g->follower_reads.subscribed_term != 0 &&
           env_now_ms(raft_group_env(g)) - g->follower_reads.subscribed_ms < SUBSCRIPTION_MS;
}

void follower_reads_receive(struct raft_group *g, const struct message *message)
{
    if (message->term == g->leader.term)
        followers_find(&g->followers, message->peer)->subscribed_until_ms =
            env_now_ms(raft_group_env(g)) + SUBSCRIPTION_MS;
}
