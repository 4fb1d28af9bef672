/* Tests a follower whose disk fills during an outage of the bucket. It cannot store the later entries, and
 * among them are those that let it evict. */
#include "tests/sim/env/env_sim.h"
#include "tests/unit/app/remote/fixture.h"
#include "tests/unit/seed.h"

static void check_follower_recovers(unsigned missed_batches)
{
    open_topic(unit_seed(), "'remote.storage.enable': 'true', 'local.retention.bytes': '262144'");
    write_batches(60);
    settle();
    set_bucket_down(true);
    write_batches(1500);
    run(3000);
    unsigned node = (leader() + 1) % NODES;
    struct env_disk_usage usage;
    assert_int_equal(env_disk_usage(replica(node)->broker->env, "/", &usage), 0);
    sim_disk_capacity(cluster.hosts[node], usage.size_bytes - usage.free_bytes);
    while (!raft_group_disk_is_full(replica(node)->group))
        write_batches(1);
    write_batches(missed_batches);
    set_bucket_down(false);
    WAIT_UNTIL(partition_upload_backlog_bytes(leading()) == 0);
    WAIT_UNTIL(replica(node) != NULL && replica(node)->high_watermark == leading()->high_watermark &&
               !raft_group_disk_is_full(replica(node)->group));
    settle();
    assert_history(0);
}

TEST_FIXTURE(NULL, close_cluster);

TEST(test_full_follower_behind_the_local_start_recovers)
{
    check_follower_recovers(900);
}

TEST(test_full_follower_within_local_retention_recovers)
{
    check_follower_recovers(300);
}
