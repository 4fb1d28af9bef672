/* The fault scenarios in which the members change. */
#include "node/consensus/consensus_internal.h"
#include "tests/sim/consensus/changes.h"
#include "tests/sim/consensus/scenario_steps.h"

/* ---- changing ---- */

static bool has_settled_members(struct one_group *r, unsigned leader, uint64_t unused)
{
    const struct test_group *t = group_on(r, leader);
    (void)unused;
    return t && raft_group_settled_members_index(t->group) != 0;
}

/* Repeats the request until the leader accepts it. Returns true once the change has ended. */
static bool change(struct one_group *r, unsigned leader, enum member_change kind, unsigned member)
{
    for (unsigned ms = 0; ms < 2000 && one_group_step(r, MS); ms++)
        if (changes_request(r, leader, kind, member) == 0)
            return await(r, 1000, has_settled_members, leader, 0);
    return false;
}

static bool has_acknowledged(struct one_group *r, unsigned unused, uint64_t before)
{
    (void)unused;
    return r->cluster.acked > before;
}

static bool commits(struct one_group *r, unsigned leader)
{
    uint64_t before = r->cluster.acked;
    return await(r, 1000, is_ready, leader, 0) && one_group_propose_to(r, leader, 50) &&
           await(r, 1000, has_acknowledged, 0, before);
}

static bool other_is_ready(struct one_group *r, unsigned except, uint64_t unused)
{
    const struct test_node *leader = cluster_leader(&r->cluster, 0);
    (void)unused;
    return leader != NULL && leader->id - 1 != except;
}

/* ---- rollbacks ---- */

/* Appends until a snapshot covers the first entry, which holds the configuration. Returns false on a
 * timeout. */
static bool compact_first_entry(struct one_group *r, struct roles *roles)
{
    enum { ENTRIES = 60, SMALL_BYTES = 16 << 10 };
    r->cluster.entry_memory_bytes = SMALL_BYTES;
    for (unsigned i = 0; i < r->cluster.n; i++)
        one_group_bring_down(r, i, false, 0);
    if (!assign_roles(r, roles))
        return false;
    for (unsigned i = 0; i < ENTRIES; i++) {
        one_group_propose_to(r, roles->leader, 1000);
        one_group_step(r, 100000);
    }
    return await(r, 1000, has_snapshot, roles->leader, ENTRIES / 4);
}

/* Isolates the leader with an uncommitted configuration, until its successor has appended other entries. A
 * frozen leader does not step down in the meantime. */
static void roll_back(struct one_group *r, bool freezes)
{
    struct roles roles;
    if (!compact_first_entry(r, &roles))
        return;
    sim_host_isolate(r->hosts[roles.leader]);
    if (changes_request(r, roles.leader, MEMBER_REMOVE, roles.second) != 0)
        return;
    wait_ms(r, 10);
    if (freezes)
        one_group_freeze(r, roles.leader);
    if (!await(r, 3000, other_leads_after, roles.leader, roles.term))
        return;
    wait_ms(r, 50);
    one_group_propose(r);
    wait_ms(r, 50);
    if (freezes) {
        reset_links(r, roles.leader); /* This discards the empty first heartbeat. */
        wait_ms(r, 50);
    }
    one_group_heal(r);
    await(r, 500, has_term, roles.leader, roles.term + 1);
    wait_ms(r, 200);
}

const char *scenario_rolled_back(struct one_group *r)
{
    roll_back(r, false);
    return NULL;
}

const char *scenario_deposed(struct one_group *r)
{
    roll_back(r, true);
    return NULL;
}

/* ---- voters and learners ---- */

enum { NEWCOMER = 3 }; /* The node that is no founder. */

const char *scenario_dead_voter(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles))
        return NULL;
    one_group_bring_down(r, roles.third, true, UINT64_MAX);
    wait_ms(r, 400);
    changes_request(r, roles.leader, MEMBER_REMOVE, roles.second);
    wait_ms(r, 10);
    if (!commits(r, roles.leader))
        return "a change of members has left the live voters without a majority";
    if (!change(r, roles.leader, MEMBER_ADD_LEARNER, NEWCOMER) ||
        !change(r, roles.leader, MEMBER_PROMOTE, NEWCOMER) ||
        !change(r, roles.leader, MEMBER_REMOVE, roles.third))
        return "a dead voter could not be replaced";
    one_group_bring_down(r, roles.second, true, UINT64_MAX);
    return commits(r, roles.leader) ? NULL : "the new voter does not count in the majority";
}

static void on_read(struct read_index_req *req, int status)
{
    *(int *)req->data = status;
}

static bool has_caught_up(struct one_group *r, unsigned node, uint64_t unused)
{
    const struct test_group *t = group_on(r, node);
    (void)unused;
    changes_add_missing(r);
    return t && raft_group_caught_up(t->group);
}

const char *scenario_learner_read(struct one_group *r)
{
    enum { PENDING = 1 };
    struct roles roles;
    if (!await(r, SETTLE_MS, has_caught_up, NEWCOMER, 0) || !assign_roles(r, &roles))
        return NULL;
    wait_ms(r, sim_random(r->sim, 150));
    one_group_freeze(r, roles.leader);
    for (unsigned i = 0; i < 2; i++) {
        one_group_cut_both_ways(r, i == 0 ? roles.second : roles.third, roles.leader);
        one_group_cut_both_ways(r, i == 0 ? roles.second : roles.third, NEWCOMER);
    }
    if (!await(r, 2000, other_is_ready, roles.leader, 0))
        return NULL;
    sim_host_thaw(r->hosts[roles.leader]);
    r->frozen[roles.leader] = false;
    int status = PENDING;
    struct read_index_req read = {.data = &status};
    if (raft_group_read_index(group_on(r, roles.leader)->group, &read, on_read) != 0)
        return NULL;
    while (status == PENDING)
        one_group_step(r, MS);
    one_group_heal(r);
    wait_ms(r, 500);
    return status == 0 ? "a deposed leader has confirmed a read" : NULL;
}

const char *scenario_removed_voter(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles) || !change(r, roles.leader, MEMBER_REMOVE, roles.second))
        return NULL;
    /* A firewall that refuses the removed replica's connection makes the leader look dead to it. */
    sim_link_cut(r->hosts[roles.second], r->hosts[roles.leader]);
    sim_link_reset(r->hosts[roles.second], r->hosts[roles.leader]);
    wait_ms(r, 20);
    election_leader_died(r->cluster.nodes[roles.second].consensus, roles.leader + 1);
    wait_ms(r, 1500);
    bool is_deposed = group_on(r, roles.leader)->term != roles.term;
    one_group_heal(r);
    return is_deposed ? "a removed replica has deposed the leader" : NULL;
}

const char *scenario_missed_promotion(struct one_group *r)
{
    enum { FOUNDER = 0, LEARNER = 1 };
    if (!await(r, SETTLE_MS, has_caught_up, LEARNER, 0))
        return "the learner did not catch up";
    wait_ms(r, 100);
    sim_host_isolate(r->hosts[LEARNER]);
    if (changes_request(r, FOUNDER, MEMBER_PROMOTE, LEARNER) != 0)
        return "the leader did not promote a learner that had caught up";
    wait_ms(r, 20);
    reset_links(r, FOUNDER);
    one_group_bring_down(r, FOUNDER, true, 10);
    one_group_heal(r);
    return await(r, 3000, is_ready, FOUNDER, 0) ? NULL : "two running voters did not elect a leader";
}
