/* Followers of a group that asks for it apply what is committed a moment after its leader, whenever its next
 * heartbeat would be. On simulated hosts. */
#include "node/consensus/consensus_internal.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { NODES = 3, ROUNDS = 20 };

static struct simulated simulated;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated.cluster.heartbeat_ms = 100;
    simulated.cluster.tells_commits = true;
    simulated_bring_up(&simulated);
    return 0;
}

static void test_followers_apply_at_once(void **state)
{
    (void)state;
    for (int i = 0; i < ROUNDS; i++) {
        sim_run_for(simulated.sim, 37ull * MS);
        simulated_propose(&simulated, 1, 100);
        sim_run_for(simulated.sim, 2ull * MS);
        assert_true(all_applied(&simulated.cluster, NULL));
    }
}

/* The entry, the commit, and what is due anyway. */
static void test_each_follower_is_told_once(void **state)
{
    (void)state;
    const uint64_t *sent = &cluster_leader(&simulated.cluster, 0)->consensus->counts.messages_sent;
    uint64_t before = *sent;
    for (int i = 0; i < ROUNDS; i++) {
        simulated_propose(&simulated, 1, 100);
        sim_run_for(simulated.sim, 10ull * MS);
    }
    assert_in_range(*sent - before, 2 * ROUNDS * (NODES - 1), 2 * (ROUNDS + 4) * (NODES - 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_followers_apply_at_once, set_up, simulated_tear_down),
        cmocka_unit_test_setup_teardown(test_each_follower_is_told_once, set_up, simulated_tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
