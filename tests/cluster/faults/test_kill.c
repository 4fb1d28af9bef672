/* Kills nodes with SIGKILL in various patterns. Every acknowledged record must be read back exactly once and
 * in order. */
#include "tests/cluster/support/harness.h"

#include <signal.h>

#include "tests/runner/c_test.h"

static double metric_sum(struct scenario *s, unsigned a, unsigned b, const char *series)
{
    return scenario_metric(s, a, series) + scenario_metric(s, b, series);
}

TEST(test_leader_kill_loses_nothing)
{
    struct scenario *s = scenario_start("kill-leader", 3, 30000, 10000);
    scenario_wait_acknowledged(s, 10000);
    unsigned victim = scenario_leader(s, 0), left = victim % 3 + 1, other = left % 3 + 1;
    assert_true(scenario_metric(s, victim, "flotilla_produce_seconds_count{stage=\"replicate\"") > 0);
    double begun = metric_sum(s, left, other, "flotilla_raft_elections_total");
    double won = metric_sum(s, left, other, "flotilla_raft_elections_won_total");
    scenario_kill(s, victim);
    scenario_wait_acknowledged(s, 20000);
    /* The surviving nodes' metrics must show that they started and won at least one election. */
    assert_true(metric_sum(s, left, other, "flotilla_raft_elections_total") > begun);
    assert_true(metric_sum(s, left, other, "flotilla_raft_elections_won_total") > won);
    scenario_start_node(s, victim);
    scenario_end(s);
}

TEST(test_kill_of_all_nodes_loses_nothing)
{
    struct scenario *s = scenario_start("kill-all", 3, 30000, 10000);
    for (unsigned round = 0; round < 2; round++) {
        scenario_wait_acknowledged(s, 8000 + round * 10000);
        for (unsigned node = 1; node <= 3; node++) {
            assert_true(local_signal(&s->cluster, node, SIGKILL));
        }
        for (unsigned node = 1; node <= 3; node++) {
            assert_true(local_wait_down(&s->cluster, node, 10000));
            scenario_start_node(s, node);
        }
    }
    scenario_end(s);
}

TEST(test_kill_during_startup_loses_nothing)
{
    struct scenario *s = scenario_start("kill-starting", 3, SCENARIO_ENDLESS, 8000);
    unsigned victim = 2;
    scenario_wait_acknowledged(s, 4000);
    scenario_kill(s, victim);
    for (unsigned round = 0; round < 12; round++) {
        scenario_start_node(s, victim);
        cli_sleep_ms((int64_t)scenario_random(s, 120)); /* The sleep randomizes the moment of the kill. */
        scenario_kill(s, victim);
    }
    scenario_restart_node(s, victim);
    scenario_end_load(s);
    scenario_end(s);
}

/* Kills one node at a time under load, so a majority is always alive. */
TEST(test_repeated_single_kills_lose_nothing)
{
    struct scenario *s = scenario_start("kill-loop", 6, SCENARIO_ENDLESS, 6000);
    for (unsigned round = 1; round <= 8; round++) {
        scenario_wait_acknowledged(s, round * 4000);
        unsigned victim = scenario_random(s, 2) == 0 ? scenario_leader(s, 0) : scenario_random(s, 3) + 1;
        scenario_kill(s, victim);
        scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 1000);
        scenario_restart_node(s, victim);
    }
    scenario_end_load(s);
    scenario_end(s);
}

/* Kills one, two or all three nodes under load, without waiting for the replicas to catch up in between. */
TEST(test_kills_of_random_node_sets_lose_nothing)
{
    struct scenario *s = scenario_start("kill-sets", 3, SCENARIO_ENDLESS, 5000);
    for (unsigned round = 1; round <= 10; round++) {
        scenario_wait_acknowledged(s, s->workload.verifier.acknowledged + 1000);
        unsigned set = 1 + scenario_random(s, 7);
        print_message("round %u: nodes%s%s%s\n", round, set & 1 ? " 1" : "", set & 2 ? " 2" : "",
                      set & 4 ? " 3" : "");
        for (unsigned node = 1; node <= 3; node++) {
            if (set & 1u << (node - 1)) {
                assert_true(local_signal(&s->cluster, node, SIGKILL));
            }
        }
        /* The sleep randomizes how long the nodes stay down. */
        cli_sleep_ms((int64_t)scenario_random(s, 400));
        for (unsigned node = 1; node <= 3; node++) {
            if (set & 1u << (node - 1)) {
                assert_true(local_wait_down(&s->cluster, node, 10000));
                scenario_start_node(s, node);
            }
        }
    }
    scenario_wait_settled(s);
    scenario_end_load(s);
    scenario_verify(s);
    scenario_audit(s);
    scenario_end(s);
}
