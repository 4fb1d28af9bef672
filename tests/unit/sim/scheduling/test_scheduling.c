/* Runs the trials of the scheduler on three simulated nodes. With the arguments FIRST and LAST it runs those
 * seeds instead, and prints the events if they are equal. */
#include "tests/sim/scheduling/trial.h"
#include "tests/unit/sim/cluster_fixture.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

static struct cluster_fixture fixture;
static uint64_t first_seed = 1, last_seed = 4 * FOCUSES;

TEST(test_trials_follow_the_model)
{
    unsigned failed = 0;
    for (uint64_t seed = first_seed; seed <= last_seed; seed++) {
        fixture_start(&fixture, seed, SABOTAGE_NONE, 0);
        struct trial *t =
            trial_create(&fixture.cluster, &fixture.history, seed % FOCUSES, first_seed == last_seed);
        while (fixture.history.violation[0] == '\0' && trial_step(t))
            fixture_step(&fixture);
        if (counters_get(&fixture.counters, "trial_deliveries") == 0 ||
            fixture.history.violation[0] != '\0') {
            printf("seed %llu: %s\n", (unsigned long long)seed, fixture.history.violation);
            failed++;
        }
        cluster_unregister_loggers(&fixture.cluster);
        for (unsigned i = 0; i < FIXTURE_NODES; i++)
            sim_host_kill(fixture.cluster.nodes[i].host);
        sim_destroy(fixture.sim);
    }
    assert_int_equal(failed, 0);
}

int main(int argc, char **argv)
{
    if (argc == 3) {
        first_seed = strtoull(argv[1], NULL, 10);
        last_seed = strtoull(argv[2], NULL, 10);
        return test_main(1, argv);
    }
    return test_main(argc, argv);
}
