/* Tests one node that starts from a snapshot of its disk, while the others keep theirs (decision 14). */
#include "node/app/repair_command.h"
#include "node/archive/backup/internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/peers/peers.h"
#include "node/cluster/recovery/known_losses.h"
#include "tests/unit/archive/restore/fixture.h"

enum { VICTIM = 2, GENERATION_MS = 10000, LOST_BATCHES = 5 };

static struct sim_host *snapshot;
static uint8_t lone_id[16];

static int set_up_lone_topic(void **state)
{
    struct client client;
    set_up(state);
    local_nodes_connect(&primary, 0, &client);
    create_topic(&client, "lone", primary.count, 1, lone_id);
    client_close(&client);
    snapshot = sim_host_create(primary.sim, "snapshot");
    sim_host_kill(snapshot);
    return 0;
}

TEST_FIXTURE(set_up_lone_topic, tear_down);

static const struct metadata *metadata(void)
{
    return cluster_metadata(primary.nodes[0]->cluster);
}

/* Returns the partition whose only replica is on the victim. */
static const struct partition_meta *lone_partition(void)
{
    const struct partition_meta *p = metadata_topic(metadata(), "lone")->partitions;
    while (p->replicas[0] != VICTIM + 1)
        assert_true((p++)->index + 1 < primary.count);
    return p;
}

/* Returns the offset of the last batch. */
static int64_t write_batches(unsigned count)
{
    struct client client;
    int64_t offset = -1;
    local_nodes_connect(&primary, VICTIM, &client);
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(produce(&client, lone_id, lone_partition()->index, "r", RECORDS, -1, &offset), 0);
    client_close(&client);
    return offset;
}

static void take_snapshot(void)
{
    write_batches(1);
    run_ms(&primary, SETTLE_MS);
    sim_disk_copy(snapshot, primary.hosts[VICTIM]);
}

static void repair_victim(void)
{
    struct env *env = sim_host_restart(primary.hosts[VICTIM]);
    assert_int_equal(
        repair_command_run(env, &primary.configs[VICTIM], REPAIR_ACCEPT_COPY, NULL, &(struct error){0}), 0);
}

/* ---- the peers ---- */

static void expect_rejection_after_restart(bool is_planned, uint64_t pause_ms)
{
    take_snapshot();
    const struct generation copied = peers_of(primary.nodes[VICTIM]->cluster)->generation;
    for (unsigned i = 0; !generation_precedes(copied, rpc_peer_generation(primary.nodes[0]->rpc, VICTIM + 1));
         i++) {
        assert_true(i < 2 * GENERATION_MS / INTERVAL_MS);
        write_batches(1);
        run_ms(&primary, INTERVAL_MS);
    }
    run_ms(&primary, pause_ms);

    for (unsigned i = 0; i < primary.count; i++)
        if (is_planned)
            local_nodes_stop_node(&primary, i, true);
        else
            local_nodes_kill_node(&primary, i);
    if (is_planned)
        sim_host_kill(primary.hosts[VICTIM]);
    sim_disk_copy(primary.hosts[VICTIM], snapshot);
    for (unsigned i = 0; i < primary.count; i++)
        start_again(&primary, i);
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(peers_of(primary.nodes[VICTIM]->cluster)->expulsion, ERR_NODE_MISMATCH);

    local_nodes_kill_node(&primary, VICTIM);
    repair_victim();
    start_again(&primary, VICTIM);
    run_ms(&primary, 5 * SETTLE_MS);
    assert_true(write_batches(1) > UINT32_MAX);
    assert_int_equal(known_losses_open(metadata(), NULL), 0);
}

TEST(test_peers_reject_outdated_copy_after_they_were_killed)
{
    expect_rejection_after_restart(false, GENERATION_MS + SETTLE_MS);
}

TEST(test_peers_reject_outdated_copy_after_they_were_stopped)
{
    expect_rejection_after_restart(true, 0);
}

/* ---- the backup ---- */

/* Gives the snapshot the current generation, like one that is too recent for the peers to notice. */
static void roll_back_unnoticed(void)
{
    struct address_book book;
    const char *directory = primary.configs[VICTIM].data_dir;
    local_nodes_kill_node(&primary, VICTIM);
    assert_int_equal(address_book_read(sim_host_restart(primary.hosts[VICTIM]), directory, &book), 0);
    sim_host_kill(primary.hosts[VICTIM]);
    sim_disk_copy(primary.hosts[VICTIM], snapshot);
    assert_int_equal(address_book_write(sim_host_restart(primary.hosts[VICTIM]), directory, &book), 0);
    address_book_close(&book);
    start_again(&primary, VICTIM);
}

static bool is_backup_current(void)
{
    return backup_status(primary.nodes[0]->service.backup)->confirmed_ms >
           cluster_time_ms(primary.nodes[0]->cluster) - SETTLE_MS;
}

/* The log gets `new_batches` before the backup's next cut. */
static void expect_loss_after_rollback(unsigned new_batches)
{
    const Flotilla__KnownLoss *loss;
    char arguments[64];
    take_snapshot();
    write_batches(LOST_BATCHES);
    run_ms(&primary, SETTLE_MS);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){.is_down = true, .reset_ns = ms});
    roll_back_unnoticed();
    run_ms(&primary, 5 * SETTLE_MS);
    write_batches(new_batches);
    sim_bucket_set_faults(store, (struct sim_bucket_faults){0});
    run_ms(&primary, 20 * SETTLE_MS);

    assert_int_equal(known_losses_open(metadata(), &loss), 1);
    assert_int_equal(loss->kind, LOSS_ROLLBACK);
    assert_int_equal(loss->raft_group_id, lone_partition()->raft_group_id);
    assert_int_equal(loss->end_offset, (1 + LOST_BATCHES) * RECORDS);
    assert_false(is_backup_current());

    /* The log skips once, and no other log does. */
    int64_t offset = write_batches(1);
    assert_true(offset > UINT32_MAX);
    archive_batch("second", RECORDS);
    assert_int_equal(metadata_topic(metadata(), "t")->offset_floor, 0);
    assert_int_equal(write_batches(1), offset + RECORDS);

    snprintf(arguments, sizeof arguments, "{'id': %u, 'revision': %u}", (unsigned)loss->id, loss->revision);
    succeed(&primary, "acceptLoss", arguments);
    run_ms(&primary, 2 * SETTLE_MS);
    assert_int_equal(known_losses_open(metadata(), NULL), 0);
    assert_true(is_backup_current());
    assert_int_equal(write_batches(1), offset + 2 * RECORDS);
}

TEST(test_log_that_ends_before_its_backup_is_a_known_loss)
{
    expect_loss_after_rollback(0);
}

TEST(test_log_that_has_outgrown_its_backup_with_other_records_is_a_known_loss)
{
    expect_loss_after_rollback(2 * LOST_BATCHES);
}

TEST(test_log_that_has_caught_up_with_other_records_is_a_known_loss)
{
    expect_loss_after_rollback(LOST_BATCHES);
}
