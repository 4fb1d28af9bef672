/* Tests the recent ids that have left the memory, on three simulated nodes whose chunks have four ids. */
#include "node/app/node_internal.h"
#include "node/consensus/consensus_internal.h"
#include "node/consensus/image.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/env/thresholds.h"
#include "node/partition/internal.h"
#include "node/queue/dedup/dedup.h"
#include "proto/queue/message.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, IDS = 160, BURST = 8, IDS_IN_MEMORY = 32, BODY_BYTES = 8192, PATH_SIZE = 512 };

static struct router_fixture fixture, *const f = &fixture;
static struct local_nodes *const cluster = &fixture.cluster;
static struct test_publisher *const publisher = &fixture.publishers[0];
static const char *topic; /* The target instead of the queue, or NULL. */

static void scale_down(unsigned node)
{
    local_nodes_env(cluster, node)->small_thresholds |= 1u << THRESHOLD_ID_CHUNK;
    limit_override(local_nodes_env(cluster, node), LIMIT_IDS_IN_MEMORY, IDS_IN_MEMORY);
}

static int set_up(void **state)
{
    topic = NULL;
    router_fixture_open(*state = f, unit_seed(), false);
    for (unsigned i = 0; i < NODES; i++)
        scale_down(i);
    router_fixture_declare(f, "dedup-window=5m dead-letter=drop");
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void note_target(void *found, struct partition *p)
{
    if ((topic != NULL ? strcmp(p->topic, topic) == 0 : p->is_private) && partition_is_running(p))
        *(struct partition **)found = p;
}

static struct partition *replica(unsigned node)
{
    struct partition *p = NULL;
    broker_each_partition(cluster->nodes[node]->broker, note_target, &p);
    return p;
}

static uint64_t log_bytes(unsigned node)
{
    return log_size_bytes(partition_storage(replica(node)));
}

static void on_transferred(void *data, int status)
{
    *(struct call_outcome *)data = (struct call_outcome){true, status};
}

static void elect(unsigned node)
{
    struct call_outcome outcome = {0};
    unsigned leader = visitor_find_leader(&f->at[f->follower], f->queue_id);
    if (leader == node)
        return;
    assert_int_equal(raft_group_transfer(replica(leader)->group, node + 1, on_transferred, &outcome), 0);
    assert_int_equal(await_call(cluster, &outcome), 0);
    AWAIT(partition_leader_term(replica(node)) != 0);
}

static void publish_id(unsigned number)
{
    char id[16], uuid[MESSAGE_ID_TEXT_SIZE];
    const struct record_header headers[] = {
        {HEADER_DEDUP_ID, strlen(HEADER_DEDUP_ID), (void *)id, (size_t)sprintf(id, "%u", number)},
        {HEADER_MESSAGE_ID, strlen(HEADER_MESSAGE_ID), (void *)uuid, sizeof uuid - 1}};
    const struct record record = {
        .key = (const void *)"k", .key_size = 1, .headers = headers, .header_count = 2};
    message_id_format(publisher->sent, message_dedup_hash(&record), uuid);
    test_publish_one(publisher,
                     (struct publication){.routing_key = "q", .topic.name = topic, .record = record});
}

/* Publishes all ids. The offset and the nonce of a duplicate must be its number. */
static void publish_all(bool are_duplicates)
{
    unsigned first = publisher->sent;
    for (unsigned i = 0; i < IDS; i++) {
        publish_id(i);
        if ((i + 1) % BURST == 0) {
            test_publisher_await(publisher);
            router_fixture_run(f, 30);
        }
    }
    for (unsigned i = 0; i < IDS; i++) {
        assert_int_equal(publisher->status[first + i], 0);
        assert_int_equal(publisher->is_duplicate[first + i], are_duplicates);
        assert_true(!are_duplicates || publisher->offset[first + i] == i);
        assert_int_equal(publisher->original_nonce[first + i], are_duplicates ? i : 0);
    }
}

static void store_and_consume(void)
{
    publisher->padding = BODY_BYTES;
    publish_all(false);
    publisher->padding = 0;
    f->receivers[0].acknowledges = true;
    test_consume(&f->receivers[0], &f->at[f->follower], f->queue_id, IDS);
    AWAIT(f->receivers[0].count == IDS);
    test_settle(&f->receivers[0], IDS - f->receivers[0].settled, OUTCOME_DONE);
    test_receiver_close(&f->receivers[0]);
}

struct listing {
    char directory[PATH_SIZE];
    struct sim_host *corrupted;
    unsigned runs;
};

static void on_file(void *data, const char *name)
{
    struct listing *l = data;
    char path[2 * PATH_SIZE];
    if (strstr(name, ".ids") == NULL)
        return;
    l->runs++;
    snprintf(path, sizeof path, "%s/%s", l->directory, name);
    for (uint64_t at = 0; l->corrupted != NULL && sim_disk_flip(l->corrupted, path, at) == 0;)
        at += 40;
}

static unsigned count_runs(unsigned node, bool corrupts)
{
    struct listing l = {.corrupted = corrupts ? cluster->hosts[node] : NULL};
    partition_directory(replica(node), l.directory, sizeof l.directory);
    assert_int_equal(env_dir_list(local_nodes_env(cluster, node), l.directory, on_file, &l), 0);
    return l.runs;
}

static void start_and_elect(unsigned node)
{
    local_nodes_start_node(cluster, node);
    router_fixture_run(f, 5000);
    elect(node);
}

TEST(test_ids_outlast_their_segments_and_reach_a_replica_by_snapshot)
{
    local_nodes_stop_node(cluster, f->other_follower, false);
    store_and_consume();
    AWAIT(log_bytes(f->leader) + log_bytes(f->follower) < IDS * BODY_BYTES / 16);
    AWAIT(raft_group_memory_start_offset(replica(f->leader)->group) > 0);
    start_and_elect(f->other_follower);
    assert_true(local_nodes_has_logged(cluster, f->other_follower, "catch-up done"));
    publish_all(true);
}

TEST(test_runs_are_merged_and_expire_on_every_replica)
{
    publish_all(false);
    for (unsigned i = 0; i < NODES; i++)
        AWAIT(count_runs(i, false) == 6); /* 39 chunks are 16 + 16 + 4 + 1 + 1 + 1. */
    router_fixture_run(f, 300000 + 2 * DEDUP_SWEEP_MS);
    for (unsigned i = 0; i < NODES; i++)
        assert_int_equal(count_runs(i, false), 0);
    publish_all(false);
}

TEST(test_corrupt_index_fails_only_messages_with_ids_until_it_is_rebuilt)
{
    publish_all(false);
    router_fixture_run(f, 1000);
    unsigned runs = count_runs(f->leader, true);
    for (unsigned i = 0; i < runs; i++) {
        publish_id(IDS);
        test_publish(publisher, "q", 1);
        assert_int_equal(test_publisher_await(publisher), 0);
        assert_int_equal(publisher->status[publisher->sent - 2], ERR_OVERLOADED);
        router_fixture_run(f, 1000);
    }
    publish_all(true);
}

TEST(test_replica_reports_that_it_is_loading_during_a_rebuild)
{
    const struct consensus *peer = partition_consensus(replica(f->follower));
    uint64_t id = partition_group_id(replica(f->leader));
    publish_all(false);
    router_fixture_run(f, 1000);
    count_runs(f->leader, true);
    sim_disk_latency(cluster->hosts[f->leader], 50000000, 50000000);
    publish_id(0);
    AWAIT(consensus_peer_is_loading(peer, f->leader + 1, id));
    AWAIT(!consensus_peer_is_loading(peer, f->leader + 1, id));
}

TEST(test_compaction_keeps_the_chunks)
{
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_configured_topic(
        &c, topic = "t", 1, NODES,
        "'cleanup.policy': 'compact', 'max.compaction.lag.ms': '1000', 'dedup.window.ms': '3600000'", id);
    unsigned leader = find_leader(&c, topic, 0, 0) - 1;
    client_close(&c);
    publisher->padding = BODY_BYTES;
    publish_all(false);
    AWAIT(log_bytes(leader) < IDS * BODY_BYTES / 16);
    for (unsigned runs = count_runs(leader, true); runs > 0; runs--) {
        publish_id(0);
        router_fixture_run(f, 1000);
    }
    publish_all(true);
}

static void fill_disk(unsigned node)
{
    uint64_t free_bytes;
    assert_int_equal(env_free_space(local_nodes_env(cluster, node), "/", &free_bytes), 0);
    sim_disk_capacity(cluster->hosts[node], (UINT64_C(1) << 40) - free_bytes);
}

TEST(test_full_disks_free_the_segments_behind_chunks)
{
    store_and_consume();
    for (unsigned i = 0; i < NODES; i++) {
        assert_true(log_bytes(i) > IDS * BODY_BYTES);
        fill_disk(i);
    }
    for (unsigned i = 0; i < NODES; i++)
        AWAIT(log_bytes(i) < IDS * BODY_BYTES / 16);
}

/* A replica with a full disk trims like this. */
static void delete_chunk_entries(unsigned node)
{
    struct log *log = partition_storage(replica(node));
    AWAIT(log_start_offset(log) == IDS);
    log_truncate_prefix(log, IDS, raft_group_durable_snapshot_index(replica(node)->group));
    assert_true(log_first_index(log) > retention_kept_index(replica(node)));
}

TEST(test_leader_restores_deleted_entries_from_its_index)
{
    local_nodes_stop_node(cluster, f->other_follower, false);
    store_and_consume();
    delete_chunk_entries(f->leader);
    AWAIT(raft_group_memory_start_offset(replica(f->leader)->group) > 0);
    start_and_elect(f->other_follower);
    publish_all(true);
}

static bool offers_image(struct partition *p)
{
    struct raft_group_image image = {0};
    partition_consensus(p)->hold_began_ms = env_now_ms(partition_env(p));
    bool is_taken = raft_group_take_image(p->group, &image);
    slice_unref(&image.snapshot);
    raft_group_unpin(p->group);
    return is_taken;
}

TEST(test_backup_waits_until_deleted_entries_are_restored)
{
    store_and_consume();
    delete_chunk_entries(f->leader);
    assert_false(offers_image(replica(f->leader)));
    AWAIT(offers_image(replica(f->leader)));
}

static void count_loading(unsigned node, int change)
{
    consensus_count_loading(partition_consensus(replica(node)), partition_group_id(replica(node)), change);
}

/* Leaves the leader like a replica that has copied a log without the chunks, and without a successor. */
static void lose_ids_on_leader(void)
{
    count_loading(f->follower, 1);
    count_loading(f->other_follower, 1);
    store_and_consume();
    delete_chunk_entries(f->leader);
    count_runs(f->leader, true);
    for (unsigned i = 0; i < BURST; i++) {
        router_fixture_run(f, 1000);
        publish_id(IDS / 2);
        assert_int_equal(test_publisher_await(publisher), ERR_OVERLOADED);
    }
    assert_true(local_nodes_has_logged(cluster, f->leader, "recent ids are missing"));
}

TEST(test_leader_without_ids_rejects_messages_with_ids_until_they_expire)
{
    lose_ids_on_leader();
    struct partition *p = replica(f->leader);
    test_publish(publisher, "q", 1);
    assert_int_equal(test_publisher_await(publisher), 0);
    assert_true(retention_kept_index(p) >= log_first_index(partition_storage(p)));
    assert_true(offers_image(p));
    router_fixture_run(f, 300000 + 2 * DEDUP_SWEEP_MS);
    publish_all(false);
}

TEST(test_leader_without_ids_yields_until_it_has_them_again)
{
    lose_ids_on_leader();
    count_loading(f->other_follower, -1);
    AWAIT(partition_leader_term(replica(f->other_follower)) != 0);
    publish_all(true);
    AWAIT(partition_leader_term(replica(f->leader)) != 0);
    publish_all(true);
}

TEST(test_full_replica_frees_its_segments_but_still_keeps_chunks_from_compaction)
{
    lose_ids_on_leader(); /* No copy arrives. */
    struct raft_group *g = replica(f->follower)->group;
    uint64_t kept_index = raft_group_kept_index(g);
    assert_true(log_bytes(f->follower) > IDS * BODY_BYTES);
    sim_disk_capacity(cluster->hosts[f->follower], 1);
    publisher->padding = BODY_BYTES;
    test_publish(publisher, "q", IDS);
    AWAIT(raft_group_disk_is_full(g));
    assert_int_equal(raft_group_kept_index(g), kept_index);
    broker_retain(cluster->nodes[f->follower]->broker);
    assert_true(log_first_index(raft_group_log(g)) > kept_index);
}

static void on_range(struct log_range_req *req, int status)
{
    on_transferred(req->data, status);
}

/* Also reads the segments below the log start offset. */
static bool log_has_text(unsigned node, const char *text)
{
    struct log *log = partition_storage(replica(node));
    bool is_found = false;
    for (uint64_t index = log_first_index(log); !is_found && index <= log_last_index(log);) {
        struct call_outcome outcome = {0};
        struct log_range_req req = {.data = &outcome};
        assert_int_equal(log_read_range(log, &req, index, log_last_index(log), 1 << 20, on_range), 0);
        assert_int_equal(await_call(cluster, &outcome), 0);
        is_found = memmem(req.bytes.data, req.bytes.size, text, strlen(text)) != NULL;
        index = req.last_index + 1;
        slice_unref(&req.bytes);
    }
    return is_found;
}

TEST(test_erasure_removes_deleted_record_that_a_chunk_holds_on_disk)
{
    static const char secret[] = HEADER_DEDUP_ID "\x02"
                                                 "0"; /* The header of the first record. */
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_configured_topic(&c, topic = "t", 1, NODES, "'segment.ms': '10000', 'dedup.window.ms': '3600000'",
                            id);
    unsigned leader = find_leader(&c, topic, 0, 0) - 1, late = (leader + 1) % NODES;
    struct partition *p = replica(leader);
    AWAIT(replica(late) != NULL);
    log_configure(partition_storage(replica(late)), p->config.segment_bytes, 0); /* It rolls elsewhere. */
    client_close(&c);
    for (unsigned i = 0; i < IDS; i++) { /* The first segment is too small to be worth carrying. */
        publish_id(i);
        assert_int_equal(test_publisher_await(publisher), 0);
        router_fixture_run(f, i + 1 == BURST ? 20000 : 1);
    }
    retention_propose_start(p, BURST);
    router_fixture_run(f, 70000);
    for (unsigned i = 0; i < NODES; i++) {
        assert_int_equal(log_start_offset(partition_storage(replica(i))), BURST);
        assert_int_equal(log_bytes_below(partition_storage(replica(i)), BURST, false) > 0, i != late);
        assert_true(log_has_text(i, secret));
    }
    assert_int_equal(partition_erase(p, 0, 1), 0);
    router_fixture_run(f, 70000);
    for (unsigned i = 0; i < NODES; i++)
        assert_false(log_has_text(i, secret));
    publish_all(true);
}

static void on_produced(struct produce_req *req, int status)
{
    on_transferred(req->data, status);
}

/* Sends two concurrent requests with the key, and returns their common offset. */
static int64_t produce_twice(unsigned node, int64_t key)
{
    struct call_outcome outcomes[2] = {0};
    struct produce_req reqs[2] = {{.data = &outcomes[0]}, {.data = &outcomes[1]}};
    struct batch_builder builder = {0};
    struct bytes bytes = {0};
    batch_builder_add(&builder, -1, NULL, 0, "0", 1, NULL, 0);
    batch_builder_finish_into(&builder, &(struct batch_options){.producer_id = PRODUCER_ID_FIRST_KEY + key},
                              &bytes);
    for (int i = 0; i < 2; i++) {
        struct slice batch = slice_copy(bytes.data, bytes.size);
        partition_produce(replica(node), &reqs[i], &batch, ACKS_ALL, on_produced);
        slice_unref(&batch);
    }
    batch_builder_close(&builder);
    bytes_close(&bytes);
    for (int i = 0; i < 2; i++)
        assert_int_equal(await_call(cluster, &outcomes[i]), 0);
    assert_true(reqs[1].duplicate && reqs[0].base_offset == reqs[1].base_offset);
    return reqs[0].base_offset;
}

TEST(test_idempotency_keys_exceed_the_memory_and_have_their_own_window)
{
    unsigned node = f->other_follower;
    for (int64_t key = 0; key < 2 * IDS_IN_MEMORY; key++)
        assert_int_equal(produce_twice(f->leader, key), key);
    assert_int_equal(producer_table_count(replica(f->leader)->producers), 0);
    router_fixture_run(f, QUEUE_KEY_WINDOW_MS - 60000);
    AWAIT(raft_group_secure_snapshot(replica(node)->group, raft_group_applied_index(replica(node)->group)));
    local_nodes_stop_node(cluster, node, false);
    start_and_elect(node);
    for (int64_t key = 0; key < 2 * IDS_IN_MEMORY; key++)
        assert_int_equal(produce_twice(node, key), key);
    router_fixture_run(f, 60000);
    assert_int_equal(produce_twice(visitor_find_leader(&f->at[f->follower], f->queue_id), 0),
                     2 * IDS_IN_MEMORY);
}
