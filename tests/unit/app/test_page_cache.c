/* The page cache is for the replicas that are read (docs/decisions/0025). On simulated hosts. */
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { NODES = 3, MIB = 1 << 20, RECORDS = 5000, ACKS_ALL = -1 };

static struct fleet fleet;
static uint8_t topic_id[16];

static void produce_mib(uint32_t leader, size_t mib)
{
    static const char prefix[] = "a-value-that-is-long-enough-to-fill-a-log-soon";
    struct client c;
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, prefix, RECORDS, 0);
    fleet_connect(&fleet, leader - 1, &c);
    for (size_t size = 0; size < mib * MIB; size += batch.size)
        assert_int_equal(produce(&c, topic_id, 0, prefix, RECORDS, ACKS_ALL, NULL), 0);
    client_close(&c);
    bytes_close(&batch);
    sim_run_for(fleet.sim, UINT64_C(1000000000)); /* for the follower that was not waited for */
}

static void assert_followers_dropped(uint32_t leader, uint64_t mib)
{
    for (uint32_t node = 1; node <= NODES; node++)
        assert_int_equal(sim_disk_forgotten_bytes(fleet.hosts[node - 1]), node == leader ? 0 : mib * MIB);
}

static void a_leader_keeps_its_log_and_a_follower_the_end_of_it(void **state)
{
    (void)state;
    struct client c;
    fleet_open_simulated(&fleet, 1, NODES, NULL);
    fleet_connect(&fleet, 0, &c);
    create_topic(&c, "orders", 1, NODES, topic_id);
    uint32_t leader = find_leader(&c, "orders", 0, 0);
    client_close(&c);
    produce_mib(leader, 5);
    assert_followers_dropped(leader, 0);
    produce_mib(leader, 7);
    assert_followers_dropped(leader, 8);
    fleet_close(&fleet);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_keeps_its_log_and_a_follower_the_end_of_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
