/* The fault scenarios for one Raft group with fixed members, and the table of all scenarios. */
#include "tests/sim/consensus/scenarios.h"
#include "tests/sim/consensus/scenario_steps.h"

static uint64_t median(uint64_t *all, unsigned n)
{
    for (unsigned i = 1; i < n; i++)
        for (unsigned k = i; k > 0 && all[k - 1] > all[k]; k--) {
            uint64_t greater = all[k - 1];
            all[k - 1] = all[k];
            all[k] = greater;
        }
    return all[n / 2];
}

static uint64_t since_us(const struct one_group *r, uint64_t begin_ns)
{
    return (sim_now_ns(r->sim) - begin_ns) / 1000;
}

/* ---- scenarios that check latency ---- */

/* The deadline is half a heartbeat interval, so a commit that waits for a heartbeat misses it. The leader's
 * disk is faster than the followers', so its stored index is always ahead of the majority's. */
static const char *steady_load(struct one_group *r)
{
    enum { LOAD_MS = 600, DEADLINE_MS = 10 };
    uint64_t proposed[LOAD_MS] = {0};
    struct roles roles;
    if (!assign_roles(r, &roles))
        return NULL;
    slow_disk(r, roles.second, 2);
    slow_disk(r, roles.third, 2);
    uint64_t count = 0, before = r->cluster.acked + r->cluster.lost;
    for (unsigned ms = 0; ms < LOAD_MS; ms++) {
        for (uint64_t us = 0; us < 1000;) {
            uint64_t gap_us = 100 + sim_random(r->sim, 100);
            count += one_group_propose_to(r, roles.leader, 50);
            if (!one_group_step(r, gap_us * 1000))
                return r->cluster.violation;
            us += gap_us;
        }
        proposed[ms] = count;
        if (ms >= DEADLINE_MS && r->cluster.acked + r->cluster.lost - before < proposed[ms - DEADLINE_MS])
            return "a proposal under steady load was not committed within half a heartbeat interval";
    }
    return NULL;
}

/* Makes the third node miss some entries, and kills the leader. Returns true once the second node leads. */
static bool leave_behind(struct one_group *r, const struct roles *roles)
{
    one_group_cut_both_ways(r, roles->leader, roles->third);
    for (unsigned i = 0; i < 8; i++) {
        one_group_propose_to(r, roles->leader, 50);
        one_group_step(r, sim_random(r->sim, MS));
    }
    reset_links(r, roles->leader);
    one_group_bring_down(r, roles->leader, false, UINT64_MAX);
    sim_heal_all(r->sim);
    return await(r, 3000, leads_after, roles->second, roles->term);
}

static const char *first_commit(struct one_group *r)
{
    enum { ELECTIONS = 9, DEADLINE_US = 10000 };
    uint64_t took_us[ELECTIONS];
    for (unsigned i = 0; i < ELECTIONS; i++) {
        struct roles roles;
        if (!assign_roles(r, &roles) || !leave_behind(r, &roles))
            return NULL;
        uint64_t begin_ns = sim_now_ns(r->sim);
        if (!await(r, 3000, is_ready, roles.second, 0))
            return NULL;
        took_us[i] = since_us(r, begin_ns);
    }
    return median(took_us, ELECTIONS) > DEADLINE_US
               ? "new leaders took more than half a heartbeat interval for their first commit"
               : NULL;
}

/* Makes two consecutive leaders append different entries at the same indexes. The first one commits none of
 * them. Returns false if that fails. */
static bool make_conflict(struct one_group *r, const struct roles *roles)
{
    enum { ENTRIES = 80 };
    uint64_t term = roles->term;
    sim_host_isolate(r->hosts[roles->leader]);
    for (unsigned i = 0; i < ENTRIES; i++) {
        one_group_propose_to(r, roles->leader, 50);
        one_group_step(r, 100000);
    }
    if (!await(r, 1000, is_stored, roles->leader, last_index(r, roles->leader)) ||
        !await(r, 3000, other_leads_after, roles->leader, term))
        return false;
    unsigned next = leads_after(r, roles->second, term) ? roles->second : roles->third;
    if (!await(r, 1000, is_ready, next, 0))
        return false;
    for (unsigned i = 0; i < ENTRIES; i++) {
        one_group_propose_to(r, next, 50);
        one_group_step(r, 200000);
    }
    wait_ms(r, 100);
    return true;
}

static bool agree(struct one_group *r, unsigned a, uint64_t b)
{
    return last_index(r, a) == last_index(r, (unsigned)b);
}

static const char *long_suffix(struct one_group *r)
{
    enum { DEADLINE_MS = 250 };
    struct roles roles;
    if (!assign_roles(r, &roles) || !make_conflict(r, &roles))
        return NULL;
    uint64_t term = roles.term;
    unsigned first = leads_after(r, roles.second, term) ? roles.second : roles.third;
    unsigned next = first == roles.second ? roles.third : roles.second;
    sim_network_latency(r->sim, 4 * MS, 6 * MS);
    term = group_on(r, first)->term;
    one_group_bring_down(r, first, false, 50);
    if (!await(r, 3000, leads_after, next, term) || !await(r, 1000, is_ready, next, 0))
        return NULL;
    sim_heal_all(r->sim);
    if (!await(r, 500, has_term, roles.leader, term + 1) || await(r, DEADLINE_MS, agree, roles.leader, next))
        return NULL;
    return leads_after(r, next, term) ? "an old leader's log did not match the new leader's within 250 ms"
                                      : NULL;
}

/* ---- scenarios that need an order of events ---- */

static void on_transferred(void *data, int status)
{
    (void)data, (void)status;
}

static bool transfer(struct one_group *r, unsigned from, unsigned to)
{
    const struct test_group *t = group_on(r, from);
    return t && raft_group_transfer(t->group, to + 1, on_transferred, NULL) == 0;
}

static bool may_transfer_again(struct one_group *r, unsigned from, uint64_t to)
{
    return transfer(r, from, (unsigned)to);
}

static const char *crossed_transfers(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles))
        return NULL;
    wait_ms(r, 50);
    one_group_freeze(r, roles.third);
    if (!transfer(r, roles.leader, roles.third))
        return NULL;
    if (!await(r, 400, may_transfer_again, roles.leader, roles.second))
        return NULL;
    one_group_step(r, sim_random(r->sim, 300) * 1000);
    one_group_heal(r);
    wait_ms(r, 100);
    return NULL;
}

/* Raises the term with several elections between the two followers. Each winner is killed before it
 * replicates an entry, and the last one stays down. Returns false if an election does not happen. */
static bool raise_terms(struct one_group *r, struct roles *roles)
{
    uint64_t term = roles->term;
    for (unsigned i = 0; i < 3; i++) {
        if (!await(r, 3000, other_leads_after, roles->leader, term))
            return false;
        if (leads_after(r, roles->third, term)) {
            unsigned swapped = roles->third;
            roles->third = roles->second;
            roles->second = swapped;
        }
        one_group_cut_both_ways(r, roles->second, roles->third);
        reset_links(r, roles->second);
        term = group_on(r, roles->second)->term;
        one_group_bring_down(r, roles->second, false, i < 2 ? 0 : UINT64_MAX);
        sim_link_heal(r->hosts[roles->second], r->hosts[roles->third]);
        sim_link_heal(r->hosts[roles->third], r->hosts[roles->second]);
    }
    return true;
}

static const char *old_term(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles))
        return NULL;
    for (unsigned i = 0; i < r->cluster.n; i++)
        sim_host_isolate(r->hosts[i]);
    one_group_propose_to(r, roles.leader, 50);
    if (!await(r, 100, is_stored, roles.leader, last_index(r, roles.leader)))
        return NULL;
    reset_links(r, roles.leader);
    one_group_bring_down(r, roles.leader, false, UINT64_MAX);
    sim_heal_all(r->sim);
    if (!raise_terms(r, &roles))
        return NULL;
    sim_heal_all(r->sim);
    one_group_start(r, roles.leader);
    return await(r, 3000, other_leads_after, roles.second, roles.term) || r->cluster.violation[0]
               ? NULL
               : "two of three replicas did not elect the one with the longest log";
}

static const char *lone_candidate(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles) || !transfer(r, roles.leader, roles.second) ||
        !await(r, 1000, is_candidate, roles.second, roles.term))
        return NULL;
    sim_host_isolate(r->hosts[roles.second]);
    wait_ms(r, 2000);
    bool has_risen = group_on(r, roles.second)->term > roles.term + 1;
    sim_heal_all(r->sim);
    wait_ms(r, 1000); /* The candidate's delayed requests depose the leader. */
    return has_risen ? "a candidate started a new term without a majority" : NULL;
}

static const char *one_replica(struct one_group *r)
{
    slow_disk(r, 0, 30);
    if (!await(r, SETTLE_MS, is_ready, 0, 0))
        return NULL;
    for (unsigned i = 0; i < 20; i++) {
        one_group_propose(r);
        one_group_step(r, sim_random(r->sim, 10) * MS);
    }
    one_group_bring_down(r, 0, true, 10);
    wait_ms(r, 30);
    return NULL;
}

static bool has_term_without_vote(struct one_group *r, unsigned node, uint64_t after_term)
{
    struct probed_libraft core;
    const struct test_group *t = group_on(r, node);
    return t && probe_libraft(t->group, &core) && core.term > after_term && core.vote == 0;
}

/* Makes the third node a candidate, and cuts it off from the old leader. Returns false if that fails. */
static bool make_candidate(struct one_group *r, const struct roles *roles)
{
    one_group_freeze(r, roles->second);
    one_group_bring_down(r, roles->leader, false, UINT64_MAX);
    if (!await(r, 3000, is_candidate, roles->third, roles->term))
        return false;
    reset_links(r, roles->third);
    one_group_cut_both_ways(r, roles->leader, roles->third);
    wait_ms(r, 15);
    one_group_start(r, roles->leader);
    wait_ms(r, 15);
    sim_host_thaw(r->hosts[roles->second]);
    r->frozen[roles->second] = false;
    wait_ms(r, 10);
    return true;
}

/* Tests a vote that is written to the journal without a term change. The second node learns a new term from
 * the third node, but does not vote in it. The old leader then requests its vote in the same term. The second
 * node grants the vote and loses power. */
static const char *late_vote(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles) || !make_candidate(r, &roles))
        return NULL;
    one_group_cut_both_ways(r, roles.leader, roles.second);
    if (!await(r, 600, has_term_without_vote, roles.second, roles.term))
        return NULL;
    slow_disk(r, roles.second, 100);
    sim_heal_all(r->sim);
    sim_host_isolate(r->hosts[roles.third]);
    if (await(r, 600, leads_after, roles.leader, roles.term))
        one_group_bring_down(r, roles.second, true, 5);
    wait_ms(r, 100);
    return NULL;
}

/* Commits entries that the third node does not receive, and transfers leadership to the second node. Returns
 * false if that fails. */
static bool leave_far_behind(struct one_group *r, const struct roles *roles)
{
    enum { ENTRIES = 40 };
    one_group_cut_both_ways(r, roles->third, roles->leader);
    one_group_cut_both_ways(r, roles->third, roles->second);
    for (unsigned i = 0; i < ENTRIES; i++) {
        one_group_propose_to(r, roles->leader, 1000);
        one_group_step(r, 100000);
    }
    return await(r, 1000, is_stored, roles->second, last_index(r, roles->leader)) &&
           transfer(r, roles->leader, roles->second) &&
           await(r, 1000, leads_after, roles->second, roles->term) &&
           await(r, 1000, is_ready, roles->second, 0);
}

static bool has_received(struct one_group *r, unsigned node, uint64_t after)
{
    return last_index(r, node) > after;
}

/* A new leader has no match index for the follower. Its first entries arrive, but the response is lost. By
 * the time the leader resends them, the follower has compacted them into a snapshot. */
static const char *lost_response(struct one_group *r)
{
    struct roles roles;
    if (!assign_roles(r, &roles))
        return NULL;
    r->cluster.low_memory_node_id = roles.third + 1;
    one_group_bring_down(r, roles.third, false, 0);
    wait_ms(r, 50);
    uint64_t index = last_index(r, roles.third);
    if (!await(r, SETTLE_MS, is_settled, 0, 0) || !leave_far_behind(r, &roles))
        return NULL;
    slow_disk(r, roles.third, 10);
    sim_heal_all(r->sim);
    if (!await(r, 1000, has_received, roles.third, index))
        return NULL;
    sim_link_cut(r->hosts[roles.third], r->hosts[roles.second]);
    sim_link_reset(r->hosts[roles.third], r->hosts[roles.second]);
    await(r, 200, has_snapshot, roles.third, index);
    sim_heal_all(r->sim);
    wait_ms(r, 500);
    return NULL;
}

/* ---- the table of scenarios ---- */

static const struct {
    unsigned nodes;
    unsigned rounds;
    const char *(*run)(struct one_group *r);
    unsigned founders;
} table[RAFT_SCENARIOS] = {
    [RAFT_SCENARIO_STEADY_LOAD] = {.nodes = 3, .rounds = 2, .run = steady_load},
    [RAFT_SCENARIO_FIRST_COMMIT] = {.nodes = 3, .rounds = 1, .run = first_commit},
    [RAFT_SCENARIO_LONG_SUFFIX] = {.nodes = 3, .rounds = 2, .run = long_suffix},
    [RAFT_SCENARIO_CROSSED_TRANSFERS] = {.nodes = 3, .rounds = 8, .run = crossed_transfers},
    [RAFT_SCENARIO_OLD_TERM] = {.nodes = 3, .rounds = 3, .run = old_term},
    [RAFT_SCENARIO_ONE_REPLICA] = {.nodes = 1, .rounds = 10, .run = one_replica},
    [RAFT_SCENARIO_ROLLED_BACK] = {.nodes = 3, .rounds = 2, .run = scenario_rolled_back},
    [RAFT_SCENARIO_LATE_VOTE] = {.nodes = 3, .rounds = 24, .run = late_vote},
    [RAFT_SCENARIO_LOST_RESPONSE] = {.nodes = 3, .rounds = 1, .run = lost_response},
    [RAFT_SCENARIO_DEPOSED] = {.nodes = 3, .rounds = 2, .run = scenario_deposed},
    [RAFT_SCENARIO_DEAD_VOTER] = {.nodes = 4, .rounds = 1, .run = scenario_dead_voter, .founders = 3},
    [RAFT_SCENARIO_LEARNER_READ] = {.nodes = 4, .rounds = 3, .run = scenario_learner_read, .founders = 3},
    [RAFT_SCENARIO_REMOVED_VOTER] = {.nodes = 5, .rounds = 1, .run = scenario_removed_voter},
    [RAFT_SCENARIO_MISSED_PROMOTION] = {.nodes = 2,
                                        .rounds = 1,
                                        .run = scenario_missed_promotion,
                                        .founders = 1},
    [RAFT_SCENARIO_LONE_CANDIDATE] = {.nodes = 3, .rounds = 4, .run = lone_candidate},
};

unsigned raft_scenario_nodes(enum raft_scenario scenario)
{
    return table[scenario].nodes;
}

unsigned raft_scenario_founders(enum raft_scenario scenario)
{
    return table[scenario].founders;
}

const char *raft_scenario_run(struct one_group *r, enum raft_scenario scenario)
{
    const char *problem = NULL;
    for (unsigned i = 0; i < table[scenario].rounds && problem == NULL && r->cluster.violation[0] == '\0';
         i++)
        problem = table[scenario].run(r);
    return r->cluster.violation[0] ? r->cluster.violation : problem;
}
