/* Tests clusters that start from copies of disks, and the values that clients keep across a loss. */
#include "node/app/repair_command.h"
#include "node/archive/backup/backup.h"
#include "node/archive/backup/coordinator.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/cluster/metadata/recovery/loss.h"
#include "node/cluster/metadata/schemas/schema_tables.h"
#include "node/cluster/recovery/known_losses.h"
#include "node/cluster/recovery/recovery.h"
#include "node/cluster/role/role.h"
#include "node/consensus/image.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"
#include "proto/kafka/migration.h"
#include "tests/unit/archive/restore/fixture.h"

TEST_FIXTURE(set_up, tear_down);

TEST(test_standby_follows_copy_that_takes_over_and_supersedes_loser)
{
    open_cluster(&host, 1);
    succeed(&host, "startStandby", "{}");
    open_copy(&primary);
    archive_batch("original", RECORDS);
    run_ms(&host, SETTLE_MS);
    run_ms(&other, 3 * SETTLE_MS);
    accept_rollback(&other);
    assert_int_equal(append(&other, "copy", RECORDS), 0);
    succeed(&other, "takeOverBackup", "{}");
    run_ms(&other, SETTLE_MS);
    run_ms(&primary, SETTLE_MS);
    assert_true(backup_has_conflict(primary.nodes[0]->service.backup));
    succeed(&host, "promoteStandby", "{'ignore_claim': true}");
    await_switch(&host);
    struct client client;
    const struct offset_set *skips = connect_to_leader(&host, 0, &client);
    assert_int_equal(read_back(&client, topic_id, 0, skips_move(skips, 0, RECORDS), "copy"), RECORDS);
    client_close(&client);
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(append(&primary, "late", 0), ERR_NOT_PRIMARY);
}

TEST(test_copy_of_standby_does_not_repeat_its_promotion)
{
    open_cluster(&host, 1);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{}");
    assert_int_equal(status_of(&host).phase, RESTORE_CLAIMING);
    open_copy(&host);
    await_switch(&host);
    run_ms(&other, 3 * SETTLE_MS);
    assert_int_equal(status_of(&other).phase, RESTORE_FOLLOWING);
}

enum { COUNTERS = 11, LOST_VALUES = 100, BETWEEN_LOSSES_MS = 600000 };
struct counters {
    struct {
        const char *name;
        int64_t value;
    } of[COUNTERS];
};

static struct partition *leader_of(const struct local_nodes *c, const struct topic_meta *topic)
{
    for (unsigned i = 0; i < c->count; i++) {
        const uint64_t id = topic->partitions[0].raft_group_id;
        const struct node *n = c->nodes[i];
        const struct raft_group *g = n != NULL ? consensus_running_group(n->consensus, id) : NULL;
        if (g != NULL && raft_group_is_ready_leader(g))
            return broker_partition(n->broker, id);
    }
    fail_msg("%s has no leader", topic->name);
    return NULL;
}

static struct counters read_counters(struct local_nodes *c)
{
    (void)call(c, "createTopic", "{'name': 'new', 'partitions': 1}"); /* A standby may have received them. */
    (void)call(c, "putQueue", "{'queue': 'new'}");
    succeed(c, "alterTopic", "{'topic': 'migrated', 'settings': {'" MIGRATION_SETTING "': 'false'}}");
    run_ms(c, 2 * SETTLE_MS);
    const struct metadata *m = cluster_metadata(c->nodes[0]->cluster);
    const struct queue_meta *queue = metadata_queue(m, VHOST_DEFAULT, "new");
    const struct topic_meta *t = metadata_topic(m, "t");
    return (struct counters){{
        {"offset", partition_high_watermark(leader_of(c, t))},
        {"floor for an unflagged leader", loss_floor_of_log(t, &t->partitions[0]).offset},
        {"offset of a new topic", partition_high_watermark(leader_of(c, metadata_topic(m, "new")))},
        {"offset after a cutover", partition_high_watermark(leader_of(c, metadata_topic(m, "migrated")))},
        {"sequence number", partition_high_watermark(leader_of(c, metadata_topic_by_id(m, queue->topic_id)))},
        {"leader epoch", (int64_t)raft_group_term(consensus_running_group(c->nodes[0]->consensus,
                                                                          t->partitions[0].raft_group_id))},
        {"producer id", metadata_next_producer_id(m)},
        {"schema id", m->schemas->last_id},
        {"queue id", (int64_t)metadata_last_queue_id(m)},
        {"metadata version", (int64_t)metadata_version(m)},
        {"history of receipts and group members", metadata_restored_producer_id(m)},
    }};
}

/* Each event starts the stopped nodes of `host`, which then continue from the state of `primary`. */
static void start_host(void)
{
    for (unsigned i = 0; i < host.count; i++)
        start_again(&host, i);
}

static void copy_disks(unsigned count, bool has_archive, enum repair_command command)
{
    for (unsigned i = 0; i < host.count; i++) {
        const struct node_config own = host.configs[i];
        host.configs[i] = primary.configs[i];
        if (!has_archive)
            host.configs[i].archive = own.archive;
        sim_bucket_attach(store, host.hosts[i]);
        if (i < count)
            sim_disk_copy(host.hosts[i], primary.hosts[i]);
        else
            sim_disk_wipe(host.hosts[i]);
        struct env *env = sim_host_restart(host.hosts[i]);
        if (i >= count)
            assert_int_equal(env_dir_create(env, primary.directory), 0);
        else if (command != REPAIR_NONE)
            assert_int_equal(repair_command_run(env, &host.configs[i], command, NULL, &(struct error){0}), 0);
    }
}

static void lose_by_restore(void)
{
    start_host();
    attach(&host);
    assert_int_equal(restore_at(cluster_time_ms(primary.nodes[0]->cluster)), 0);
    await_switch(&host);
}

static void lose_by_promotion(void)
{
    start_host();
    attach(&host);
    succeed(&host, "startStandby", "{}");
    succeed(&host, "promoteStandby", "{'ignore_claim': true}"); /* The rollback has left one. */
    await_switch(&host);
}

static void lose_by_rollback(void)
{
    copy_disks(host.count, true, REPAIR_NONE);
    start_host();
    run_ms(&host, 5 * SETTLE_MS);
    accept_rollback(&host);
}

static void expect_accepted_loss(const char *event, enum loss_kind kind)
{
    size_t count;
    Flotilla__KnownLoss *const *losses = known_losses(cluster_metadata(host.nodes[0]->cluster), &count);
    while (count > 0 && (losses[count - 1]->kind != kind || losses[count - 1]->state != LOSS_DONE))
        count--;
    if (count == 0)
        fail_msg("the table of losses lacks the %s", event);
}

static bool accepts_writes(const struct cluster *c)
{
    return c != NULL && cluster_metadata_current(c) && cluster_is_active(c);
}

/* Only the flag in the journal outlasts a crash, so it must stay until the table has the loss. */
static void lose_by_accepted_copy(void)
{
    copy_disks(host.count, false, REPAIR_ACCEPT_COPY);
    start_host();
    for (unsigned waited_ms = 0; !accepts_writes(host.nodes[0]->cluster); waited_ms++) {
        assert_true(waited_ms < PATIENCE_MS);
        run_ms(&host, 1);
    }
    expect_accepted_loss("accepted copy of a node that serves", LOSS_RECOVERY);
}

static void lose_by_forced_recovery(void)
{
    copy_disks(1, false, REPAIR_FORCE_RECOVER);
    start_host();
}

static void on_recovered(struct cluster_op *op)
{
    assert_int_equal(op->status, 0);
}

static void lose_by_takeover(void)
{
    struct cluster_op op = {.timeout_ms = PATIENCE_MS / 4};
    struct recovery_report report = {0};
    copy_disks(1, false, REPAIR_NONE);
    start_again(&host, 0);
    run_ms(&host, 3 * SETTLE_MS);
    cluster_recover(host.nodes[0]->cluster, &op, (uint32_t[]){2, 3}, 2, &report, on_recovered);
    run_ms(&host, PATIENCE_MS / 3);
    recovery_report_clear(&report);
}

static const struct {
    const char *name;
    void (*lose)(void);
    enum loss_kind kind;
} events[] = {{"rollback", lose_by_rollback, LOSS_ROLLBACK},
              {"restore", lose_by_restore, LOSS_RESTORE},
              {"second restore", lose_by_restore, LOSS_RESTORE},
              {"accepted copy", lose_by_accepted_copy, LOSS_RECOVERY},
              {"forced recovery", lose_by_forced_recovery, LOSS_RECOVERY},
              {"takeover", lose_by_takeover, LOSS_RECOVERY},
              {"promotion", lose_by_promotion, LOSS_RESTORE}};

/* Each event loses what the one before it has issued, including the record of that loss. */
TEST(test_no_loss_repeats_a_value_that_clients_keep)
{
    unsigned repeated = 0;
    succeed(&primary, "createTopic",
            "{'name': 'migrated', 'partitions': 1, 'settings': {'" MIGRATION_SETTING "': 'true'}}");
    run_ms(&primary, SETTLE_MS);
    open_copy(&primary);
    run_ms(&other, 3 * SETTLE_MS);
    struct counters lost = read_counters(&other);
    for (size_t e = 0; e < sizeof events / sizeof *events; e++) {
        local_nodes_start_simulated(&host, ++seed, primary.count);
        for (unsigned i = 0; i < host.count; i++)
            local_nodes_kill_node(&host, i);
        run_ms(&host, (e + 1) * BETWEEN_LOSSES_MS);
        events[e].lose();
        run_ms(&host, 5 * SETTLE_MS);
        expect_accepted_loss(events[e].name, events[e].kind);
        const struct counters next = read_counters(&host);
        for (size_t i = 0; i < COUNTERS; i++)
            if (next.of[i].value < lost.of[i].value + LOST_VALUES) {
                print_error("%s: %s is %lld after %lld\n", events[e].name, next.of[i].name,
                            (long long)next.of[i].value, (long long)lost.of[i].value);
                repeated++;
            }
        lost = next;
        close_cluster(&host);
    }
    assert_int_equal(repeated, 0);
}

static void mark(struct local_nodes *c, unsigned node, enum repair_command command)
{
    struct error error;
    local_nodes_kill_node(c, node);
    run_ms(c, SETTLE_MS);
    struct env *env = sim_host_restart(c->hosts[node]);
    assert_int_equal(repair_command_run(env, &c->configs[node], command, NULL, &error), 0);
}

static void repair(struct local_nodes *c, unsigned node, enum repair_command command)
{
    mark(c, node, command);
    start_again(c, node);
    run_ms(c, 5 * SETTLE_MS);
    assert_false(cluster_is_checking_role(c->nodes[node]->cluster));
}

static uint64_t skipped(const struct local_nodes *c, const char *name, uint32_t index)
{
    const struct topic_meta *topic = metadata_topic(cluster_metadata(c->nodes[0]->cluster), name);
    return partition_skips(leader_of(c, &(struct topic_meta){.partitions = topic->partitions + index}))
        ->offsets;
}

TEST(test_repair_of_one_node_moves_only_the_logs_that_depend_on_it)
{
    static const enum repair_command commands[] = {REPAIR_ACCEPT_COPY, REPAIR_FORCE_RECOVER};
    for (unsigned i = 0; i < 2 * primary.count; i++)
        repair(&primary, i / 2, commands[i % 2]);
    succeed(&primary, "createTopic", "{'name': 'lone', 'partitions': 3, 'replicas': 1}");
    run_ms(&primary, SETTLE_MS);

    for (uint32_t i = 0; i < 2; i++) {
        const struct metadata *m = cluster_metadata(primary.nodes[0]->cluster);
        repair(&primary, metadata_topic(m, "lone")->partitions[i].replicas[0] - 1, commands[i]);
        for (uint32_t k = 0; k < 3; k++)
            assert_int_equal(skipped(&primary, "lone", k) > UINT32_MAX, k <= i);
    }
    succeed(&primary, "createTopic", "{'name': 'later', 'partitions': 1}");
    run_ms(&primary, SETTLE_MS);
    assert_int_equal(skipped(&primary, "t", 0) + skipped(&primary, "later", 0), 0);
    assert_int_equal(cluster_restored_producer_id(primary.nodes[0]->cluster), 0);

    /* The floor raises the leader epoch, which a restored copy has rolled back too. */
    const struct topic_meta *lone = metadata_topic(cluster_metadata(primary.nodes[0]->cluster), "lone");
    assert_true(lone->partitions[0].offset_floor > 0 && lone->partitions[2].offset_floor == 0);
}

/* Node 2 is down, so the logs that it shares with node 1 may have had records on only these two. */
TEST(test_repair_beside_a_missing_node_moves_only_the_logs_of_both)
{
    local_nodes_open_simulated(&host, ++seed, 5, NULL);
    run_ms(&host, 3 * SETTLE_MS);
    succeed(&host, "createTopic",
            "{'name': 't', 'assignment': [{'replicas': [1, 2, 3]}, {'replicas': [1, 3, 4]}, "
            "{'replicas': [1, 4, 5]}, {'replicas': [2, 3, 4]}]}");
    succeed(&host, "movePartition", "{'topic': '" OFFSETS_TOPIC "', 'partition': 1, 'replicas': [1, 2, 3]}");
    run_ms(&host, 10 * SETTLE_MS);
    local_nodes_kill_node(&host, 1);
    repair(&host, 0, REPAIR_ACCEPT_COPY);

    for (uint32_t i = 0; i < 4; i++)
        assert_int_equal(skipped(&host, "t", i) > 0, i == 0);
    assert_int_equal(cluster_metadata(host.nodes[0]->cluster)->recovery.offset_floor, 0);

    /* The two nodes also share the log of a coordinator. */
    assert_true(skipped(&host, OFFSETS_TOPIC, 0) > 0);
    assert_true(cluster_restored_producer_id(host.nodes[0]->cluster) > 0);
}

/* Three of five voters may have lost metadata, although the first log runs on the other two. */
TEST(test_repair_of_a_majority_moves_all_logs_despite_a_witness)
{
    local_nodes_open_simulated(&host, ++seed, 5, NULL);
    run_ms(&host, 3 * SETTLE_MS);
    succeed(&host, "createTopic",
            "{'name': 't', 'assignment': [{'replicas': [1, 4, 5]}, {'replicas': [2, 4, 5]}, "
            "{'replicas': [3, 4, 5]}, {'replicas': [1, 2, 3]}]}");
    run_ms(&host, 3 * SETTLE_MS);
    for (unsigned i = 0; i < 3; i++)
        mark(&host, i, REPAIR_ACCEPT_COPY);
    for (unsigned i = 0; i < 3; i++)
        start_again(&host, i);
    run_ms(&host, 5 * SETTLE_MS);

    for (uint32_t i = 0; i < 4; i++)
        assert_true(skipped(&host, "t", i) > 0);
}

TEST(test_takeover_after_a_rollback_jumps_only_if_the_other_cluster_has_continued)
{
    for (int continues = 0; continues < 2; continues++) {
        open_copy(&primary);
        archive_batch("original", RECORDS);
        run_ms(&other, 3 * SETTLE_MS);
        accept_rollback(&other);
        const uint64_t before = skipped(&other, "t", 0);
        if (continues) {
            run_ms(&primary, 5 * SETTLE_MS);
            archive_batch("later", 2 * RECORDS);
        }
        run_ms(&other, 5 * SETTLE_MS);

        succeed(&other, "takeOverBackup", "{}");
        run_ms(&other, 3 * SETTLE_MS);
        assert_true(before > 0 && backup_is_current(other.nodes[0]->service.backup));
        assert_int_equal(skipped(&other, "t", 0) > before, continues);
        (void)tear_down(state);
        (void)set_up(state);
    }
}

TEST(test_every_loss_makes_the_chosen_small_jump_once)
{
    enum { JUMP = 5000 };
    run_ms(&primary, SETTLE_MS);
    open_copy(&primary); /* It continues the archive, so that the rollback is noticed. */
    run_ms(&other, 3 * SETTLE_MS);
    for (size_t e = 0; e < sizeof events / sizeof *events; e++) {
        local_nodes_start_simulated(&host, ++seed, primary.count);
        for (unsigned i = 0; i < host.count; i++) {
            local_nodes_kill_node(&host, i);
            host.configs[i].unsafe_offset_jump = primary.configs[i].unsafe_offset_jump = JUMP;
        }
        run_ms(&host, (e + 1) * BETWEEN_LOSSES_MS);
        events[e].lose();
        run_ms(&host, 5 * SETTLE_MS);
        const uint64_t offsets = skipped(&host, "t", 0);
        /* Each repaired node records a loss of its own, and the log may have skipped by itself before. */
        if (offsets < JUMP || offsets > (host.count + 1) * JUMP)
            fail_msg("%s: %llu offsets are skipped", events[e].name, (unsigned long long)offsets);
        assert_true(skipped(&host, OFFSETS_TOPIC, 0) > UINT32_MAX);

        local_nodes_kill_node(&host, 0);
        host.configs[0].unsafe_offset_jump = 0;
        (void)sim_host_restart(host.hosts[0]);
        start_again(&host, 0);
        run_ms(&host, 5 * SETTLE_MS);
        assert_int_equal(skipped(&host, "t", 0), offsets);
        close_cluster(&host);
    }
}
