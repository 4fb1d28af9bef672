/* A large snapshot must reach a lagging replica without disturbing the other Raft groups on the link. These
 * tests use simulated disks. */
#include "node/consensus/libraft_instance.h"
#include "tests/unit/consensus/helper_simulated.h"
#include <stdint.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, LARGE_BYTES = 12 << 20 };

static struct simulated simulated;
static struct test_cluster *const cluster = &simulated.cluster;

static int set_up(void **state)
{
    *state = &simulated;
    simulated_init(&simulated, NODES, 1);
    cluster->entry_memory_bytes = 64 * 1024;
    simulated_bring_up(&simulated);
    return 0;
}

TEST_FIXTURE(set_up, simulated_tear_down);

static unsigned leave_one_behind(void)
{
    unsigned behind = cluster_leader(cluster, 0)->id % NODES;
    simulated_kill(&simulated, behind);
    simulated_propose(&simulated, 100, 1000);
    return behind;
}

TEST(test_large_snapshot_is_installed)
{
    unsigned behind = leave_one_behind();
    cluster->state_bytes = LARGE_BYTES;
    simulated_propose(&simulated, 40, 1000);
    simulated_start(&simulated, behind);
    assert_true(simulated_run_until(&simulated, 20000, simulated_is_settled, &simulated));
    assert_true(cluster->nodes[behind].consensus->counts.catchups_done > 0);
}

static void on_snapshot(struct raft_io_snapshot_get *req, struct raft_snapshot *snapshot, int status)
{
    assert_null(snapshot);
    *(int *)req->data = status;
}

/* libraft requests the snapshot for a lagging follower with each append, even if that follower is down. */
TEST(test_snapshot_is_not_read_for_dead_replica)
{
    (void)leave_one_behind();
    struct raft_group *g = cluster_leader(cluster, 0)->groups[0].group;
    int status = 0;
    struct raft_io_snapshot_get req = {.data = &status};
    g->libraft->io.snapshot_get(&g->libraft->io, &req, on_snapshot);
    raft_group_advance(g);
    assert_int_equal(status, RAFT_NOCONNECTION);
}

static bool is_fetching(void *node)
{
    return ((struct test_node *)node)->consensus->counts.catchup_bytes > 0;
}

TEST(test_snapshot_above_frame_limit_is_fetched_once)
{
    unsigned behind = leave_one_behind();
    cluster->state_bytes = 65 << 20;
    simulated_propose(&simulated, 40, 1000);
    simulated_start(&simulated, behind);
    assert_true(simulated_run_until(&simulated, 20000, simulated_is_settled, &simulated));
    assert_in_range(cluster->nodes[behind].consensus->counts.catchup_bytes, 65 << 20, 66 << 20);
}

TEST(test_snapshot_fetch_from_killed_leader_restarts_with_the_next)
{
    unsigned behind = leave_one_behind();
    struct test_node *node = &cluster->nodes[behind];
    cluster->state_bytes = LARGE_BYTES;
    simulated_propose(&simulated, 40, 1000);
    simulated_start(&simulated, behind);
    assert_true(simulated_run_until(&simulated, 20000, is_fetching, node));
    assert_true(node->consensus->snapshot_fetch_bytes >= LARGE_BYTES);
    simulated_kill(&simulated, simulated_leader(&simulated));
    assert_true(simulated_run_until(&simulated, 20000, simulated_is_settled, &simulated));
    assert_int_equal(node->consensus->snapshot_fetch_bytes, 0);
}
