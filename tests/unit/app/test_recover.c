/* Tests the recovery from machines that are lost for good (decision 14). Nodes run on simulated hosts. */
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/nodes/leave.h"
#include "node/cluster/recovery/recovery.h"
#include "node/partition/partition.h"
#include "node/partition/skips.h"
#include "node/transaction/runtime.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { RECORDS = 20, MS = 1000000, TIMEOUT_MS = 20000, TRANSACTION_MS = 5000 };

static struct local_nodes nodes, *const cluster = &nodes;
static uint8_t topic_id[16];
static struct cluster_op op;
static struct recovery_report report;
static bool is_done;

static void adjust(struct node_config *config)
{
    config->log_level = getenv("LOCAL_NODES_LOG") != NULL ? LOG_INFO : LOG_ERROR + 1;
    config->transaction_max_timeout_ms = TRANSACTION_MS;
    config->retention_check_ms = 1000;
}

static void run_for(uint64_t ms)
{
    sim_run_for(nodes.sim, ms * MS);
}

/* ---- nodes, which these functions name by their ids ---- */

static struct cluster *node(uint32_t id)
{
    return nodes.nodes[id - 1]->cluster;
}

static void kill_node(uint32_t id)
{
    local_nodes_kill_node(cluster, id - 1);
}

static void start_node(uint32_t id)
{
    sim_host_restart(nodes.hosts[id - 1]);
    local_nodes_start_node(cluster, id - 1);
}

static void crash_and_restart(uint32_t id)
{
    sim_host_crash(nodes.hosts[id - 1]);
    start_node(id);
}

static bool all_are_ready(void)
{
    char reason[256];
    for (uint32_t id = 1; id <= nodes.count; id++)
        if (nodes.nodes[id - 1] != NULL && !cluster_ready(node(id), reason, sizeof reason))
            return false;
    return true;
}

/* ---- partitions ---- */

static const struct partition_meta *partition_on(uint32_t id, uint32_t index)
{
    return &metadata_topic(cluster_metadata(node(id)), "t")->partitions[index];
}

/* Returns the index of a partition whose replicas among the nodes 1 and 2 are exactly the given ones. */
static uint32_t find_partition(bool on_1, bool on_2)
{
    for (uint32_t i = 0; i < metadata_topic(cluster_metadata(node(1)), "t")->partition_count; i++)
        if (partition_has_replica(partition_on(1, i), 1) == on_1 &&
            partition_has_replica(partition_on(1, i), 2) == on_2)
            return i;
    fail_msg("no partition has these replicas");
    return 0;
}

static int64_t write_records(uint32_t index, const char *prefix)
{
    struct client c;
    int64_t offset;
    local_nodes_connect(cluster, await_partition_leader(cluster, "t", index), &c);
    assert_int_equal(produce(&c, topic_id, index, prefix, RECORDS, -1, &offset), 0);
    client_close(&c);
    run_for(100);
    return offset;
}

/* Returns the offset at which the partition continues, having skipped from `end_offset` on. */
static int64_t skip_end(uint32_t index, int64_t end_offset)
{
    unsigned leader = await_partition_leader(cluster, "t", index);
    const struct partition *p =
        broker_partition(nodes.nodes[leader]->broker, partition_on(leader + 1, index)->raft_group_id);
    struct offset_run skip = offset_set_from(partition_skips(p), 0);
    assert_int_equal(skip.first, end_offset);
    return skip.end;
}

static unsigned count_records(uint32_t index, int64_t offset, const char *prefix)
{
    struct client c;
    local_nodes_connect(cluster, await_partition_leader(cluster, "t", index), &c);
    unsigned count = read_back(&c, topic_id, index, offset, prefix);
    client_close(&c);
    return count;
}

static void open_cluster(uint64_t seed, unsigned count, uint32_t partitions, uint32_t replicas)
{
    struct client c;
    local_nodes_open_simulated(cluster, seed, count, adjust);
    for (unsigned i = 0; i < count; i++) /* The parent of the data directory must survive a crash. */
        assert_int_equal(env_dir_sync(local_nodes_env(cluster, i), "/"), 0);
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", partitions, replicas, topic_id);
    client_close(&c);
    AWAIT(all_are_ready());
    run_for(3000);
}

static int tear_down(void **)
{
    recovery_report_clear(&report);
    local_nodes_close(cluster);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

/* ---- recovering ---- */

static struct error op_error;

static void on_done(struct cluster_op *done)
{
    error_copy(&op_error, done->error);
    is_done = true;
}

/* `lost` has one digit per node. */
static void begin_recovery(uint32_t id, const char *lost, bool accepts_loss)
{
    uint32_t ids[LOCAL_NODES_CAPACITY];
    for (size_t i = 0; i < strlen(lost); i++)
        ids[i] = (uint32_t)(lost[i] - '0');
    recovery_report_clear(&report);
    op = (struct cluster_op){.only_check = !accepts_loss};
    is_done = false;
    op.timeout_ms = TIMEOUT_MS;
    cluster_recover(node(id), &op, ids, strlen(lost), &report, on_done);
}

static void expect(uint32_t id, const char *lost, bool accepts_loss, int status, const char *text)
{
    begin_recovery(id, lost, accepts_loss);
    AWAIT(is_done);
    if (op.status != status || strstr(op_error.message, text) == NULL)
        fail_msg("%s: %s", error_name(op.status), op_error.message);
}

static void check(uint32_t id, const char *lost)
{
    expect(id, lost, false, 0, "");
}

/* Also waits until the leaderships have settled. */
static void recover(uint32_t id, const char *lost)
{
    expect(id, lost, true, 0, "");
    AWAIT(all_are_ready());
    run_for(5000);
}

static const struct recovered_log *reported(const char *topic, uint32_t index)
{
    for (size_t i = 0; i < report.count; i++)
        if (strcmp(report.logs[i].topic, topic) == 0 && report.logs[i].queue[0] == '\0' &&
            report.logs[i].partition == index)
            return &report.logs[i];
    return NULL;
}

static void lose_2_and_3(void)
{
    kill_node(2);
    kill_node(3);
    run_for(1000);
}

static void lose_3_to_5(void)
{
    for (uint32_t id = 3; id <= 5; id++)
        kill_node(id);
    run_for(1000);
}

/* ---- tests ---- */

TEST(test_check_shows_survivors_and_changes_nothing)
{
    open_cluster(1, 3, 1, 3);
    write_records(0, "a");
    lose_2_and_3();
    uint64_t version = metadata_version(cluster_metadata(node(1)));
    check(1, "23");
    assert_int_equal(report.count, 4);
    assert_int_equal(reported("", 0)->chosen, 1);
    assert_non_null(reported(OFFSETS_TOPIC, 1));
    assert_int_equal(reported("t", 0)->survivor_count, 1);
    assert_int_equal(reported("t", 0)->survivors[0].end_offset, RECORDS);
    run_for(3000);
    assert_int_equal(cluster_controller(node(1)), 0);
    assert_int_equal(metadata_version(cluster_metadata(node(1))), version);
    start_node(2);
    AWAIT(all_are_ready());
}

TEST(test_recovery_with_wrong_nodes_is_rejected)
{
    open_cluster(2, 3, 1, 3);
    kill_node(3);
    expect(1, "23", true, ERR_UNSAFE, "node 2 is not lost: node 1 can reach it");
    expect(1, "13", true, ERR_UNSAFE, "node 1 is not lost");
    expect(1, "39", true, ERR_NOT_FOUND, "no node 9");
    expect(1, "", true, ERR_UNSAFE, "node 3 does not respond");
    kill_node(2);
    expect(1, "3", true, ERR_UNSAFE, "node 2 does not respond");
    assert_int_equal(metadata_node_count(cluster_metadata(node(1))), 3);
}

TEST(test_node_that_only_another_survivor_reaches_is_not_lost)
{
    open_cluster(3, 3, 1, 3);
    local_nodes_disable_relays(&nodes);
    sim_link_cut(nodes.hosts[0], nodes.hosts[2]);
    sim_link_cut(nodes.hosts[2], nodes.hosts[0]);
    run_for(6000);
    expect(1, "3", true, ERR_UNSAFE, "node 3 is not lost: node 2 can reach it");
}

TEST(test_recovery_of_one_node_of_three_keeps_records_and_skips_ids)
{
    open_cluster(4, 3, 1, 3);
    write_records(0, "a");
    lose_2_and_3();
    uint64_t next_group_id = metadata_next_group_id(cluster_metadata(node(1)));
    recover(1, "23");
    assert_int_equal(report.count, 4);
    assert_int_equal(count_records(0, 0, "a"), RECORDS);
    assert_int_equal(write_records(0, "b"), skip_end(0, RECORDS));
    assert_int_equal(partition_target(partition_on(1, 0)).count, 3);

    struct metadata *m = metadata_log_preview(&node(1)->metadata_log); /* It passes through a snapshot. */
    assert_true(metadata_node_is_retired(m, 2) && metadata_node_is_retired(m, 3));
    assert_true(metadata_group_was_skipped(m, next_group_id) &&
                !metadata_group_was_skipped(m, next_group_id - 1));
    assert_false(metadata_group_was_skipped(m, metadata_next_group_id(m)));
    assert_true(metadata_next_group_id(m) > UINT32_MAX && metadata_next_producer_id(m) > UINT32_MAX);
    assert_true(metadata_next_node_id(m) > 100);
    metadata_destroy(m);

    uint64_t version = metadata_version(cluster_metadata(node(1)));
    recover(1, "23");
    assert_int_equal(report.count, 0);
    assert_int_equal(metadata_version(cluster_metadata(node(1))), version);
    crash_and_restart(1);
    AWAIT(all_are_ready());
    assert_int_equal(count_records(0, RECORDS, "b"), RECORDS);
}

TEST(test_survivor_that_restarted_without_majority_recovers)
{
    open_cluster(5, 3, 1, 3);
    write_records(0, "a");
    lose_2_and_3();
    crash_and_restart(1);
    run_for(1000);
    check(1, "23");
    assert_int_equal(reported("t", 0)->chosen, 1);
    assert_int_equal(reported("t", 0)->survivors[0].end_offset, -1);
    recover(1, "23");
    assert_int_equal(reported("t", 0)->survivors[0].end_offset, RECORDS);
    assert_int_equal(count_records(0, 0, "a"), RECORDS);
}

static void on_fatal(void *data, int status, const char *message)
{
    (void)message;
    *(int *)data = status;
}

TEST(test_lost_nodes_that_return_are_turned_away)
{
    static int statuses[2];
    open_cluster(6, 3, 1, 3);
    lose_2_and_3();
    recover(1, "23");
    write_records(0, "a");
    for (uint32_t id = 2; id <= 3; id++) {
        start_node(id);
        node_on_fatal(nodes.nodes[id - 1], on_fatal, &statuses[id - 2]);
    }
    AWAIT(statuses[0] == ERR_NODE_RETIRED && statuses[1] == ERR_NODE_RETIRED);
    lose_2_and_3();
    assert_int_equal(count_records(0, 0, "a"), RECORDS);
}

/* Node 1 misses a topic and the records, and both survive on node 2. */
static void lose_three_of_five_while_node_1_lags(uint64_t seed)
{
    struct client c;
    uint8_t id[16];
    open_cluster(seed, 5, 1, 5);
    kill_node(1);
    run_for(3000);
    local_nodes_connect(cluster, 1, &c);
    create_topic(&c, "late", 1, 3, id);
    client_close(&c);
    write_records(0, "a");
    lose_3_to_5();
    start_node(1);
    run_for(1000);
}

static void assert_both_survivors_serve(void)
{
    assert_non_null(metadata_topic(cluster_metadata(node(1)), "late"));
    assert_int_equal(count_records(0, 0, "a"), RECORDS);
    AWAIT(partition_voters(partition_on(1, 0)).count == 2);
    assert_int_equal(write_records(0, "b"), skip_end(0, RECORDS));
    (void)await_partition_leader(cluster, "late", 0);
}

TEST(test_survivors_that_differ_continue_with_highest_log)
{
    lose_three_of_five_while_node_1_lags(7);
    check(1, "345");
    assert_non_null(reported("late", 0));
    recover(1, "345");
    assert_int_equal(reported("", 0)->chosen, 2);
    assert_int_equal(reported("t", 0)->chosen, 2);
    assert_int_equal(reported("t", 0)->survivor_count, 2);
    assert_both_survivors_serve();
}

TEST(test_recovery_interrupted_by_crash_can_be_repeated)
{
    for (uint64_t round = 0; round < 16; round++) {
        if (round > 0)
            tear_down(state);
        lose_three_of_five_while_node_1_lags(100 + round);
        begin_recovery(1, "345", true);
        run_for(40 + 28 * round);
        crash_and_restart(1 + round % 2);
        if (round % 2 == 1)
            AWAIT(is_done);
        recover(1, "345");
        assert_both_survivors_serve();
    }
}

TEST(test_partition_without_survivor_restarts_empty_despite_deleted_records)
{
    int32_t epoch_before, epoch;
    open_cluster(8, 5, 10, 2);
    uint32_t index = find_partition(false, false), unaffected = find_partition(true, true);
    write_records(index, "a");
    is_done = false;
    op = (struct cluster_op){0};
    cluster_delete_records(node(1), &op, topic_id, &(struct cluster_partition_start){index, RECORDS}, 1,
                           on_done);
    AWAIT(is_done);
    cluster_leader(node(1), partition_on(1, index)->raft_group_id, &epoch_before);
    lose_3_to_5();
    recover(2, "345");
    assert_int_equal(reported("t", index)->survivor_count, 0);
    assert_null(reported("t", unaffected));
    assert_int_equal(write_records(index, "b"), skip_end(index, 0));
    run_for(3000);
    assert_int_equal(count_records(index, 0, "b"), RECORDS);
    cluster_leader(node(1), partition_on(1, index)->raft_group_id, &epoch);
    assert_true(epoch > epoch_before);
}

TEST(test_partitions_recover_while_metadata_log_has_majority)
{
    open_cluster(9, 3, 3, 2);
    uint32_t index = find_partition(true, false);
    write_records(index, "a");
    kill_node(3);
    run_for(2000);
    recover(2, "3");
    assert_true(skip_end(index, RECORDS) > UINT32_MAX);
    assert_null(reported("", 0));
    assert_int_equal(reported("t", index)->chosen, 1);
    assert_true(metadata_node_is_retired(cluster_metadata(node(1)), 3));
    assert_true(metadata_next_group_id(cluster_metadata(node(1))) < UINT32_MAX);
    assert_int_equal(count_records(index, 0, "a"), RECORDS);
}

/* Writes to every partition of "t", and checks that exactly those in the report have jumped. Returns their
 * number. */
static unsigned count_announced_jumps(uint32_t partitions, const char *lost)
{
    bool is_listed[16];
    unsigned count = 0;
    check(1, lost);
    for (uint32_t i = 0; i < partitions; i++)
        is_listed[i] = reported("t", i) != NULL;

    recover(1, lost);
    for (uint32_t i = 0; i < partitions; i++) {
        assert_int_equal(reported("t", i) != NULL, is_listed[i]);
        assert_int_equal(write_records(i, "b") > RECORDS, is_listed[i]);
        count += is_listed[i];
    }
    return count;
}

TEST(test_only_replica_on_survivor_keeps_its_offsets)
{
    for (int restarts = 0; restarts < 2; restarts++) {
        if (restarts)
            tear_down(state);
        open_cluster(16, 3, 3, 1);
        write_records(find_partition(true, false), "a");
        lose_2_and_3();
        if (restarts)
            crash_and_restart(1);
        assert_int_equal(count_announced_jumps(3, "23"), 2);
    }

    /* The lost metadata may have added a partition. */
    struct client c;
    local_nodes_connect(cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "alterTopic", "{'topic': 't', 'partitions': 4}"), 0);
    client_close(&c);
    assert_true(write_records(3, "c") > UINT32_MAX);
}

TEST(test_log_with_surviving_majority_keeps_its_offsets)
{
    open_cluster(17, 5, 10, 3);
    const uint32_t intact = find_partition(true, true);
    write_records(intact, "a");
    lose_3_to_5();
    assert_in_range(count_announced_jumps(10, "345"), 1, 9);
    assert_null(reported("t", intact));
}

/* The missing end of its metadata may have moved the partition away. */
TEST(test_only_replica_jumps_if_survivor_has_corrupt_metadata)
{
    open_cluster(18, 3, 3, 1);
    lose_2_and_3();
    journal_put_corrupt(node(1)->options.journal, METADATA_GROUP_ID, true);
    run_for(1000);
    crash_and_restart(1);
    assert_int_equal(count_announced_jumps(3, "23"), 3);
}

TEST(test_partitions_of_removed_node_recover)
{
    open_cluster(14, 3, 3, 2);
    uint32_t index = find_partition(true, false);
    write_records(index, "a");
    kill_node(3);
    run_for(15000);
    is_done = false;
    op = (struct cluster_op){0};
    cluster_remove_dead_node(node(1), &op, 3, on_done);
    AWAIT(is_done);
    assert_int_equal(op.status, 0);
    run_for(3000);
    recover(2, "3");
    assert_int_equal(reported("t", index)->chosen, 1);
    assert_int_equal(count_records(index, 0, "a"), RECORDS);
    AWAIT(partition_on(1, index)->move == NULL && partition_has_replica(partition_on(1, index), 2));
}

TEST(test_corrupt_survivor_continues_with_its_remaining_records)
{
    open_cluster(15, 3, 1, 3);
    write_records(0, "a");
    lose_2_and_3();
    journal_put_corrupt(node(1)->options.journal, METADATA_GROUP_ID, true);
    journal_put_corrupt(node(1)->options.journal, partition_on(1, 0)->raft_group_id, true);
    run_for(1000);
    crash_and_restart(1);
    recover(1, "23");
    assert_false(reported("t", 0)->survivors[0].is_intact);
    assert_int_equal(count_records(0, 0, "a"), RECORDS);
    assert_int_equal(write_records(0, "b"), skip_end(0, RECORDS));
}

TEST(test_wiped_survivor_is_refilled_by_intact_one)
{
    open_cluster(10, 3, 1, 3);
    write_records(0, "a");
    kill_node(1);
    kill_node(3);
    sim_disk_wipe(nodes.hosts[0]);
    assert_int_equal(env_dir_create(sim_host_restart(nodes.hosts[0]), nodes.directory), 0);
    local_nodes_start_node(cluster, 0);
    run_for(1000);
    recover(2, "3");
    assert_int_equal(reported("t", 0)->chosen, 2);
    AWAIT(partition_voters(partition_on(2, 0)).count == 2);
    assert_int_equal(count_records(0, 0, "a"), RECORDS);
}

TEST(test_queue_keeps_its_messages)
{
    static struct test_publisher publisher;
    static struct test_receiver receiver;
    struct visitor visitor;
    open_cluster(11, 3, 1, 3);
    visitor_init(&visitor, cluster, 0, NULL);
    uint64_t queue_id = visitor_declare(&visitor, "jobs", "");
    test_publisher_open(&publisher, &visitor, (struct publisher_options){0});
    test_publish(&publisher, "jobs", 5);
    test_publisher_confirm(&publisher);
    run_for(100);
    lose_2_and_3();
    recover(1, "23");
    assert_string_equal(report.logs[report.count - 1].queue, "jobs");
    test_publish(&publisher, "jobs", 5);
    test_publisher_confirm(&publisher);
    test_consume(&receiver, &visitor, queue_id, 100);
    test_receiver_expect_in_order(&receiver, 10);
    kill_node(1);
}

/* Node 1 has the transaction's record, and its coordinator's state is lost. */
TEST(test_transaction_without_coordinator_is_aborted_and_producer_gets_new_id)
{
    static struct test_producer producer, idle;
    open_cluster(12, 3, 1, 3);
    test_producer_open(&producer, cluster, "open", TRANSACTION_V2);
    test_producer_open(&idle, cluster, "idle", TRANSACTION_V2);
    assert_int_equal(test_producer_init(&producer, TRANSACTION_MS), 0);
    assert_int_equal(test_producer_init(&idle, TRANSACTION_MS), 0);
    run_for(3000);
    const struct partition_meta *log =
        transaction_runtime_partition(nodes.nodes[0]->service.transaction_runtime, "open");
    raft_group_freeze(node(1)->options.replicas->group(node(1)->options.replicas_data, log->raft_group_id),
                      3500);
    run_for(2500);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    run_for(100);
    lose_2_and_3();
    recover(1, "23");
    run_for(4 * TRANSACTION_MS);
    assert_int_equal(partition_outcome(cluster, "t", 0).last_stable_offset, 0);
    run_for(60000);
    assert_int_equal(partition_outcome(cluster, "t", 0).last_stable_offset, skip_end(0, 1) + 1);
    assert_int_equal(partition_outcome(cluster, "t", 0).aborts, 1);

    assert_int_equal(test_producer_send(&idle, "t", 0), ERR_FENCED_PRODUCER);
    assert_int_equal(test_producer_init(&producer, TRANSACTION_MS), 0);
    assert_true(producer.req.producer_id > UINT32_MAX);
    assert_int_equal(test_producer_send(&producer, "t", 0), 0);
    assert_int_equal(test_producer_end(&producer, true), 0);
    AWAIT(partition_outcome(cluster, "t", 0).last_stable_offset == skip_end(0, 1) + 3);
}

static void ignore_name(void *data, const char *name)
{
    (void)data, (void)name;
}

TEST(test_directory_that_metadata_has_lost_is_kept)
{
    char path[256];
    open_cluster(13, 3, 1, 3);
    lose_2_and_3();
    uint64_t unknown = metadata_next_group_id(cluster_metadata(node(1)));
    data_dir_group_path(node(1)->options.data_dir, unknown, path, sizeof path);
    assert_int_equal(env_dir_create(local_nodes_env(cluster, 0), path), 0);
    recover(1, "23");
    kill_node(1);
    start_node(1);
    AWAIT(all_are_ready());
    run_for(3000);
    assert_int_equal(env_dir_list(local_nodes_env(cluster, 0), path, ignore_name, NULL), 0);
}
