/* Tests that expensive requests from one Kafka client do not delay other clients. The clock is simulated. */
#include "node/app/node_internal.h"
#include "node/env/env_ops.h"
#include "node/frontend/kafka/connection/kafka_frontend.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

enum {
    SEED = 42,
    LONG_LIST = KAFKA_REQUEST_MAX_COUNT - 1,
    LIST_VERSION = 7,
    READ_NS = 100000,
    WAIT_MS = 20000
};

static struct kafka_node node;
static struct kafka_client greedy;
static struct server *server;

static void adjust(struct node_config *config)
{
    config->cache_bytes = 64 * 1024;
}

static void connect_to_node(struct kafka_client *c)
{
    kafka_client_open(c, node.cluster.env, node_kafka_port(node.cluster.nodes[0]));
}

static int set_up(void **state)
{
    *state = &node;
    local_nodes_open_simulated(&node.cluster, SEED, 1, adjust);
    server = &node.cluster.nodes[0]->server;
    connect_to_node(&node.client);
    connect_to_node(&greedy);
    kafka_client_ensure_topic(&node.client, "t");
    kafka_node_produce(&node, "t", 1);
    kafka_node_produce(&node, "t", 10000); /* This evicts the first record from the cache. */
    sim_disk_read_latency(node.cluster.hosts[0], READ_NS);
    return 0;
}

static int tear_down(void **state)
{
    if (!greedy.wire.closed)
        kafka_client_close(&greedy);
    return kafka_node_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

/* ---- lookups by timestamp ---- */

static int32_t send_searches(struct kafka_client *c, int32_t count)
{
    static struct kafka_list_offsets_request_partition partitions[LONG_LIST];
    struct kafka_list_offsets_request_topic topic = {kafka_string_of("t"), {partitions, count}};
    struct kafka_list_offsets_request request = kafka_list_offsets_request_default;

    for (int32_t i = 0; i < count; i++)
        partitions[i] = (struct kafka_list_offsets_request_partition){0, -1, 0};
    SET_ITEMS(request.topics, &topic, 1);
    return kafka_client_send(c, KAFKA_API_LIST_OFFSETS, LIST_VERSION, &request);
}

static void assert_searches(struct kafka_client *c, int32_t correlation, int32_t count, int16_t error)
{
    struct kafka_list_offsets_response response;

    kafka_client_wait(c, correlation, KAFKA_API_LIST_OFFSETS, LIST_VERSION, &response);
    assert_int_equal(response.topics.items[0].partitions.count, count);
    for (int32_t i = 0; i < count; i++) {
        assert_int_equal(response.topics.items[0].partitions.items[i].error_code, error);
        assert_int_equal(response.topics.items[0].partitions.items[i].offset, error == 0 ? 0 : -1);
    }
}

static void search(int32_t count, int16_t error)
{
    assert_searches(&node.client, send_searches(&node.client, count), count, error);
}

static bool has_request(void *data)
{
    (void)data;
    return server->live_requests > 0;
}

static bool has_one_connection(void *data)
{
    (void)data;
    return server->connection_count == 1;
}

static int32_t begin_long_search(void)
{
    int32_t correlation = send_searches(&greedy, LONG_LIST);
    run_until(node.cluster.env, has_request, NULL, WAIT_MS);
    return correlation;
}

TEST(test_single_timestamp_lookup_does_not_wait_for_another_clients_long_request)
{
    int32_t correlation = begin_long_search();
    search(1, KAFKA_ERR_NONE);
    assert_int_equal(server->live_requests, 1);
    assert_searches(&greedy, correlation, LONG_LIST, KAFKA_ERR_NONE);
}

TEST(test_timestamp_lookups_stop_when_client_disconnects)
{
    uint64_t from_ns = sim_now_ns(node.cluster.sim);
    begin_long_search();
    kafka_client_close(&greedy);
    run_until(node.cluster.env, has_one_connection, NULL, WAIT_MS);
    search(1, KAFKA_ERR_NONE);
    assert_int_equal(server->requests_bytes, 0);
    assert_in_range((sim_now_ns(node.cluster.sim) - from_ns) / READ_NS, 0, LONG_LIST / 100);
}

TEST(test_long_list_offsets_request_is_rejected_when_it_exceeds_memory_limit)
{
    int32_t correlation = begin_long_search();
    node.cluster.nodes[0]->config.requests_bytes = server->requests_bytes * 3 / 2;
    search(LONG_LIST, KAFKA_ERR_REQUEST_TIMED_OUT);
    assert_searches(&greedy, correlation, LONG_LIST, KAFKA_ERR_NONE);
    search(LONG_LIST, KAFKA_ERR_NONE);
}

/* ---- queued requests ---- */

enum { QUEUED = 100 };

static const struct env_ops *simulated_ops;

static uint64_t listings(void)
{
    return kafka_frontend(server)->requests[KAFKA_API_LIST_GROUPS];
}

/* Returns the simulated time plus one millisecond for each ListGroups request that the node has served. */
static uint64_t clock_with_listings_ns(struct env *env)
{
    return simulated_ops->clock_ns(env) + listings() * NS_PER_MS;
}

static int32_t send_waiting_fetch(struct kafka_client *c)
{
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = {.topic = kafka_string_of("t"), .partitions = {&p, 1}};
    struct kafka_fetch_request request = kafka_fetch_request_default;

    p.fetch_offset = kafka_node_produce(&node, "t", 1) + 1;
    p.partition_max_bytes = 1024;
    request.min_bytes = 1;
    request.max_wait_ms = 500;
    SET_ITEMS(request.topics, &topic, 1);
    return kafka_client_send(c, KAFKA_API_FETCH, 11, &request);
}

struct progress {
    uint64_t seen, max_per_iteration;
};

static bool all_are_listed(void *data)
{
    struct progress *p = data;
    if (listings() - p->seen > p->max_per_iteration)
        p->max_per_iteration = listings() - p->seen;
    p->seen = listings();
    return p->seen == QUEUED;
}

TEST(test_requests_queued_behind_long_poll_span_several_loop_iterations)
{
    struct kafka_list_groups_request request = kafka_list_groups_request_default;
    struct kafka_list_groups_response listed;
    struct kafka_fetch_response fetched;
    struct progress progress = {0};
    static struct env_ops ops;

    int32_t fetch = send_waiting_fetch(&greedy);
    for (int i = 0; i < QUEUED; i++)
        kafka_client_send(&greedy, KAFKA_API_LIST_GROUPS, 4, &request);
    simulated_ops = server->env->ops;
    ops = *simulated_ops;
    ops.clock_ns = clock_with_listings_ns;
    server->env->ops = &ops;
    run_until(node.cluster.env, all_are_listed, &progress, WAIT_MS);
    server->env->ops = simulated_ops;
    assert_in_range(progress.max_per_iteration, 1, 10);
    kafka_client_wait(&greedy, fetch, KAFKA_API_FETCH, 11, &fetched);
    for (int32_t i = 1; i <= QUEUED; i++)
        kafka_client_wait(&greedy, fetch + i, KAFKA_API_LIST_GROUPS, 4, &listed);
    /* The node reads from the connection again. */
    kafka_client_call(&greedy, KAFKA_API_LIST_GROUPS, 4, &request, &listed);
}

/* ---- consumers that do not read ---- */

enum { STALLED = 40, CLIENTS_BYTES = 2 * 1024 * 1024, LARGE_BATCH_RECORDS = 40000, MAX_EMPTY_FETCHES = 20 };

static int32_t send_fetch(struct kafka_client *c, int64_t offset)
{
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = {.topic = kafka_string_of("t"), .partitions = {&p, 1}};
    struct kafka_fetch_request request = kafka_fetch_request_default;

    p.fetch_offset = offset;
    p.partition_max_bytes = 1024;
    SET_ITEMS(request.topics, &topic, 1);
    return kafka_client_send(c, KAFKA_API_FETCH, 11, &request);
}

static size_t fetch_size(int64_t offset)
{
    struct kafka_fetch_response response;
    kafka_client_wait(&node.client, send_fetch(&node.client, offset), KAFKA_API_FETCH, 11, &response);
    assert_int_equal(response.responses.items[0].partitions.items[0].error_code, KAFKA_ERR_NONE);
    return (size_t)response.responses.items[0].partitions.items[0].records.size;
}

TEST(test_consumers_that_do_not_read_stay_within_memory_limit_and_yield_to_others)
{
    static struct kafka_client stalled[STALLED];
    int64_t offset = kafka_node_produce(&node, "t", LARGE_BATCH_RECORDS);
    size_t batch_bytes = fetch_size(offset);
    node.cluster.nodes[0]->config.clients_bytes = CLIENTS_BYTES;
    for (int i = 0; i < STALLED; i++) {
        connect_to_node(&stalled[i]);
        env_stream_read_stop(stalled[i].wire.stream);
    }
    for (int i = 0; i < STALLED; i++)
        send_fetch(&stalled[i], offset);
    run_loop_for(node.cluster.env, 2 * STALLED_OUTPUT_MS);
    assert_in_range(server_buffered_bytes(server), CLIENTS_BYTES, CLIENTS_BYTES + 2 * batch_bytes);
    assert_int_equal(server->connection_count, STALLED + 2); /* No other client has needed the memory. */

    for (int empty = 0; fetch_size(offset) != batch_bytes; empty++)
        assert_true(empty < MAX_EMPTY_FETCHES);
    assert_in_range(server->connection_count, 2, STALLED + 1);
    assert_int_equal(server->read_queue.reserved_bytes, 0);
    for (int i = 0; i < STALLED; i++)
        kafka_client_close(&stalled[i]);
}
