/* Tests the vote checker: it must detect the loss of a counted vote, and accept a vote that is kept. */
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/consensus/consensus.h"
#include "node/env/sabotage.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/sim/cluster_fixture.h"
#include <string.h>

#include "tests/runner/c_test.h"

enum { MS = FIXTURE_MS };

static struct cluster_fixture fixture;

static struct sim_node *deposed;

static bool is_replaced(struct cluster_fixture *g)
{
    for (unsigned i = 0; i < FIXTURE_NODES; i++) {
        const struct sim_node *n = &g->cluster.nodes[i];
        if (n != deposed && cluster_node_is_up(n) && n->node->cluster != NULL &&
            n->node->cluster->metadata_log.is_ready)
            return true;
    }
    return false;
}

/* Isolates the leader, so the two other nodes must both vote to elect a new one. Returns the one that becomes
 * the follower. */
static struct sim_node *elect_without_the_leader(struct cluster_fixture *g)
{
    deposed = fixture_controller(g);
    fixture_isolate_from_nodes(g, deposed);
    assert_true(fixture_run_until(g, 10000, is_replaced));
    assert_true(counters_get(&g->counters, "votes_counted") > 0);
    for (unsigned i = 0; i < FIXTURE_NODES; i++) {
        struct sim_node *n = &g->cluster.nodes[i];
        if (n != deposed && !n->node->cluster->metadata_log.is_ready)
            return n;
    }
    return NULL;
}

TEST(test_checker_accepts_vote_that_survives_crash)
{
    fixture_start(&fixture, 1, 0, 0);
    struct sim_node *voter = elect_without_the_leader(&fixture);
    assert_non_null(voter);
    cluster_crash(voter, 10 * MS);
    fixture_run(&fixture, 1000);
    assert_true(voter->incarnation > 1);
    assert_string_equal(fixture.history.violation, "");
}

TEST(test_checker_detects_vote_lost_in_crash)
{
    fixture_start(&fixture, 1, SABOTAGE_VOTE_FORGOTTEN, 0);
    struct sim_node *voter = elect_without_the_leader(&fixture);
    assert_non_null(voter);
    cluster_crash(voter, 10 * MS);
    fixture_run(&fixture, 1000);
    assert_non_null(strstr(fixture.history.violation, "has lost that vote"));
}

/* A forgotten vote is not a violation if the node's disk may have lost synced data. */
TEST(test_checker_accepts_lost_vote_if_disk_may_have_lost_data)
{
    fixture_start(&fixture, 1, SABOTAGE_VOTE_FORGOTTEN, 0);
    struct sim_node *voter = elect_without_the_leader(&fixture);
    assert_non_null(voter);
    cluster_crash(voter, 10 * MS);
    for (unsigned ms = 0; ms < 1000; ms++) {
        sim_run_for(fixture.sim, MS);
        cluster_step(&fixture.cluster);
        votes_step(&fixture.votes, voter);
    }
    assert_string_equal(fixture.history.violation, "");
}

static bool has_unsynced_voter(struct cluster_fixture *g)
{
    return g->votes.unsynced_voter != NULL;
}

static bool finds_unsynced_voter(unsigned guards_off)
{
    fixture_start(&fixture, 1, 0, guards_off);
    deposed = fixture_controller(&fixture);
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        sim_disk_latency(fixture.cluster.nodes[i].host, 50 * MS, 60 * MS);
    fixture_isolate_from_nodes(&fixture, deposed);
    return fixture_run_until(&fixture, 3000, has_unsynced_voter);
}

TEST(test_unsynced_vote_is_counted_only_if_durability_guard_is_disabled)
{
    assert_true(finds_unsynced_voter(GUARD_HOLD_UNTIL_DURABLE));
    assert_false(finds_unsynced_voter(0));
    assert_true(counters_get(&fixture.counters, "votes_counted") > 0);
}
