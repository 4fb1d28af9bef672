/* Tests removed records on three simulated nodes: what readers and queues see, and what stays on the disks.
 */
#include "node/app/node_events.h"
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/partition/extension.h"
#include "node/partition/internal.h"
#include "node/partition/removal/removal.h"
#include "node/queue/log/batch_walk.h"
#include "node/queue/stream/stream_call.h"
#include "node/service/data/positions.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/router_clients.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

enum { NODES = 3, OFFSETS = 20000, BATCH_RECORDS = 10, LARGE_VALUE = 90000, WAIT_MS = 120000, PENDING = 1 };

static struct local_nodes cluster;
static uint64_t group_id;
static uint8_t topic_id[16];
static bool removed[OFFSETS]; /* Every other offset below the high watermark has a record. */
static int64_t first_ms;
static size_t value_size;
static json_t *result; /* Of the last CALL. */

#define WAIT_UNTIL(condition)                                                                                \
    for (unsigned waited_ms = 0; !(condition); waited_ms++) {                                                \
        assert_true(waited_ms < WAIT_MS);                                                                    \
        run(1);                                                                                              \
    }

#define CALL(...)                                                                                            \
    do {                                                                                                     \
        struct client c;                                                                                     \
        json_decref(result);                                                                                 \
        local_nodes_connect(&cluster, leader(), &c);                                                         \
        assert_int_equal(client_run(&c, &result, __VA_ARGS__), 0);                                           \
        client_close(&c);                                                                                    \
    } while (0)

static void run(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static int64_t random_below(int64_t end)
{
    return (int64_t)sim_random(cluster.sim, (uint64_t)end);
}

/* ---- nodes ---- */

static struct partition *replica(unsigned node)
{
    return cluster.nodes[node] != NULL ? broker_partition(cluster.nodes[node]->broker, group_id) : NULL;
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

static int64_t end_offset(void)
{
    return partition_high_watermark(replica(leader()));
}

static void crash(unsigned node)
{
    assert_int_equal(env_dir_sync(local_nodes_env(&cluster, node), "/"), 0);
    sim_host_crash(cluster.hosts[node]);
    cluster.nodes[node] = NULL;
}

static void restart(unsigned node, bool wipes)
{
    char reason[256];
    if (wipes)
        sim_disk_wipe(cluster.hosts[node]);
    struct env *env = sim_host_restart(cluster.hosts[node]);
    if (wipes)
        assert_int_equal(env_dir_create(env, cluster.directory), 0);
    local_nodes_start_node(&cluster, node);
    WAIT_UNTIL(cluster_ready(cluster.nodes[node]->cluster, reason, sizeof reason) && replica(node) != NULL);
    run(1500);
}

static void fail_over(void)
{
    unsigned node = leader();
    crash(node);
    run(3000);
    restart(node, false);
}

static void adjust(struct node_config *config)
{
    config->cleaner_check_ms = 200;
    config->retention_check_ms = 1000;
    config->entry_memory_bytes = config->cache_bytes = 64 * 1024; /* Followers soon need the files. */
}

static void open_topic(uint64_t seed, const char *settings)
{
    struct client c;
    local_nodes_open_simulated(&cluster, seed, NODES, adjust);
    local_nodes_connect(&cluster, 0, &c);
    create_configured_topic(&c, "t", 1, NODES, settings, topic_id);
    client_close(&c);
    group_id = metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), "t")->partitions[0].raft_group_id;
    first_ms = partition_time_ms(replica(leader()));
    value_size = 300;
    memset(removed, 0, sizeof removed);
}

static void close_cluster(void)
{
    json_decref(result);
    result = NULL;
    local_nodes_close(&cluster);
}

#define SMALL_SEGMENTS "'segment.bytes': '65536'"

/* ---- writing ---- */

static void on_produced(struct produce_req *req, int status)
{
    *(int *)req->data = status;
}

/* A record's timestamp follows its offset, and its header `n` is the offset modulo 2. Every third batch is
 * compressed. */
static void write_batches(unsigned count)
{
    for (; count > 0; count--) {
        struct batch_builder builder;
        struct bytes bytes = {0};
        const int64_t base = end_offset();
        const struct batch_options options = {.codec =
                                                  base / BATCH_RECORDS % 3 == 1 ? BATCH_ZSTD : BATCH_NONE,
                                              .producer_id = -1,
                                              .producer_epoch = -1,
                                              .base_sequence = -1};
        batch_builder_init(&builder);
        for (int64_t offset = base; offset < base + BATCH_RECORDS; offset++) {
            static const char value[LARGE_VALUE];
            const struct record_header header = {"n", 1, (const unsigned char *)"01" + offset % 2, 1};
            batch_builder_add(&builder, first_ms + offset, NULL, 0, value, value_size, &header, 1);
        }
        assert_int_equal(batch_builder_finish(&builder, &options, &bytes), 0);
        int status = PENDING;
        struct produce_req req = {.data = &status};
        struct slice batch = slice_copy(bytes.data, bytes.size);
        partition_produce(replica(leader()), &req, &batch, ACKS_ALL, on_produced);
        WAIT_UNTIL(status != PENDING);
        count += status != 0;
        run(status != 0 ? 10 : 0);
        slice_unref(&batch);
        bytes_close(&bytes);
        batch_builder_close(&builder);
    }
}

static void on_removed(struct removal_wait *wait, int status)
{
    *(int *)wait->data = status;
}

static void remove_with(int (*remove)(struct partition *p, int64_t first, int64_t end), int64_t first,
                        int64_t end)
{
    for (int status = ERR_NOT_LEADER; status != 0;) {
        struct removal_wait wait = {.data = &status};
        struct partition *p = replica(leader());
        assert_int_equal(remove(p, first, end), 0);
        assert_true(partition_is_removed(p, REMOVALS_AHEAD, first));
        partition_set_removal_mark(p, &end, sizeof end);
        status = PENDING;
        partition_await_removals(p, &wait, on_removed);
        WAIT_UNTIL(status != PENDING);
    }
    memset(removed + first, true, (size_t)(end - first));
}

static void remove_range(int64_t first, int64_t end)
{
    remove_with(partition_remove, first, end);
}

static void remove_randomly(unsigned count)
{
    for (; count > 0; count--) {
        int64_t first = random_below(end_offset()), end = first + 1 + random_below(count % 4 == 0 ? 80 : 3);
        remove_range(first, end < end_offset() ? end : end_offset());
    }
}

/* ---- reading ---- */

static void on_fetched(struct fetch_req *req, int status)
{
    *(int *)req->data = status;
}

/* Reads like a Kafka consumer, which advances by the batches alone. Returns the number of offsets that differ
 * from the model. With `is_stored`, it sees the replica's files. */
static unsigned count_differences(unsigned node, bool is_stored)
{
    static bool is_missing[OFFSETS];
    int64_t end = end_offset();
    WAIT_UNTIL(partition_high_watermark(replica(node)) == end);
    memset(is_missing, true, sizeof is_missing);
    for (int64_t offset = 0; offset < end;) {
        int status = PENDING;
        struct fetch_req req = {.data = &status, .shows_removed = is_stored};
        struct partition *p = replica(node);
        int64_t start = partition_start_offset(p);
        if ((offset = offset > start ? offset : start) == end)
            break;
        (partition_leader_term(p) != 0 ? partition_fetch : partition_fetch_follower)(p, &req, offset, 20000,
                                                                                     NULL, on_fetched);
        WAIT_UNTIL(status != PENDING);
        assert_true(status == 0 ? req.read.n > 0
                                : status == ERR_NOT_LEADER || status == ERR_OFFSET_OUT_OF_RANGE);
        struct batch_walk walk = {.slices = req.read.slices, .count = req.read.n};
        struct batch_header header;
        for (struct slice batch; batch_walk_next(&walk, &header, &batch);
             offset = batch_next_offset(&header)) {
            struct batch_reader reader;
            struct record r;
            assert_true(batch_crc_ok(batch.data, &header));
            assert_int_equal(batch_reader_init(&reader, batch.data, batch.size, BATCH_MAX_SIZE), 0);
            while (batch_reader_next(&reader, &r) == 1)
                is_missing[r.offset] = is_stored && r.offset < start;
            batch_reader_close(&reader);
        }
        while (req.read.n > 0)
            slice_unref(&req.read.slices[--req.read.n]);
    }
    unsigned differences = 0;
    for (int64_t offset = 0; offset < end; offset++)
        differences += is_missing[offset] != removed[offset];
    return differences;
}

static void assert_readers_match(void)
{
    run(600); /* A follower learns of the last commit with a heartbeat. */
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(count_differences(node, false), 0);
}

static void on_listed(struct list_offset_req *req, int status)
{
    *(int *)req->data = status;
}

static int64_t list_offset(int64_t target)
{
    int status = PENDING;
    struct list_offset_req req = {.data = &status};
    partition_list_offset(replica(leader()), &req, target, on_listed);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    return req.offset;
}

/* ---- readers and disks ---- */

static void test_readers_skip_removed_start_middle_and_end(void **state)
{
    (void)state;
    open_topic(1, SMALL_SEGMENTS);
    write_batches(5);
    remove_range(0, 3);
    remove_range(12, 14);
    remove_range(19, 31);
    remove_range(37, 50);
    assert_readers_match();
    assert_int_equal(list_offset(OFFSET_START), 3);
    assert_int_equal(list_offset(first_ms + 12), 14);
    assert_int_equal(list_offset(first_ms + 19), 31);
    assert_int_equal(list_offset(first_ms + 37), -1);
    assert_int_equal(list_offset(OFFSET_MAX_TIMESTAMP), 36);
    CALL("readRecords", "{'topic': 't', 'partition': 0}");
    assert_int_equal(json_array_size(json_object_get(result, "records")), 20);
    assert_int_not_equal(count_differences(leader(), true), 0);

    remove_with(partition_erase, 5, 6);
    run(4000);
    for (unsigned node = 0; node < NODES; node++)
        assert_int_equal(count_differences(node, true), 0);
    assert_readers_match();
    assert_int_equal(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_removed_runs"), 5);
    fail_over();
    int64_t mark;
    memcpy(&mark, partition_removal_mark(replica(leader()), REMOVALS_COMMITTED)->bytes, sizeof mark);
    assert_int_equal(mark, 6);
    close_cluster();
}

static void test_sabotages_reveal_removed_records(void **state)
{
    (void)state;
    open_topic(1, SMALL_SEGMENTS);
    write_batches(2);
    unsigned node = (leader() + 1) % NODES;
    local_nodes_env(&cluster, node)->sabotage = SABOTAGE_REMOVALS_FORGOTTEN;
    local_nodes_env(&cluster, leader())->sabotage = SABOTAGE_REMOVED_SERVED;
    remove_range(4, 6);
    assert_int_equal(count_differences(leader(), false), 2);
    write_batches(100);
    run(3000);
    crash(node);
    restart(node, false);
    assert_int_equal(count_differences(node, false), 2);
    close_cluster();
}

static void test_replicas_match_model_after_crashes_and_wipes(void **state)
{
    (void)state;
    uint64_t seeds = getenv("SEEDS") != NULL ? strtoull(getenv("SEEDS"), NULL, 10) : 3;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        print_message("seed %llu\n", (unsigned long long)seed);
        open_topic(seed, SMALL_SEGMENTS);
        write_batches(20);
        for (unsigned fault = 0; fault < 6; fault++) {
            unsigned node = (unsigned)random_below(NODES);
            remove_randomly(12);
            run((uint64_t)random_below(2000));
            crash(node);
            write_batches((unsigned)random_below(20));
            remove_randomly(20);
            remove_with(partition_erase, 0, 1 + random_below(end_offset() / 4));
            run((uint64_t)random_below(4000));
            restart(node, random_below(3) == 0);
            assert_readers_match();
        }
        remove_with(partition_erase, 0, 1);
        run(5000);
        for (unsigned node = 0; node < NODES; node++)
            assert_int_equal(count_differences(node, true), 0);
        close_cluster();
    }
}

/* The first record is never overwritten, so the log start offset cannot move. */
static void test_overwritten_bucket_stays_small_while_a_replica_is_down(void **state)
{
    (void)state;
    open_topic(2, SMALL_SEGMENTS);
    write_batches(1);
    unsigned away = (leader() + 1) % NODES;
    crash(away);
    for (unsigned round = 0; round < 40; round++) {
        write_batches(10);
        remove_range(1, end_offset() - 5);
        run(250);
    }
    run(4000);
    assert_in_range(log_size_bytes(partition_storage(replica(leader()))), 0, 100000);
    restart(away, false);
    assert_readers_match();
    run(3000);
    assert_in_range(log_size_bytes(partition_storage(replica(away))), 0, 100000);
    close_cluster();
}

static void test_erasure_does_not_read_other_large_segments(void **state)
{
    (void)state;
    open_topic(9, "'segment.bytes': '5000000'");
    value_size = LARGE_VALUE;
    write_batches(15);
    remove_with(partition_erase, 121, 122);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 0);
    assert_in_range(local_nodes_metric(&cluster, leader(), "flotilla_cleaner_read_bytes_total"), 4000000,
                    5000000);
    close_cluster();
}

static void test_removed_records_stay_on_disk_for_the_dedup_window(void **state)
{
    (void)state;
    open_topic(3, SMALL_SEGMENTS ", 'dedup.window.ms': '20000'");
    write_batches(60);
    remove_range(0, 600);
    run(15000);
    assert_int_equal(count_differences(leader(), true), 600);
    run(12000);
    assert_in_range(log_size_bytes(partition_storage(replica(leader()))), 0, 4096);
    close_cluster();
}

static void on_epoch_found(struct epoch_end_call *call, int status)
{
    *(int *)call->data = status;
}

/* A lower result would tell a consumer that has read the removed records that the log was truncated. */
static void test_epoch_ends_after_the_gap_of_its_removed_records(void **state)
{
    (void)state;
    open_topic(4, SMALL_SEGMENTS);
    write_batches(10);
    int status = PENDING;
    struct epoch_end_call call = {.data = &status,
                                  .wanted_epoch = (int32_t)partition_leader_term(replica(leader()))};
    fail_over();
    write_batches(1);
    remove_with(partition_erase, 10, 100);
    run(4000);
    struct visitor visitor;
    visitor_init(&visitor, &cluster, leader(), NULL);
    partition_call_init(&call.partition, partition_id_of(topic_id, 0));
    service_find_epoch_end(&visitor.session, &call, on_epoch_found);
    WAIT_UNTIL(status != PENDING);
    assert_int_equal(status, 0);
    assert_int_equal(call.end_offset, 100);
    close_cluster();
}

/* ---- queues ---- */

static void attach(const char *queue, const char *settings)
{
    CALL("putQueue",
         "{'queue': '%s', 'settings': {'topic': 't', 'start': 'earliest', 'lease': '1h', 'dead-letter': "
         "'drop', "
         "'max-attempts': '1', %s}}",
         queue, settings);
}

#define ALL  "'count-backlog': 'false'"
#define EVEN "'count-backlog': 'true', 'filter': 'n = 0'"
#define ODD  "'count-backlog': 'true', 'filter': 'n = 1'"

static int64_t figure(const char *queue, const char *name)
{
    CALL("getQueue", "{'queue': '%s'}", queue);
    assert_non_null(json_object_get(result, name));
    return json_integer_value(json_object_get(result, name));
}

static char receipts[OFFSETS][72]; /* Of the last delivery of each offset. */

/* Returns the offset of the next message, or -1. */
static int64_t receive(const char *queue)
{
    CALL("receiveMessages", "{'queue': '%s', 'wait_ms': 200}", queue);
    json_t *message = json_array_get(json_object_get(result, "messages"), 0);
    if (message == NULL)
        return -1;
    int64_t offset = json_integer_value(json_object_get(message, "offset"));
    strcpy(receipts[offset], json_string_value(json_object_get(message, "receipt")));
    return offset;
}

static void settle(const char *queue, int64_t offset, const char *outcome)
{
    CALL("settleMessage", "{'queue': '%s', 'receipt': '%s', 'outcome': '%s'}", queue, receipts[offset],
         outcome);
}

static void consume(const char *queue, int64_t offset, const char *outcome)
{
    assert_int_equal(receive(queue), offset);
    settle(queue, offset, outcome);
}

static int64_t count_kept(int64_t first, int64_t end, int64_t step)
{
    int64_t count = 0;
    for (int64_t offset = first; offset < end; offset += step)
        count += !removed[offset];
    return count;
}

static void test_queues_count_and_deliver_only_what_remains(void **state)
{
    (void)state;
    open_topic(5, SMALL_SEGMENTS);
    attach("all", ALL);
    attach("even", EVEN);
    write_batches(30);
    remove_range(0, 1);
    const int64_t purged = figure("even", "purged"), waiting = figure("even", "ready");
    int64_t next = 2;
    for (unsigned round = 0; round < 12; round++) {
        while (removed[next])
            next += 2;
        assert_int_equal(receive("even"), next);
        next += 2;
        remove_randomly(4);
        assert_int_equal(figure("even", "ready"), count_kept(next, 300, 2));
        assert_int_equal(figure("even", "in_flight"), count_kept(0, next, 2));
        assert_int_equal(figure("even", "purged") - purged, waiting - count_kept(0, 300, 2));
        assert_int_equal(figure("all", "ready"), count_kept(0, 300, 1));
        if (round == 5) {
            remove_with(partition_erase, next - 2, next - 1);
            fail_over();
            (void)figure("even", "ready");
        }
    }
    assert_int_equal(figure("all", "purged"), 300 - count_kept(0, 300, 1));
    for (int64_t offset = 0; offset < 300; offset++)
        if (!removed[offset])
            assert_int_equal(receive("all"), offset);
    remove_range(0, 300);
    run(4000);
    assert_int_equal(partition_start_offset(replica(leader())), 300);
    assert_int_equal(figure("all", "in_flight") + figure("all", "lost") + figure("even", "lost"), 0);
    assert_int_equal(figure("all", "purged"), 300);
    assert_int_equal(receive("even"), -1);
    close_cluster();
}

/* `kept` has one character for each offset: a dot if it is removed. */
static void assert_kept(const char *kept)
{
    char found[64] = "";
    for (int64_t offset = 0; offset < end_offset(); offset++)
        found[offset] = partition_is_removed(replica(leader()), REMOVALS_COMMITTED, offset) ? '.' : 'x';
    assert_string_equal(found, kept);
}

static void test_work_queue_removes_acknowledged_and_rejected_messages(void **state)
{
    (void)state;
    open_topic(6, "'retention.policy': 'workqueue'");
    write_batches(1);
    attach("even", EVEN);
    consume("even", 0, "done");
    consume("even", 2, "dead");
    consume("even", 4, "retry");
    consume("even", 6, "retry");
    assert_kept(".x.xxxxxxx");
    fail_over();
    settle("even", 6, "done");
    assert_kept(".x.xxx.xxx");
    CALL("deleteQueue", "{'queue': 'even'}");
    run(1000);
    assert_kept(".x.xxx.xxx");
    attach("next", EVEN);
    consume("next", 4, "done");
    assert_kept(".x.x.x.xxx");
    close_cluster();
}

static void test_interest_removes_what_no_queue_needs(void **state)
{
    (void)state;
    open_topic(7, "'retention.policy': 'interest'");
    run(2000);
    write_batches(1);
    assert_kept("..........");
    attach("even", EVEN);
    write_batches(1);
    assert_kept("..........x.x.x.x.x.");
    attach("all", ALL);
    attach("odd", ODD);
    write_batches(1);
    consume("odd", 21, "done");
    consume("even", 10, "done");
    consume("even", 12, "retry");
    consume("even", 14, "dead");
    assert_kept("..........x.x.x.x.x.xxxxxxxxxx");
    for (int64_t offset = 10; offset <= 14; offset += 2)
        consume("all", offset, "done");
    assert_kept("............x...x.x.xxxxxxxxxx");
    fail_over();
    assert_kept("............x...x.x.xxxxxxxxxx");
    CALL("deleteQueue", "{'queue': 'all'}");
    run(1000);
    assert_kept("............x...x.x.x.xxxxxxxx");
    CALL("deleteQueue", "{'queue': 'even'}");
    run(1000);
    assert_kept(".......................x.x.x.x");
    close_cluster();
}

#define TO_INTEREST "{'topic': 't', 'settings': {'retention.policy': 'interest'}}"

static void test_change_to_interest_keeps_earlier_records_for_a_later_queue(void **state)
{
    (void)state;
    open_topic(8, SMALL_SEGMENTS);
    write_batches(1);
    CALL("alterTopic", TO_INTEREST);
    run(2000);
    write_batches(1);
    assert_kept("xxxxxxxxxx..........");
    fail_over();
    attach("even", EVEN);
    consume("even", 0, "done");
    CALL("putQueue", "{'queue': 'late', 'settings': {'topic': 't'}}");
    fail_over();
    assert_kept(".xxxxxxxxx..........");
    CALL("deleteQueue", "{'queue': 'even'}");
    run(1000);
    assert_kept("....................");
    close_cluster();
}

static void test_change_to_interest_removes_what_was_acknowledged(void **state)
{
    (void)state;
    open_topic(14, SMALL_SEGMENTS);
    attach("even", EVEN);
    write_batches(1);
    consume("even", 0, "done");
    assert_int_equal(receive("even"), 2);
    consume("even", 4, "done");
    CALL("alterTopic", TO_INTEREST);
    run(2000);
    assert_kept(".xxx.xxxxx");
    close_cluster();
}

/* The slow node applies the metadata late, and takes new records meanwhile. */
static void test_change_from_interest_keeps_later_records(void **state)
{
    (void)state;
    struct client c;
    open_topic(10, "'retention.policy': 'interest'");
    while (cluster_controller(cluster.nodes[leader()]->cluster) == leader() + 1)
        fail_over();
    write_batches(1);
    run(2000);
    sim_disk_latency(cluster.hosts[leader()], 100 * NS_PER_MS, 100 * NS_PER_MS);
    local_nodes_connect(&cluster, (leader() + 1) % NODES, &c);
    assert_int_equal(
        client_run(&c, NULL, "alterTopic", "{'topic': 't', 'settings': {'retention.policy': 'limits'}}"), 0);
    write_batches(1);
    client_close(&c);
    run(2000);
    assert_kept("..........xxxxxxxxxx");
    close_cluster();
}

/* A pass can run after the metadata has changed, and before the engine is notified. */
static void test_interest_waits_until_the_engine_has_the_current_queues(void **state)
{
    (void)state;
    open_topic(11, "'retention.policy': 'interest'");
    attach("even", EVEN);
    struct node *n = cluster.nodes[leader()];
    n->serves_queues = false;
    CALL("deleteQueue", "{'queue': 'even'}");
    struct client c;
    local_nodes_connect(&cluster, leader(), &c);
    /* The queue is created, but its figures are missing for the response. */
    (void)client_run(&c, NULL, "putQueue",
                     "{'queue': 'odd', 'settings': {'topic': 't', 'start': 'earliest', " ODD "}}");
    client_close(&c);
    write_batches(1);
    n->serves_queues = true;
    node_on_queues_changed(n);
    run(1000);
    assert_kept(".x.x.x.x.x");
    close_cluster();
}

static void test_internal_topic_rejects_retention_by_queues(void **state)
{
    (void)state;
    struct client c;
    open_topic(12, SMALL_SEGMENTS);
    WAIT_UNTIL(metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), OFFSETS_TOPIC) != NULL);
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "alterTopic",
                                "{'topic': '%s', 'settings': {'retention.policy': 'interest'}}",
                                OFFSETS_TOPIC),
                     ERR_INVALID_CONFIG);
    client_close(&c);
    close_cluster();
}

static bool alerts_name_the_partition(void)
{
    CALL("listAlerts", "{}");
    char *text = json_dumps(result, 0);
    bool is_named = strstr(text, "topic_fragmented") != NULL && strstr(text, "t/0") != NULL;
    free(text);
    return is_named;
}

/* The test raises only the count, because millions of runs would take long. */
static void test_alert_precedes_the_limit_of_runs(void **state)
{
    (void)state;
    enum { HALF = 2 * 1024 * 1024 };
    open_topic(13, SMALL_SEGMENTS);
    write_batches(1);
    struct partition *p = replica(leader());
    p->removals.state.removed.runs = HALF - 1;
    run(7000);
    assert_false(alerts_name_the_partition());
    p->removals.state.removed.runs = HALF;
    run(7000);
    assert_true(alerts_name_the_partition());
    assert_int_equal(removals_admit(p, &(struct produce_req){0}), 0);
    p->removals.state.removed.runs = 2 * HALF;
    assert_int_equal(removals_admit(p, &(struct produce_req){0}), ERR_OVERLOADED);
    p->removals.state.removed.runs = 0;
    run(20000);
    assert_false(alerts_name_the_partition());
    close_cluster();
}

/* ---- many runs ---- */

#define INDEXED "'retention.messages': '1000000'"

static struct {
    struct partition_observer observer;
    uint64_t iteration_ns;
    unsigned count, peak;
} gaps;

static void count_gap(struct partition_observer *o, int64_t first, int64_t end)
{
    (void)o, (void)first, (void)end;
    uint64_t now_ns = env_now_ns(local_nodes_env(&cluster, leader()));
    gaps.count = now_ns == gaps.iteration_ns ? gaps.count + 1 : 1;
    gaps.iteration_ns = now_ns;
    gaps.peak = gaps.count > gaps.peak ? gaps.count : gaps.peak;
}

/* Removes every second record, and then counts the runs that each loop iteration removes. */
static void fragment(void)
{
    value_size = 1;
    write_batches(OFFSETS / BATCH_RECORDS * 3 / 4);
    for (int64_t offset = 1; offset < end_offset(); offset += 2)
        assert_int_equal(partition_remove(replica(leader()), offset, offset + 1), 0);
    run(1000);
    memset(&gaps, 0, sizeof gaps);
    gaps.observer.removing = count_gap;
    partition_observe(replica(leader()), &gaps.observer);
}

static void assert_emptied_in_slices(void)
{
    partition_unobserve(&gaps.observer);
    assert_int_equal(partition_first_offset(replica(leader())), end_offset());
    assert_in_range(gaps.peak, 1, 3000);
}

static void on_called(struct stream_call *call, int status, const struct stream_result *found)
{
    (void)found;
    *(int *)call->data = status;
}

static int call_stream(enum stream_action action, int64_t offset)
{
    int status = PENDING;
    struct stream_call call = {.data = &status};
    const struct stream_request request = {.action = action, .offset = offset, .end_offset = INT64_MAX};
    assert_int_equal(stream_call_start(replica(leader()), &call, &request, on_called), 0);
    WAIT_UNTIL(status != PENDING);
    return status;
}

static void test_purge_across_many_runs_is_paced(void **state)
{
    (void)state;
    open_topic(15, INDEXED);
    fragment();
    assert_int_equal(call_stream(STREAM_PURGE, 0), 0);
    assert_emptied_in_slices();
    close_cluster();
}

static void test_loss_of_interest_across_many_runs_is_paced(void **state)
{
    (void)state;
    open_topic(16, "'retention.policy': 'interest'");
    attach("all", ALL);
    fragment();
    CALL("deleteQueue", "{'queue': 'all'}");
    run(1000);
    assert_emptied_in_slices();
    close_cluster();
}

/* These tests raise only the count too. */
enum { TOO_MANY_RUNS = 5 * 1024 * 1024 };

static void add_runs(int64_t count)
{
    replica(leader())->removals.state.removed.runs += (uint64_t)count;
}

static void test_full_set_rejects_only_a_delete_that_adds_a_run(void **state)
{
    (void)state;
    open_topic(17, INDEXED);
    write_batches(1);
    assert_int_equal(call_stream(STREAM_DELETE, 5), 0);
    add_runs(TOO_MANY_RUNS);
    assert_int_equal(call_stream(STREAM_DELETE, 2), ERR_OVERLOADED);
    assert_int_equal(call_stream(STREAM_DELETE, 0), 0);
    assert_int_equal(call_stream(STREAM_DELETE, 4), 0);
    assert_int_equal(call_stream(STREAM_DELETE, 6), 0);
    assert_kept(".xxx...xxx");
    assert_int_equal(call_stream(STREAM_PURGE, 0), 0);
    assert_kept("..........");
    add_runs(-TOO_MANY_RUNS);
    close_cluster();
}

static void test_full_set_delays_deliveries_of_a_work_queue_that_add_a_run(void **state)
{
    (void)state;
    open_topic(18, "'retention.policy': 'workqueue'");
    write_batches(1);
    attach("even", EVEN);
    attach("odd", ODD);
    add_runs(TOO_MANY_RUNS);
    consume("even", 0, "done");
    assert_int_equal(receive("even"), -1);
    consume("odd", 1, "done");
    consume("even", 2, "done");
    add_runs(-TOO_MANY_RUNS);
    consume("even", 4, "done");
    assert_kept("...x.xxxxx");
    close_cluster();
}

static void test_full_set_delays_removals_for_lack_of_interest(void **state)
{
    (void)state;
    open_topic(19, "'retention.policy': 'interest'");
    attach("even", EVEN);
    attach("odd", ODD);
    write_batches(1);
    add_runs(TOO_MANY_RUNS);
    consume("even", 0, "done");
    consume("even", 2, "done");
    assert_kept(".xxxxxxxxx");
    add_runs(-TOO_MANY_RUNS);
    run(2000);
    assert_kept(".x.xxxxxxx");
    close_cluster();
}

static void test_wiped_replica_is_repaired_from_reclaimed_segments_and_leads(void **state)
{
    (void)state;
    open_topic(20, SMALL_SEGMENTS);
    write_batches(100);
    remove_randomly(20);
    remove_with(partition_erase, 5, 700);
    run(5000);
    assert_int_equal(count_differences(leader(), true), 0);
    for (unsigned node = 0; node < NODES; node++) { /* In the end, only repaired copies are left. */
        crash(node);
        run(3000);
        restart(node, true);
        run(3000);
    }
    assert_readers_match();
    for (unsigned node = 0; node < NODES; node++) {
        assert_int_equal(count_differences(node, true), 0);
        assert_true(partition_is_removed(replica(node), REMOVALS_COMMITTED, 699));
    }
    close_cluster();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_readers_skip_removed_start_middle_and_end),
        cmocka_unit_test(test_sabotages_reveal_removed_records),
        cmocka_unit_test(test_replicas_match_model_after_crashes_and_wipes),
        cmocka_unit_test(test_overwritten_bucket_stays_small_while_a_replica_is_down),
        cmocka_unit_test(test_erasure_does_not_read_other_large_segments),
        cmocka_unit_test(test_removed_records_stay_on_disk_for_the_dedup_window),
        cmocka_unit_test(test_epoch_ends_after_the_gap_of_its_removed_records),
        cmocka_unit_test(test_queues_count_and_deliver_only_what_remains),
        cmocka_unit_test(test_work_queue_removes_acknowledged_and_rejected_messages),
        cmocka_unit_test(test_interest_removes_what_no_queue_needs),
        cmocka_unit_test(test_change_to_interest_keeps_earlier_records_for_a_later_queue),
        cmocka_unit_test(test_change_to_interest_removes_what_was_acknowledged),
        cmocka_unit_test(test_change_from_interest_keeps_later_records),
        cmocka_unit_test(test_interest_waits_until_the_engine_has_the_current_queues),
        cmocka_unit_test(test_internal_topic_rejects_retention_by_queues),
        cmocka_unit_test(test_alert_precedes_the_limit_of_runs),
        cmocka_unit_test(test_purge_across_many_runs_is_paced),
        cmocka_unit_test(test_loss_of_interest_across_many_runs_is_paced),
        cmocka_unit_test(test_full_set_rejects_only_a_delete_that_adds_a_run),
        cmocka_unit_test(test_full_set_delays_deliveries_of_a_work_queue_that_add_a_run),
        cmocka_unit_test(test_full_set_delays_removals_for_lack_of_interest),
        cmocka_unit_test(test_wiped_replica_is_repaired_from_reclaimed_segments_and_leads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
