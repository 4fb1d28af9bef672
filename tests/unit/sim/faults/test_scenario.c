/* Tests that each fault scenario injects the faults described in scenario.h in order, and heals them
 * afterwards. */
#include "tests/sim/env/env_sim.h"
#include "tests/sim/env/env_sim_internal.h"
#include "tests/unit/sim/cluster_fixture.h"

#include "tests/runner/c_test.h"

#define F(name) FAULT_BIT(FAULT_##name)

static struct cluster_fixture fixture;

TEST(test_scenario_names_round_trip)
{
    unsigned kind = SCENARIOS;
    for (unsigned k = 0; k < SCENARIOS; k++) {
        assert_true(scenario_parse(scenario_name((enum scenario_kind)k), &kind));
        assert_int_equal(kind, k);
    }
    assert_false(scenario_parse("unknown", &kind));
}

TEST(test_scenario_with_disallowed_faults_is_not_chosen)
{
    unsigned drawn[SCENARIOS] = {0};
    struct sim *sim = sim_create(7);
    assert_int_equal(scenario_choose(sim, F(ISOLATE), SCENARIO_DEPOSED_LEADER), SCENARIO_DEPOSED_LEADER);
    assert_int_equal(scenario_choose(sim, F(ISOLATE), SCENARIO_LOST_ACKS), NO_SCENARIO);
    assert_int_equal(scenario_choose(sim, F(CUT), SCENARIO_LOST_ACKS), NO_SCENARIO);
    assert_int_equal(scenario_choose(sim, F(CUT) | F(KILL), SCENARIO_LOST_ACKS), SCENARIO_LOST_ACKS);
    assert_int_equal(scenario_choose(sim, FAULTS_ALL, NO_SCENARIO), NO_SCENARIO);
    for (unsigned i = 0; i < 200; i++) {
        drawn[scenario_choose(sim, FAULTS_ALL, SCENARIO_OF_SEED)]++;
        assert_int_equal(scenario_choose(sim, 0, SCENARIO_OF_SEED), NO_SCENARIO);
    }
    assert_int_equal(drawn[SCENARIO_OF_SEED], 0);
    for (unsigned k = NO_SCENARIO; k < SCENARIOS; k++)
        assert_int_equal(drawn[k] > 0, k != SCENARIO_UPGRADE); /* run_choose_upgrade draws that one. */
    sim_destroy(sim);
}

static bool is_in_progress(struct cluster_fixture *g)
{
    return g->nemesis.scenario.phase > 0;
}

static bool is_over(struct cluster_fixture *g)
{
    return g->nemesis.scenario.phase == 0;
}

static bool is_cut(const struct sim_host *a, const struct sim_host *b)
{
    return a->sim->cut[a->index][b->index] && b->sim->cut[b->index][a->index];
}

static void assert_healed(const struct cluster_fixture *g)
{
    for (unsigned i = 0; i < g->sim->host_count; i++) {
        assert_int_equal(g->sim->hosts[i]->drift_ppm, 0);
        for (unsigned k = 0; k < g->sim->host_count; k++)
            assert_false(g->sim->cut[i][k]);
    }
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        assert_false(g->cluster.nodes[i].frozen);
}

/* Starts the cluster, the workload and the scenario. Scenarios choose their targets among the workload's
 * partitions and producers. */
static void begin_seed(uint64_t seed, uint64_t faults, enum scenario_kind scenario)
{
    fixture_start(&fixture, seed, 0, 0);
    workload_start(&fixture.workload);
    fixture_run(&fixture, 500);
    fixture_start_scenario(&fixture, faults, scenario);
}

static void begin(uint64_t faults, enum scenario_kind scenario)
{
    begin_seed(3, faults, scenario);
}

TEST(test_deposed_leader_scenario_isolates_leader_and_heals)
{
    begin(F(ISOLATE), SCENARIO_DEPOSED_LEADER);
    assert_true(fixture_run_until(&fixture, 5000, is_in_progress));
    const struct sim_node *leader = fixture.nemesis.scenario.node;
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        if (&fixture.cluster.nodes[i] != leader)
            assert_true(is_cut(leader->host, fixture.cluster.nodes[i].host));
    assert_false(is_cut(leader->host, fixture.workload.admin_host));
    for (unsigned i = 0; i < WORKLOAD_MACHINES; i++) {
        bool is_stale = (fixture.nemesis.scenario.stale_clients >> i & 1) != 0;
        assert_int_equal(is_cut(leader->host, fixture.workload.machines[i].host), !is_stale);
    }
    assert_true(leader->host->drift_ppm < 0);
    assert_true(fixture_run_until(&fixture, 10000, is_over));
    assert_int_equal(counters_get(&fixture.counters, "scenario deposed-leader"), 1);
    assert_healed(&fixture);
}

static bool voter_was_crashed(struct cluster_fixture *g)
{
    return counters_get(&g->counters, "voters_crashed") > 0;
}

TEST(test_voter_crash_scenario_crashes_voter_after_election)
{
    begin(F(CRASH) | F(SPLIT), SCENARIO_VOTER_CRASH);
    assert_true(fixture_run_until(&fixture, 5000, is_in_progress));
    const struct sim_node *voter = fixture.nemesis.scenario.node;
    unsigned incarnation = voter->incarnation;
    for (unsigned i = 0; i < FIXTURE_NODES; i++) /* Only the voter's links are intact. */
        for (unsigned k = 0; k < FIXTURE_NODES; k++) {
            const struct sim_node *a = &fixture.cluster.nodes[i], *b = &fixture.cluster.nodes[k];
            assert_int_equal(is_cut(a->host, b->host), a != b && a != voter && b != voter);
        }
    assert_true(fixture_run_until(&fixture, 20000, voter_was_crashed));
    assert_true(voter->node == NULL ||
                voter->incarnation > incarnation); /* The voter may have restarted already. */
    assert_true(fixture_run_until(&fixture, 10000, is_over));
    assert_healed(&fixture);
}

static bool snapshots_were_taken(struct cluster_fixture *g)
{
    return counters_get(&g->counters, "scenario lost-acks complete") > 0;
}

TEST(test_lost_acks_scenario_drops_responses_and_restarts_nodes)
{
    unsigned incarnations[FIXTURE_NODES];
    /* The scenario needs an idempotent producer that shares its topic with another producer, so try seeds
     * until the workload has one. */
    uint64_t seed = 1;
    for (begin_seed(seed, F(CUT) | F(KILL), SCENARIO_LOST_ACKS);
         !fixture_run_until(&fixture, 1000, is_in_progress);) {
        assert_true(seed < 20);
        begin_seed(++seed, F(CUT) | F(KILL), SCENARIO_LOST_ACKS);
    }
    const struct sim_host *producer = fixture.workload.machines[fixture.nemesis.scenario.machine].host;
    for (unsigned i = 0; i < FIXTURE_NODES; i++) {
        const struct sim_host *node = fixture.cluster.nodes[i].host;
        assert_true(fixture.sim->cut[node->index][producer->index]);
        assert_false(fixture.sim->cut[producer->index][node->index]);
        incarnations[i] = fixture.cluster.nodes[i].incarnation;
    }
    assert_true(fixture_run_until(&fixture, 60000, snapshots_were_taken));
    assert_true(fixture_run_until(&fixture, 10000, is_over));
    for (unsigned i = 0; i < FIXTURE_NODES; i++)
        assert_true(fixture.cluster.nodes[i].incarnation > incarnations[i]);
    assert_healed(&fixture);
}
