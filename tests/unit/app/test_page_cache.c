/* Tests that followers drop written log data from the page cache, and that leaders keep it for their
 * consumers (decision 2). Nodes run on simulated hosts. */
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

enum { NODES = 3, MIB = 1 << 20, RECORDS = 5000, ACKS_ALL = -1 };

static struct local_nodes cluster;
static uint8_t topic_id[16];

static void produce_mib(uint32_t leader, size_t mib)
{
    static const char prefix[] = "a-value-that-is-long-enough-to-fill-a-log-soon";
    struct client c;
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, prefix, RECORDS, 0);
    local_nodes_connect(&cluster, leader - 1, &c);
    for (size_t size = 0; size < mib * MIB; size += batch.size)
        assert_int_equal(produce(&c, topic_id, 0, prefix, RECORDS, ACKS_ALL, NULL), 0);
    client_close(&c);
    bytes_close(&batch);
    /* Wait until the slower follower has caught up too. */
    sim_run_for(cluster.sim, UINT64_C(1000000000));
}

static void assert_followers_dropped(uint32_t leader, uint64_t mib)
{
    for (uint32_t node = 1; node <= NODES; node++)
        assert_int_equal(sim_disk_evicted_bytes(cluster.hosts[node - 1]), node == leader ? 0 : mib * MIB);
}

TEST(test_page_cache_keeps_leader_log_and_only_tail_of_follower_log)
{
    struct client c;
    local_nodes_open_simulated(&cluster, 1, NODES, NULL);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", 1, NODES, topic_id);
    uint32_t leader = find_leader(&c, "orders", 0, 0);
    client_close(&c);
    produce_mib(leader, 5);
    assert_followers_dropped(leader, 0);
    produce_mib(leader, 7);
    assert_followers_dropped(leader, 8);
    local_nodes_close(&cluster);
}
