/* Tests the nodes' part of a migration from Kafka (proto/kafka/migration.h) on simulated clusters. Two tools
 * copy a model of a log with gaps, and a checker compares each replica with the model. SEEDS=N runs more
 * seeds. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/partition/extension.h"
#include "node/service/data/positions.h"
#include "proto/kafka/migration.h"
#include "proto/util/memory.h"
#include "tests/sim/env/env_sim.h"
#include "tests/sim/env/sim_bucket.h"
#include "tests/unit/support/transaction_producer.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, RECORDS = 400, KEYS = 40, VALUE_SIZE = 400, PENDING = 1, WAIT_MS = 120000 };
#define MS UINT64_C(1000000)

static struct local_nodes nodes, *const cluster = &nodes;
static uint8_t topic_id[16];
/* The source. Record i has the value i, the key i % KEYS and the timestamp first_ms + i. */
static int64_t offsets[RECORDS + 1]; /* The last one is the log's end. */
static int64_t first_ms;

#define WAIT_UNTIL(condition)                                                                                \
    for (unsigned waited_ms = 0; !(condition); waited_ms++) {                                                \
        assert_true(waited_ms < WAIT_MS);                                                                    \
        run(1);                                                                                              \
    }

static void run(uint64_t ms)
{
    sim_run_for(nodes.sim, ms * MS);
}

static uint64_t draw(uint64_t limit)
{
    return sim_random(nodes.sim, limit);
}

/* ---- the cluster ---- */

static struct partition *replica(unsigned node)
{
    const struct node *n = nodes.nodes[node];
    const struct topic_meta *topic = n != NULL && n->cluster != NULL && !n->stopping
                                         ? metadata_topic(cluster_metadata(n->cluster), "t")
                                         : NULL;
    return topic != NULL ? broker_partition(n->broker, topic->partitions[0].raft_group_id) : NULL;
}

static unsigned leader(void)
{
    for (unsigned ms = 0; ms < WAIT_MS; ms++, run(1))
        for (unsigned node = 0; node < NODES; node++)
            if (replica(node) != NULL && partition_leader_term(replica(node)) != 0)
                return node;
    fail_msg("no leader");
    return 0;
}

static void adjust(struct node_config *config)
{
    config->cleaner_check_ms = config->retention_check_ms = 100;
    config->entry_memory_bytes = config->cache_bytes = 32 * 1024; /* Followers soon need the files. */
}

static int call(const char *operation, const char *arguments)
{
    struct client c;
    local_nodes_connect(cluster, leader(), &c);
    int status = client_run(&c, NULL, operation, "%s", arguments);
    client_close(&c);
    return status;
}

static void cut_over(void)
{
    assert_int_equal(call("alterTopic", "{'topic': 't', 'settings': {'" MIGRATION_SETTING "': null}}"), 0);
    run(500);
}

/* The log starts beyond 2^32, has a gap beyond 2^31, and ends in a gap. */
static void create_source_and_topic(const char *settings)
{
    char all[512];
    struct client c;
    snprintf(all, sizeof all, "'" MIGRATION_SETTING "': 'true', 'segment.bytes': '65536', %s", settings);
    local_nodes_connect(cluster, 0, &c);
    create_configured_topic(&c, "t", 1, NODES, all, topic_id);
    client_close(&c);
    offsets[0] = INT64_C(5000000000);
    for (unsigned i = 1; i <= RECORDS; i++)
        offsets[i] = offsets[i - 1] + 1 +
                     (i == RECORDS / 2               ? INT64_C(3000000000)
                      : i == RECORDS || draw(4) == 0 ? 1 + (int64_t)draw(50)
                                                     : 0);
    first_ms = partition_time_ms(replica(leader())) - 3600 * 1000;
}

static void open_cluster(uint64_t seed, const char *settings)
{
    local_nodes_open_simulated(cluster, seed, NODES, adjust);
    create_source_and_topic(settings);
}

/* ---- writers ---- */

static void on_produced(struct produce_req *req, int status)
{
    if (req->data != NULL)
        *(int *)req->data = status;
    free(req);
}

static void submit(struct bytes *encoded, bool is_copy, int *status)
{
    struct produce_req *req = memory_zalloc(sizeof *req);
    struct slice batch = slice_copy(encoded->data, encoded->size);
    *req = (struct produce_req){.data = status, .is_copy = is_copy, .is_from_client = true};
    partition_produce(replica(leader()), req, &batch, ACKS_ALL, on_produced);
    slice_unref(&batch);
    bytes_close(encoded);
}

/* Sends the source's next records from `position`, as the tool does. Returns the position after them. */
static int64_t send_copy(int64_t position, int *status)
{
    struct batch_builder builder;
    struct bytes batch = {0};
    uint32_t i = 0;
    while (i < RECORDS && offsets[i] < position)
        i++;
    int64_t end = offsets[i] - position < INT32_MAX ? offsets[i] : position + INT32_MAX;
    batch_builder_init(&builder);
    for (uint64_t left = draw(8) + (end == position);
         left > 0 && i < RECORDS && offsets[i] - position < INT32_MAX; left--, i++) {
        unsigned char value[VALUE_SIZE] = {0}, key = (unsigned char)(i % KEYS);
        store_be32(value, i);
        batch_builder_add_at(&builder, (int32_t)(offsets[i] - position),
                             &(struct record){.timestamp_ms = first_ms + i,
                                              .key = &key,
                                              .key_size = 1,
                                              .value = value,
                                              .value_size = sizeof value});
        end = offsets[i] + 1;
    }
    assert_int_equal(batch_builder_finish_copy(&builder, position, (int32_t)(end - position),
                                               draw(4) == 0 ? BATCH_LZ4 : BATCH_NONE, false, &batch),
                     0);
    batch_builder_close(&builder);
    submit(&batch, true, status);
    return end;
}

static void send_ordinary(int *status)
{
    struct batch_builder builder;
    struct bytes batch = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, first_ms, "other", 5, "other", 5, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &(struct batch_options){.producer_id = -1}, &batch), 0);
    batch_builder_close(&builder);
    submit(&batch, false, status);
}

static int produce_ordinary(void)
{
    int status = PENDING;
    send_ordinary(&status);
    WAIT_UNTIL(status != PENDING);
    return status;
}

static int64_t high_watermark(void)
{
    return partition_high_watermark(replica(leader()));
}

/* Two tools send without waiting, and sometimes ask where the log ends. Another producer tries to interfere.
 */
static void copy_until(int64_t end)
{
    int64_t positions[2] = {0, 0};
    for (unsigned step = 0; high_watermark() < end; step++) {
        int64_t *position = &positions[draw(2)];
        assert_true(step < 100000);
        if (draw(4) == 0)
            *position = high_watermark();
        if (*position < end)
            *position = send_copy(*position, NULL);
        if (draw(20) == 0)
            send_ordinary(NULL);
        run(draw(3));
    }
}

/* ---- the checker ---- */

struct reading {
    uint32_t next, count; /* The model's next record, and the number that were found. */
    bool is_compacted;
    const char *violation;
};

static void check_batches_against_model(struct reading *reading, const struct slice *batches)
{
    struct batch_header header;
    for (size_t at = 0; at < batches->size; at += header.size) {
        struct batch_reader reader;
        struct record r;
        assert_int_equal(batch_header_decode(batches->data + at, batches->size - at, BATCH_MAX_SIZE, &header),
                         0);
        assert_int_equal(batch_reader_init(&reader, batches->data + at, header.size, BATCH_MAX_SIZE), 0);
        while (batch_reader_next(&reader, &r) == 1) {
            const uint32_t i = load_be32(r.value);
            if (i >= RECORDS || r.offset != offsets[i] || r.timestamp_ms != first_ms + i)
                reading->violation = "a record is not the source's at this offset";
            else if (i != reading->next &&
                     !(reading->is_compacted && i > reading->next && i <= RECORDS - KEYS))
                reading->violation = "a record is missing or repeated";
            reading->next = i + 1;
            reading->count++;
        }
        batch_reader_close(&reader);
    }
}

static void on_read(struct log_read_req *req, int status)
{
    *(int *)req->data = status == 0 ? 1 : status;
}

static bool is_caught_up(unsigned node)
{
    const int64_t end = partition_end_offset(replica(leader()));
    const struct partition *p = replica(node);
    return p != NULL && !raft_group_catching_up(partition_group(p)) && partition_high_watermark(p) == end;
}

static struct reading read_replica(unsigned node, bool is_compacted)
{
    struct reading reading = {.is_compacted = is_compacted};
    WAIT_UNTIL(is_caught_up(node));
    const int64_t end = partition_high_watermark(replica(node));
    for (int64_t offset = partition_start_offset(replica(node)); offset < end;) {
        int status;
        struct log_read_req req = {.data = &status};
        status = log_read(partition_storage(replica(node)), &req, offset, end, 1 + draw(20000), on_read);
        WAIT_UNTIL(status != 0);
        assert_true(status == 1 && req.next_offset > offset);
        for (unsigned i = 0; i < req.n; i++) {
            check_batches_against_model(&reading, &req.slices[i]);
            slice_unref(&req.slices[i]);
        }
        offset = req.next_offset;
    }
    if (reading.violation == NULL && (end != offsets[RECORDS] || reading.next != RECORDS))
        reading.violation = "the log does not end as the source does";
    return reading;
}

static void assert_replicas_match(bool is_compacted, uint32_t count)
{
    for (unsigned node = 0; node < NODES; node++) {
        const struct reading reading = read_replica(node, is_compacted);
        if (reading.violation != NULL)
            fail_msg("node %u: %s", node + 1, reading.violation);
        assert_int_equal(reading.count, count);
    }
}

/* ---- faults ---- */

static void crash(unsigned node)
{
    assert_int_equal(env_dir_sync(local_nodes_env(cluster, node), "/"), 0);
    sim_host_crash(nodes.hosts[node]);
    nodes.nodes[node] = NULL;
}

static void restart(unsigned node, bool wipes)
{
    if (wipes)
        sim_disk_wipe(nodes.hosts[node]);
    struct env *env = sim_host_restart(nodes.hosts[node]);
    if (wipes)
        assert_int_equal(env_dir_create(env, nodes.directory), 0);
    local_nodes_start_node(cluster, node);
}

static void await_ready(void)
{
    char reason[256];
    for (unsigned node = 0; node < NODES; node++)
        WAIT_UNTIL(is_caught_up(node) && cluster_ready(nodes.nodes[node]->cluster, reason, sizeof reason));
}

static void crash_all(void)
{
    for (unsigned node = 0; node < NODES; node++)
        crash(node);
    for (unsigned node = 0; node < NODES; node++)
        restart(node, false);
    await_ready();
}

static bool is_cleaned(unsigned node)
{
    struct cleaner_view view;
    return cleaner_describe(replica(node), &view) && view.cleaned_offset == offsets[RECORDS];
}

/* ---- tests ---- */

TEST(test_replicas_match_source_after_faults_and_compaction)
{
    const uint64_t seeds = getenv("SEEDS") != NULL ? strtoull(getenv("SEEDS"), NULL, 10) : 4;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        print_message("seed %llu\n", (unsigned long long)seed);
        open_cluster(seed, "'cleanup.policy': 'compact', 'max.compaction.lag.ms': '300'");
        for (unsigned copied = 0; copied < RECORDS; copied += RECORDS / 4) {
            copy_until(offsets[copied + 10]);
            const unsigned node = draw(2) == 0 ? leader() : (unsigned)draw(NODES);
            crash(node);
            copy_until(offsets[copied + RECORDS / 4]);
            restart(node, draw(2) == 0);
            await_ready();
        }
        crash_all();
        assert_replicas_match(false, RECORDS);
        cut_over();
        WAIT_UNTIL(is_cleaned(0) && is_cleaned(1) && is_cleaned(2));
        crash(1);
        restart(1, true);
        await_ready();
        crash_all();
        assert_replicas_match(true, KEYS);
        local_nodes_close(cluster);
    }
}

TEST(test_replica_that_is_wiped_after_cutover_adopts_the_term_at_once)
{
    open_cluster(1, "'retention.ms': '-1'");
    copy_until(offsets[10]);
    cut_over();
    const unsigned node = (leader() + 1) % NODES;
    crash(node);
    restart(node, true);
    WAIT_UNTIL(replica(node) != NULL && raft_group_term(partition_group(replica(node))) > 1);
    assert_true(raft_group_term(partition_group(replica(node))) > MIGRATION_FIRST_EPOCH);
    local_nodes_close(cluster);
}

TEST(test_checker_detects_sabotages)
{
    static const enum sabotage sabotages[] = {SABOTAGE_COPY_MISPLACED, SABOTAGE_MIGRATION_UNGUARDED};
    for (size_t i = 0; i < sizeof sabotages / sizeof sabotages[0]; i++) {
        open_cluster(1, "'retention.ms': '-1'");
        copy_until(offsets[10]);
        local_nodes_env(cluster, leader())->sabotage = sabotages[i];
        copy_until(offsets[RECORDS]);
        assert_non_null(read_replica(leader(), false).violation);
        local_nodes_close(cluster);
    }
}

TEST(test_other_producers_and_retention_wait_for_cutover)
{
    struct test_producer producer;
    struct test_publisher *publisher = memory_zalloc(sizeof *publisher);
    struct visitor visitor;
    int status = PENDING;
    open_cluster(1, "'retention.ms': '60000'");
    copy_until(offsets[10]);
    assert_int_equal(produce_ordinary(), ERR_MIGRATING);
    visitor_init(&visitor, cluster, 0, NULL);
    test_publisher_open(publisher, &visitor, (struct publisher_options){0});
    test_publish_to_topic(publisher, "t", 1);
    assert_int_equal(test_publisher_await(publisher), ERR_MIGRATING);
    publisher_destroy(publisher->publisher);
    /* The abort's marker must not take an offset. */
    test_producer_open(&producer, cluster, "id", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 60000), 0);
    assert_int_equal(test_producer_add(&producer, "t", 0), 0);
    assert_int_equal(test_producer_send(&producer, "t", 0), ERR_MIGRATING);
    const int64_t before = high_watermark();
    assert_int_equal(test_producer_end(&producer, false), 0);
    run(2000);
    assert_int_equal(high_watermark(), before);
    copy_until(offsets[RECORDS]);
    run(2000);
    assert_replicas_match(false, RECORDS);

    cut_over();
    send_copy(offsets[RECORDS] - 1, &status);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, ERR_INVALID_CONFIG);
    WAIT_UNTIL(partition_start_offset(replica(leader())) > offsets[RECORDS / 2]);
    assert_int_equal(produce_ordinary(), 0);
    assert_int_equal(high_watermark(), offsets[RECORDS] + 1);
    local_nodes_close(cluster);
    free(publisher);
}

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

static int fetch_beyond_end(void)
{
    int status = PENDING;
    struct fetch_req req = {.data = &status};
    partition_fetch(replica(leader()), &req, offsets[RECORDS] + 1, 1000, NULL, on_fetched);
    WAIT_UNTIL(status != PENDING);
    return status;
}

static void on_epoch_found(struct epoch_end_call *found, int status)
{
    *(int *)found->data = status;
}

static int64_t end_of_epoch(int32_t epoch)
{
    int status = PENDING;
    struct visitor visitor;
    struct epoch_end_call found = {.data = &status, .wanted_epoch = epoch};
    visitor_init(&visitor, cluster, leader(), NULL);
    partition_call_init(&found.partition, partition_id_of(topic_id, 0));
    service_find_epoch_end(&visitor.session, &found, on_epoch_found);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    return found.end_offset;
}

static int commit_copied_offset(void)
{
    Flotilla__CommitOffset offset = FLOTILLA__COMMIT_OFFSET__INIT, *list[] = {&offset};
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    int status = ERR_NOT_LEADER;
    offset.topic_id = topic_id_field(topic_id);
    offset.leader_epoch = MIGRATION_COMMIT_EPOCH;
    request.group = "g";
    request.offsets = list;
    request.n_offsets = 1;
    for (unsigned i = 0; i < 300 && error_class_of(status) == ERROR_RETRIABLE; i++, run(20)) {
        struct client c;
        local_nodes_connect(cluster, i % NODES, &c);
        status = client_call_status(&c, FRAME_COMMIT_OFFSETS, &request.base);
        client_close(&c);
    }
    return status;
}

TEST(test_consumer_of_source_is_never_sent_back)
{
    open_cluster(1, "'retention.ms': '-1'");
    copy_until(offsets[10]);
    assert_true(partition_leader_term(replica(leader())) > MIGRATION_FIRST_EPOCH);
    assert_int_equal(fetch_beyond_end(), 0);
    assert_true(end_of_epoch(0) >= offsets[RECORDS] && end_of_epoch(70000) >= offsets[RECORDS]);
    assert_int_equal(commit_copied_offset(), 0);
    copy_until(offsets[RECORDS]);
    cut_over();
    assert_int_equal(fetch_beyond_end(), ERR_OFFSET_OUT_OF_RANGE);
    assert_true(end_of_epoch(1) >= offsets[RECORDS]);
    assert_int_equal(commit_copied_offset(), ERR_INVALID_CONFIG);
    local_nodes_close(cluster);
}

static void on_listed(struct list_offset_req *req, int status)
{
    *(int *)req->data = status;
}

TEST(test_lookups_and_attached_queue_skip_gaps)
{
    struct test_receiver *receiver = memory_zalloc(sizeof *receiver);
    struct visitor visitor;
    open_cluster(1, "'cleanup.policy': 'compact'");
    visitor_init(&visitor, cluster, 0, NULL);
    const uint64_t queue_id = visitor_declare(&visitor, "q", "topic=t");
    test_consume(receiver, &visitor, queue_id, 50);
    receiver->acknowledges = true;
    copy_until(offsets[RECORDS]);
    test_receiver_expect_in_order(receiver, RECORDS);
    test_receiver_close(receiver);

    assert_int_equal(call("trimTopic", "{'topic': 't', 'partition': 0, 'offset': 5000000000}"), 0);
    WAIT_UNTIL(partition_start_offset(replica(leader())) == offsets[0]);
    for (unsigned i = 0; i < RECORDS; i += 7) {
        int status = PENDING;
        struct list_offset_req req = {.data = &status};
        partition_list_offset(replica(leader()), &req, first_ms + i, on_listed);
        WAIT_UNTIL(status != PENDING);
        assert_int_equal(status, 0);
        assert_int_equal(req.offset, offsets[i]);
    }
    assert_replicas_match(false, RECORDS);
    local_nodes_close(cluster);
    free(receiver);
}

static void open_with_archive(uint64_t seed, struct sim_bucket *bucket)
{
    local_nodes_start_simulated(cluster, seed, NODES);
    for (unsigned node = 0; node < NODES; node++) {
        local_nodes_stop_node(cluster, node, false);
        sim_bucket_attach(bucket, nodes.hosts[node]);
        sim_bucket_configure(&nodes.configs[node].archive);
        nodes.configs[node].archive.interval_ms = 500;
        local_nodes_start_node(cluster, node);
    }
    run(3000);
}

TEST(test_restored_cluster_continues_migration)
{
    struct sim_bucket *bucket = sim_bucket_create();
    struct client c;
    open_with_archive(1, bucket);
    create_source_and_topic("'retention.ms': '-1'");
    copy_until(offsets[RECORDS - 50]);
    run(3000);
    const int64_t archived = high_watermark();
    local_nodes_close(cluster);

    open_with_archive(2, bucket);
    local_nodes_connect(cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "startRestore", "{}"), 0);
    client_close(&c);
    assert_int_equal(high_watermark(), archived);
    run(5000);
    copy_until(offsets[RECORDS]);
    assert_replicas_match(false, RECORDS);
    local_nodes_close(cluster);
    sim_bucket_destroy(bucket);
}
