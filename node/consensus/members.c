/* Derives the list of members from libraft's configuration. */
#include "node/consensus/members.h"
#include "node/consensus/raft_group_internal.h"
#include "proto/node_id.h"
#include <stdlib.h>

/* ---- building the list ---- */

static unsigned assumed_servers(const struct members *m, struct member_entry *servers)
{
    for (unsigned i = 0; i < m->assumed.count; i++)
        servers[i] = (struct member_entry){m->assumed.ids[i], SERVER_VOTER};
    return m->assumed.count;
}

static unsigned count_hosts(const uint32_t *ids, unsigned count)
{
    struct node_set hosts = {0};
    for (unsigned i = 0; i < count && i < NODE_SET_MAX; i++)
        node_set_add(&hosts, host_of_node(ids[i]));
    return hosts.count;
}

static void list_members(struct members *m, const struct member_entry *servers, unsigned count)
{
    m->ids = memory_realloc(m->ids, count * sizeof *m->ids);
    m->count = 0;
    for (unsigned rank = 0; rank < m->preferred.count; rank++)
        for (unsigned i = 0; i < count; i++)
            if (servers[i].role == SERVER_VOTER && servers[i].node_id == m->preferred.ids[rank])
                m->ids[m->count++] = servers[i].node_id;
    for (unsigned i = 0; i < count; i++)
        if (servers[i].role == SERVER_VOTER && !node_set_has(&m->preferred, servers[i].node_id))
            m->ids[m->count++] = servers[i].node_id;
    m->voter_count = m->count;
    m->voter_host_count = count_hosts(m->ids, m->voter_count);
    for (unsigned i = 0; i < count; i++)
        if (servers[i].role != SERVER_VOTER)
            m->ids[m->count++] = servers[i].node_id;
}

static void rebuild(struct raft_group *g)
{
    struct members *m = &g->members;
    struct member_entry servers[RAFT_GROUP_MEMBERS_MAX];
    bool was_pair = members_is_pair(g);
    unsigned count = raft_group_is_running(g) ? libraft_servers(g->libraft, servers) : 0;
    m->index = count > 0 ? libraft_configuration_index(g->libraft) : 0;
    list_members(m, servers, count > 0 ? count : assumed_servers(m, servers));
    followers_rebuild(&g->followers, m->ids, m->count, m->voter_count, g->consensus->options.node_id);
    if (was_pair && !members_is_pair(g))
        g->repair.target_term = 0; /* Only a pair may trust a commit index without a proof. */
}

void members_reload(struct raft_group *g)
{
    rebuild(g);
    members_report(g);
}

bool members_advance(struct raft_group *g)
{
    if (libraft_configuration_index(g->libraft) == g->members.index)
        return false;
    quiescence_wake(g);
    members_reload(g);
    if (raft_group_is_ready_leader(g))
        in_sync_announce(g);
    return true;
}

void members_report(struct raft_group *g)
{
    if (g->callbacks->members_changed)
        g->callbacks->members_changed(g->data);
}

void members_init(struct raft_group *g, const struct node_set *voters, bool joins)
{
    g->members = (struct members){
        .assumed = *voters, .preferred = *voters, .expected_count = voters->count, .joins = joins};
    rebuild(g);
}

void members_close(struct members *members)
{
    free(members->ids);
}

void raft_group_expect_replicas(struct raft_group *g, const uint32_t *node_ids, unsigned count)
{
    struct members *m = &g->members;
    m->expected_count = count;
    m->preferred = (struct node_set){0};
    for (unsigned i = 0; i < count && i < NODE_SET_MAX; i++)
        node_set_add(&m->preferred, node_ids[i]);
    rebuild(g);
}

/* ---- queries ---- */

static bool has_among_first(const struct members *m, unsigned count, uint32_t node_id)
{
    for (unsigned i = 0; i < count; i++)
        if (m->ids[i] == node_id)
            return true;
    return false;
}

bool raft_group_has_replica(const struct raft_group *g, uint32_t node_id)
{
    return node_id == g->consensus->options.node_id ? has_among_first(&g->members, g->members.count, node_id)
                                                    : followers_find(&g->followers, node_id) != NULL;
}

bool raft_group_has_voter(const struct raft_group *g, uint32_t node_id)
{
    return has_among_first(&g->members, g->members.voter_count, node_id);
}

bool members_has_voting_sibling(const struct members *m, uint32_t node_id)
{
    for (unsigned i = 0; i < m->voter_count; i++)
        if (m->ids[i] != node_id && nodes_share_host(m->ids[i], node_id))
            return true;
    return false;
}

const uint32_t *raft_group_replicas(const struct raft_group *g, unsigned *count)
{
    *count = g->members.count;
    return g->members.ids;
}

const uint32_t *raft_group_voters(const struct raft_group *g, unsigned *count)
{
    *count = g->members.voter_count;
    return g->members.ids;
}

bool members_may_vote(const struct raft_group *g, uint32_t node_id)
{
    return !g->detects_wiped_disk || core_of_node(node_id) == 0 || raft_group_has_voter(g, node_id);
}

bool members_exceed_pair(const struct raft_group *g)
{
    unsigned count = 0;
    for (unsigned i = 0; i < g->members.count && count <= 2; i++)
        count += members_may_vote(g, g->members.ids[i]);
    return count > 2;
}

bool members_is_pair(const struct raft_group *g)
{
    const struct members *m = &g->members;
    return m->voter_count == 2 && m->expected_count <= 2 && !members_exceed_pair(g) &&
           raft_group_has_voter(g, g->consensus->options.node_id);
}

bool members_is_pair_with(const struct raft_group *g, const struct message *request)
{
    return members_is_pair(g) && raft_group_has_voter(g, request->peer) && !request->has_more_peers;
}

/* ---- the journal ---- */

bool members_is_only_voter(const struct raft_group *g)
{
    struct journal_group state;
    journal_get(g->consensus->options.journal, g->id, &state);
    if (state.wiped)
        return false;
    if (state.members.index != 0)
        return state.members.is_only_voter;
    /* The metadata replica has `joins` at every restart. If it is not wiped and has stored no change of the
     * members, it is a founder, and any change that left it as the only voter would have been stored here. */
    bool is_founder =
        g->detects_wiped_disk && node_set_has(&g->members.assumed, g->consensus->options.node_id);
    return g->members.assumed.count == 1 && (!g->members.joins || is_founder);
}

void members_record(struct raft_group *g, struct journal_members members)
{
    struct journal *journal = g->consensus->options.journal;
    struct journal_group state;
    journal_get(journal, g->id, &state);
    if (members.index > FIRST_INDEX &&
        journal_members_are_newer(&members, state.members.term, state.members.index))
        raft_group_await_record(g, journal_put_members(journal, g->id, members));
}
