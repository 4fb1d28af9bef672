/* Tests that a replica stops at an entry or a snapshot of a later version, and keeps its log. Feature levels
 * normally keep such data away from it. */
#include "node/app/node_internal.h"
#include "node/consensus/libraft/heap.h"
#include "node/consensus/raft_group_internal.h"
#include "node/partition/partition.h"
#include "node/storage/journal/journal.h"
#include "proto/util/units.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"

#include "tests/runner/c_test.h"

#define BYTES(...)    (const unsigned char[]){__VA_ARGS__}, sizeof((unsigned char[]){__VA_ARGS__})
#define UNKNOWN_FIELD 0xf8, 0x7f, 1 /* The protobuf field 2047. */

enum { UNKNOWN = 0xff, RECORDS = 5, SETTLE_MS = 3000 };

struct later_data {
    const char *name;
    const unsigned char *bytes;
    size_t size;
};

/* The numbers in operations are zigzag varints. Where a case needs the queue 1, it creates it first. */
static const struct later_data entries[] = {
    {"a control type", NULL, 0},
    {"a kind of state entry", BYTES(UNKNOWN)},
    {"an operation", BYTES(BATCH_STATE_QUEUE, 0, 0, 0, 1, UNKNOWN)},
    {"a tied operation", BYTES(BATCH_STATE_TIED, 0, 0, 0, 1, UNKNOWN)},
    {"a flag", BYTES(BATCH_STATE_QUEUE, 0, 0, 0, 9, 1, 2, 2, 0, 3, 2, 0x80, 0x80, 0x40)},
    {"a total", BYTES(BATCH_STATE_QUEUE, 0, 0, 0, 9, 1, 2, 2, 0, 8, 2, 0, 2, 78)},
    {"a field of a range",
     BYTES(BATCH_STATE_QUEUE, 0, 0, 0, 10, 7, 2, 0, 2, 2, 0x80, 0x80, 0x80, 0x80, 0x40)},
    {"an operation of the mover", BYTES(BATCH_STATE_QUEUE, 0, 0, 0, 0, UNKNOWN)},
    {"a kind of ids", BYTES(BATCH_STATE_IDS, UNKNOWN)},
    {"a field of a remote change", BYTES(BATCH_STATE_REMOTE, UNKNOWN_FIELD)},
    {"a longer chain entry", BYTES(BATCH_STATE_CHAIN, [25] = 1)},
    {"a kind of user entry", BYTES(BATCH_STATE_USER, UNKNOWN, [10] = 'u', 0)},
};

/* These bytes are appended to a packed SnapshotRecord, where a second PartitionState replaces the first. */
#define STATE(...) BYTES(7 << 3 | 2, sizeof((unsigned char[]){__VA_ARGS__}), __VA_ARGS__)
static const struct later_data snapshots[] = {
    {"a field of the state", STATE(UNKNOWN_FIELD)},
    {"a field of a producer", STATE(1 << 3 | 2, 3, UNKNOWN_FIELD)},
    {"a format of the queues", STATE(5 << 3 | 2, 1, UNKNOWN)},
    {"a field of the remote log", STATE(8 << 3 | 2, 3, UNKNOWN_FIELD)},
    {"a field beside the state", BYTES(UNKNOWN_FIELD)},
};

static struct local_nodes cluster;
static uint64_t group_id;
static struct proposal proposals[2];

static struct raft_group *replica(unsigned node)
{
    return consensus_group(cluster.nodes[node]->consensus, group_id);
}

static void settle(void)
{
    sim_run_for(cluster.sim, SETTLE_MS * NS_PER_MS);
}

static void on_proposed(struct proposal *p, int status)
{
    (void)p;
    (void)status;
}

/* Creates a partition with some records, and returns its leader. */
static struct raft_group *open_partition(unsigned nodes)
{
    struct client client;
    uint8_t id[16];
    local_nodes_open_simulated(&cluster, unit_seed(), nodes, NULL);
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "t", 1, nodes, id);
    unsigned leader = find_leader(&client, "t", 0, 0) - 1;
    client_close(&client);
    local_nodes_connect(&cluster, leader, &client);
    assert_int_equal(produce(&client, id, 0, "r", RECORDS, -1, NULL), 0);
    client_close(&client);
    group_id =
        metadata_topic(cluster_metadata(cluster.nodes[leader]->cluster), "t")->partitions[0].raft_group_id;
    return replica(leader);
}

/* libraft's error paths do not free all of its memory, and these tests take them. */
static void close_cluster(void)
{
    local_nodes_close(&cluster);
    assert_int_equal(heap_live_blocks(), 0);
}

static void propose_before_batch(struct raft_group *g, const struct later_data *entry)
{
    struct batch_builder builder;
    struct bytes bytes = {0};
    int status =
        entry->bytes != NULL
            ? raft_group_propose_state(g, &proposals[0], entry->bytes, entry->size, on_proposed)
            : raft_group_propose_command(g, &proposals[0], (enum batch_control_type)UNKNOWN, 0, on_proposed);
    assert_int_equal(status, 0);
    batch_builder_init(&builder);
    batch_builder_add(&builder, 1, NULL, 0, "v", 1, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){.producer_id = -1}, &bytes), 0);
    struct slice batch = slice_copy(bytes.data, bytes.size);
    assert_int_equal(raft_group_propose(g, &proposals[1], &batch, on_proposed), 0);
    slice_unref(&batch);
    bytes_close(&bytes);
    batch_builder_close(&builder);
}

static void restart(void)
{
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_stop_node(&cluster, i, false);
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_start_node(&cluster, i);
    settle();
}

static bool has_stopped(unsigned node, const struct later_data *data)
{
    if (local_nodes_has_logged(&cluster, node, "corrupt"))
        fail_msg("node %u takes %s for corruption", node + 1, data->name);
    return local_nodes_has_logged(&cluster, node, "unsupported_version");
}

/* The last replica may never learn that the entry is committed. */
static void assert_majority_has_stopped(const struct later_data *data)
{
    unsigned stopped = 0;
    for (unsigned i = 0; i < cluster.count; i++) {
        stopped += has_stopped(i, data);
        assert_true(replica(i) == NULL || !raft_group_is_ready_leader(replica(i)));
    }
    if (stopped <= cluster.count / 2)
        fail_msg("only %u replicas have stopped at %s", stopped, data->name);
}

static void check_entry(const struct later_data *entry, unsigned nodes)
{
    propose_before_batch(open_partition(nodes), entry);
    settle();
    assert_majority_has_stopped(entry);
    if (batch_state_kind_of(entry->bytes, entry->size) != BATCH_STATE_TIED)
        assert_int_equal(partition_high_watermark(broker_partition(cluster.nodes[0]->broker, group_id)),
                         RECORDS);
    restart();
    assert_majority_has_stopped(entry); /* So recovery has kept the entry. */
    close_cluster();
}

TEST(test_later_entry_stops_the_replica_at_each_start)
{
    for (size_t i = 0; i < sizeof entries / sizeof *entries; i++)
        check_entry(&entries[i], 1);
}

TEST(test_later_command_is_replicated_and_stops_the_followers)
{
    check_entry(&entries[0], 3);
}

/* A command causes a snapshot. */
static void take_snapshot(struct raft_group *g)
{
    assert_int_equal(raft_group_propose_command(g, proposals, BATCH_CONTROL_START, 1, on_proposed), 0);
    settle();
}

static void extend_snapshot(struct raft_group *g, const struct later_data *data)
{
    struct journal *journal = g->consensus->options.journal;
    struct journal_group stored;
    struct bytes packed = {0};
    journal_get(journal, group_id, &stored);
    assert_true(stored.snapshot.size > 0);
    bytes_append(&packed, stored.snapshot.data, stored.snapshot.size);
    bytes_append(&packed, data->bytes, data->size);
    struct slice snapshot = slice_copy(packed.data, packed.size);
    journal_put_snapshot(journal, group_id, snapshot);
    slice_unref(&snapshot);
    bytes_close(&packed);
}

TEST(test_later_snapshot_is_not_loaded)
{
    for (size_t i = 0; i < sizeof snapshots / sizeof *snapshots; i++) {
        struct raft_group *g = open_partition(1);
        take_snapshot(g);
        extend_snapshot(g, &snapshots[i]);
        restart();
        assert_majority_has_stopped(&snapshots[i]);
        close_cluster();
    }
}

static void check_snapshot_from_leader(const struct later_data *data)
{
    struct raft_group *leader = open_partition(3);
    unsigned follower = leader == replica(2) ? 1 : 2;
    local_nodes_stop_node(&cluster, follower, false);
    settle();
    leader->entry_memory_bytes = 1; /* Each snapshot then drops the entries that the follower lacks. */
    for (unsigned i = 0; i < 3; i++)
        take_snapshot(leader);
    extend_snapshot(leader, data);
    for (unsigned start = 0; start < 2; start++) {
        local_nodes_start_node(&cluster, follower);
        settle();
        if (!has_stopped(follower, data))
            fail_msg("the follower has not stopped at %s", data->name);
        assert_true(raft_group_is_ready_leader(leader));
        local_nodes_stop_node(&cluster, follower, false);
    }
    close_cluster();
}

TEST(test_later_snapshot_from_the_leader_stops_only_the_follower)
{
    for (size_t i = 0; i < sizeof snapshots / sizeof *snapshots; i++)
        check_snapshot_from_leader(&snapshots[i]);
}
