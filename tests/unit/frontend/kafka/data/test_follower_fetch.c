/* Tests fetching from a follower in the client's rack (KIP-392) on three simulated nodes, one per rack. */
#include "node/app/node_internal.h"
#include "node/partition/internal.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 11, NODES = 3, VERSION = 12, RECORDS = 10, HEARTBEAT_MS = 200, LONG_WAIT_MS = 15000 };

static struct local_nodes cluster;
static struct client producer;
static struct kafka_client to_leader, to_follower;
static uint32_t leader, follower;
static uint8_t topic_id[16];
static struct kafka_fetch_response response;

static void one_rack_each(struct node_config *config)
{
    snprintf(config->rack, sizeof(config->rack), "rack-%u", config->node_id);
    config->heartbeat_ms = HEARTBEAT_MS;
    config->election_timeout_ms = 5 * HEARTBEAT_MS;
    config->cache_bytes = 64 * 1024;
}

/* A follower without readers learns of a commit with the next heartbeat, which may take two intervals. */
enum { COMMIT_SPREAD_MS = 4 * HEARTBEAT_MS };

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static void connect_to(struct kafka_client *c, uint32_t node)
{
    kafka_client_open(c, local_nodes_env(&cluster, node - 1), node_kafka_port(cluster.nodes[node - 1]));
}

static void add_records(unsigned count)
{
    assert_int_equal(produce(&producer, topic_id, 0, "r", count, -1, NULL), 0);
}

static void write_and_connect(void)
{
    leader = find_leader(&producer, "orders", 0, 0);
    follower = leader % NODES + 1;
    client_close(&producer);
    local_nodes_connect(&cluster, leader - 1, &producer);
    add_records(RECORDS);
    run_ms(COMMIT_SPREAD_MS);
    connect_to(&to_leader, leader);
    connect_to(&to_follower, follower);
}

static int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, NODES, one_rack_each);
    run_ms(6000); /* The nodes register their racks. */
    local_nodes_connect(&cluster, 0, &producer);
    create_topic(&producer, "orders", 1, NODES, topic_id);
    write_and_connect();
    return 0;
}

static int tear_down(void **state)
{
    client_close(&producer);
    kafka_client_close(&to_leader);
    kafka_client_close(&to_follower);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

struct query {
    uint32_t rack_of; /* The node whose rack the client states, or 0. */
    int64_t offset;
    int32_t wait_ms;
    int32_t replica_id; /* 0 stands for a consumer. */
    int32_t epoch;      /* 0 accepts any epoch. */
};

static int32_t send_fetch(struct kafka_client *c, struct query q)
{
    char rack[16] = "";
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = {.topic = kafka_string_of("orders"), .partitions = {&p, 1}};
    struct kafka_fetch_request request = kafka_fetch_request_default;
    if (q.rack_of != 0)
        snprintf(rack, sizeof(rack), "rack-%u", q.rack_of);
    p.fetch_offset = q.offset;
    p.partition_max_bytes = 1 << 20;
    p.current_leader_epoch = q.epoch != 0 ? q.epoch : -1;
    SET_ITEMS(request.topics, &topic, 1);
    request.rack_id = kafka_string_of(rack);
    request.replica_id = q.replica_id != 0 ? q.replica_id : -1;
    request.min_bytes = 1;
    request.max_wait_ms = q.wait_ms;
    return kafka_client_send(c, KAFKA_API_FETCH, VERSION, &request);
}

static const struct kafka_fetch_response_partition *await_fetch(struct kafka_client *c, int32_t correlation)
{
    kafka_client_wait(c, correlation, KAFKA_API_FETCH, VERSION, &response);
    return &response.responses.items[0].partitions.items[0];
}

static const struct kafka_fetch_response_partition *fetch(struct kafka_client *c, struct query q)
{
    return await_fetch(c, send_fetch(c, q));
}

static void assert_records(const struct kafka_fetch_response_partition *p, int64_t high_watermark)
{
    assert_int_equal(p->error_code, KAFKA_ERR_NONE);
    assert_int_equal(p->preferred_read_replica, -1);
    assert_int_equal(p->high_watermark, high_watermark);
    assert_true(p->records.size > 0);
}

TEST(test_leader_redirects_client_in_rack_of_follower_without_records)
{
    for (int64_t offset = 0; offset <= RECORDS; offset += RECORDS) {
        const struct kafka_fetch_response_partition *p =
            fetch(&to_leader, (struct query){follower, offset, .wait_ms = 10 * LONG_WAIT_MS});
        assert_int_equal(p->error_code, KAFKA_ERR_NONE);
        assert_int_equal(p->preferred_read_replica, follower);
        assert_int_equal(p->records.size, 0);
    }
    assert_records(fetch(&to_follower, (struct query){.rack_of = follower}), RECORDS);
}

TEST(test_client_outside_rack_of_follower_reads_from_leader)
{
    const struct query queries[] = {
        {.rack_of = 0}, {.rack_of = leader}, {.rack_of = 9}, {.replica_id = (int32_t)follower}};
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        assert_records(fetch(&to_leader, queries[i]), RECORDS);
        assert_int_equal(fetch(&to_follower, queries[i])->error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    }
}

TEST(test_follower_leaves_offset_beyond_its_log_to_leader)
{
    const struct query q = {follower, 100, .wait_ms = 100};
    assert_int_equal(fetch(&to_follower, q)->error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(fetch(&to_leader, q)->error_code, KAFKA_ERR_OFFSET_OUT_OF_RANGE);
}

static void delete_before(int64_t offset)
{
    struct kafka_delete_records_request_partition p = {0, .offset = offset};
    struct kafka_delete_records_request_topic topic = {kafka_string_of("orders"), {&p, 1}};
    struct kafka_delete_records_request request = {.topics = {&topic, 1}, .timeout_ms = LONG_WAIT_MS};
    struct kafka_delete_records_response deleted;
    kafka_client_call(&to_leader, KAFKA_API_DELETE_RECORDS, 2, &request, &deleted);
    run_ms(2 * HEARTBEAT_MS);
}

TEST(test_follower_serves_offset_in_deleted_skip)
{
    const int64_t floor = INT64_C(1) << 46;
    for (unsigned i = 0; i < NODES; i++) {
        const struct node *n = cluster.nodes[i];
        const struct topic_meta *topic = metadata_topic(cluster_metadata(n->cluster), "orders");
        struct partition *p = broker_partition(n->broker, topic->partitions[0].raft_group_id);
        p->floor.offset = floor;
        raft_group_check_next_offset(p->group);
    }
    run_ms(6000); /* The floor raises the term, so the leader may change. */
    kafka_client_close(&to_leader);
    kafka_client_close(&to_follower);
    write_and_connect();
    delete_before(floor);
    assert_records(fetch(&to_follower, (struct query){follower, .offset = RECORDS}), floor + RECORDS);
}

TEST(test_follower_leaves_deleted_offset_to_leader)
{
    delete_before(5);
    const struct query q = {follower, .offset = 4};
    assert_int_equal(fetch(&to_follower, q)->error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    assert_int_equal(fetch(&to_leader, q)->error_code, KAFKA_ERR_OFFSET_OUT_OF_RANGE);
    assert_records(fetch(&to_follower, (struct query){follower, .offset = 5}), RECORDS);
}

TEST(test_follower_checks_leader_epoch)
{
    assert_int_equal(fetch(&to_follower, (struct query){follower, .epoch = 1})->error_code,
                     KAFKA_ERR_FENCED_LEADER_EPOCH);
    assert_int_equal(fetch(&to_follower, (struct query){follower, .epoch = 99})->error_code,
                     KAFKA_ERR_UNKNOWN_LEADER_EPOCH);
}

/* Writes a record, and returns true if the follower has applied it 20 ms later. */
static bool follower_applies_promptly(int64_t *end)
{
    run_ms(HEARTBEAT_MS + 17);
    add_records(1);
    run_ms(20);
    int16_t error = fetch(&to_follower, (struct query){follower, .offset = ++*end})->error_code;
    assert_true(error == KAFKA_ERR_NONE || error == KAFKA_ERR_OFFSET_NOT_AVAILABLE);
    return error == KAFKA_ERR_NONE;
}

TEST(test_follower_learns_commits_promptly_only_while_it_has_readers)
{
    int64_t end = RECORDS;
    assert_false(follower_applies_promptly(&end));
    for (int i = 0; i < 20; i++)
        assert_true(follower_applies_promptly(&end));
    run_ms(3000);
    assert_false(follower_applies_promptly(&end));
}

TEST(test_follower_waits_for_offset_that_it_has_not_reached)
{
    int32_t waiting =
        send_fetch(&to_follower, (struct query){follower, RECORDS + 1, .wait_ms = LONG_WAIT_MS});
    run_ms(5000); /* The subscription to commits must outlast this. */
    add_records(2);
    uint64_t committed_ns = sim_now_ns(cluster.sim);
    assert_records(await_fetch(&to_follower, waiting), RECORDS + 2);
    assert_in_range(sim_now_ns(cluster.sim) - committed_ns, 0, 20 * NS_PER_MS);
}

TEST(test_follower_serves_records_that_have_left_its_cache)
{
    for (int i = 0; i < 20; i++)
        add_records(1000);
    run_ms(COMMIT_SPREAD_MS);
    assert_records(fetch(&to_follower, (struct query){.rack_of = follower}), RECORDS + 20000);
}

TEST(test_cut_off_follower_sends_waiting_reader_back_to_leader)
{
    int32_t waiting = send_fetch(&to_follower, (struct query){follower, RECORDS, .wait_ms = LONG_WAIT_MS});
    for (uint32_t other = 1; other <= NODES; other++)
        if (other != follower)
            sim_link_mute(cluster.hosts[follower - 1], cluster.hosts[other - 1]);
    assert_int_equal(await_fetch(&to_follower, waiting)->error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    run_ms(2 * HEARTBEAT_MS);
    assert_records(fetch(&to_leader, (struct query){.rack_of = follower}), RECORDS);
}

TEST(test_follower_with_stalled_disk_sends_waiting_reader_back_to_leader)
{
    int32_t waiting = send_fetch(&to_follower, (struct query){follower, RECORDS, .wait_ms = LONG_WAIT_MS});
    sim_disk_latency(cluster.hosts[follower - 1], 12000 * NS_PER_MS, 12000 * NS_PER_MS);
    add_records(1);
    assert_int_equal(await_fetch(&to_follower, waiting)->error_code, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    run_ms(600); /* The next ping brings the follower's verdict about its disk to the leader. */
    assert_records(fetch(&to_leader, (struct query){.rack_of = follower}), RECORDS + 1);
    sim_disk_latency(cluster.hosts[follower - 1], NS_PER_MS, NS_PER_MS);
    run_ms(12000);
}
