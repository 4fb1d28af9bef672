/* A node may create a thousand replicas concurrently, so a new one must not sync the journal before its first
 * vote. These tests use simulated disks. */
#include "tests/unit/consensus/helper_simulated.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

enum { NODES = 3 };

static struct simulated simulated;
static struct test_node *const first = &simulated.cluster.nodes[0];

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    simulated_start(&simulated, 0);
    return 0;
}

static bool first_is_open(void *data)
{
    (void)data;
    return node_is_open(first);
}

static bool first_journal_is_durable(void *data)
{
    (void)data;
    return journal_durable(first->journal) > 0;
}

/* No vote is cast in the bootstrap term, so the journal stores that term lazily. */
static void test_new_replica_opens_without_journal_sync(void **state)
{
    (void)state;
    assert_true(simulated_run_until(&simulated, 500, first_is_open, NULL));
    assert_false(first_journal_is_durable(NULL));
    assert_true(simulated_run_until(&simulated, 2000, first_journal_is_durable, NULL));
}

/* If the power fails before the journal has stored the bootstrap term, the replica restarts without a term
 * and uses the bootstrap term again. */
static void test_new_replica_survives_power_loss_before_journal_sync(void **state)
{
    (void)state;
    assert_true(simulated_run_until(&simulated, 500, first_is_open, NULL));
    assert_false(first_journal_is_durable(NULL));
    simulated_crash(&simulated, 0);
    simulated_start_all(&simulated);
    simulated_settle(&simulated);
    simulated_propose(&simulated, 10, 100);
    assert_false(simulated_is_corrupt(&simulated, 0));
}

/* The third voter opens its replica only after the members have changed. It has lost nothing, so it may vote.
 */
static void test_late_initial_voter_helps_to_elect_a_leader(void **state)
{
    (void)state;
    simulated.cluster.late_node_id = 3;
    simulated_start(&simulated, 2);
    simulated_settle(&simulated);
    simulated_propose(&simulated, 10, 100);
    assert_false(simulated_is_corrupt(&simulated, 2));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_new_replica_opens_without_journal_sync, set_up,
                                        simulated_tear_down),
        cmocka_unit_test_setup_teardown(test_late_initial_voter_helps_to_elect_a_leader, set_up,
                                        simulated_tear_down),
        cmocka_unit_test_setup_teardown(test_new_replica_survives_power_loss_before_journal_sync, set_up,
                                        simulated_tear_down)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
