/* Tests byte-rate quotas: the accounting in isolation, and how a node delays a Kafka client that exceeds its
 * quota. */
#include "node/session/quota.h"
#include "proto/batch.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define SECOND ((uint64_t)1000000000)

/* ---- accounting ---- */

enum { RATE = 1000 };

static uint32_t charge(struct quota *q, uint64_t now_ns, const char *id, uint64_t bytes)
{
    return quota_charge(q, now_ns, id, strlen(id), RATE, bytes);
}

TEST(test_disabled_quota_delays_no_client)
{
    struct quota q;
    quota_init(&q);
    assert_int_equal(quota_charge(&q, SECOND, "a", 1, 0, UINT32_MAX), 0);
    assert_int_equal(quota_burst_bytes(0), SIZE_MAX);
    assert_int_equal(quota_burst_bytes(UINT64_MAX), SIZE_MAX);
    assert_int_equal(q.count, 0);
    quota_close(&q);
}

TEST(test_quota_delays_only_bytes_beyond_one_second_burst)
{
    struct quota q;
    quota_init(&q);
    assert_int_equal(quota_burst_bytes(RATE), RATE);
    assert_int_equal(charge(&q, 100 * SECOND, "a", RATE), 0);
    assert_int_equal(charge(&q, 100 * SECOND, "a", 250), 250);
    assert_int_equal(charge(&q, 100 * SECOND + SECOND / 4, "a", 0), 0);
    assert_int_equal(charge(&q, 100 * SECOND + SECOND / 4, "a", 1), 1);
    /* The burst allowance is one second of the rate, however long the client was idle. */
    assert_int_equal(charge(&q, 500 * SECOND, "a", RATE + 1), 1);
    quota_close(&q);
}

TEST(test_long_term_throughput_matches_quota)
{
    struct quota q;
    uint64_t now_ns = 10 * SECOND, moved = 0;
    quota_init(&q);
    for (; now_ns < 110 * SECOND; moved += 300)
        now_ns += (uint64_t)charge(&q, now_ns, "a", 300) * 1000000 + 1;
    assert_in_range(moved, 100 * RATE, 101 * RATE + 300);
    quota_close(&q);
}

TEST(test_quota_caps_each_delay_and_keeps_remaining_debt)
{
    struct quota q;
    quota_init(&q);
    assert_int_equal(charge(&q, SECOND, "a", 26 * RATE), QUOTA_WAIT_MAX_MS);
    assert_int_equal(charge(&q, 11 * SECOND, "a", 0), QUOTA_WAIT_MAX_MS);
    assert_int_equal(charge(&q, 21 * SECOND, "a", 0), 5000);
    assert_int_equal(charge(&q, 26 * SECOND, "a", 0), 0);
    quota_close(&q);
}

TEST(test_quota_is_tracked_per_client_id)
{
    struct quota q;
    quota_init(&q);
    assert_int_equal(charge(&q, SECOND, "a", 3 * RATE), 2000);
    assert_int_equal(charge(&q, SECOND, "b", RATE), 0);
    assert_int_equal(charge(&q, SECOND, "", RATE), 0);
    /* A null client id shares the quota of the empty id. */
    assert_int_equal(quota_charge(&q, SECOND, NULL, 0, RATE, RATE), 1000);
    quota_close(&q);
}

TEST(test_quota_limits_tracked_clients_and_id_length)
{
    struct quota q;
    char id[QUOTA_ID_MAX + 45];
    quota_init(&q);
    for (unsigned i = 0; i < QUOTA_CLIENTS_MAX + 10; i++) {
        snprintf(id, sizeof(id), "%u", i);
        charge(&q, SECOND, id, 2 * RATE);
    }
    assert_int_equal(q.count, QUOTA_CLIENTS_MAX);
    assert_int_equal(charge(&q, SECOND, id, 0), 1000);
    assert_int_equal(charge(&q, 10 * SECOND, "late", 1), 0);
    assert_int_equal(q.count, 1); /* Clients without debt were evicted. */
    memset(id, 'x', sizeof(id));
    assert_int_equal(quota_charge(&q, 10 * SECOND, id, sizeof(id), RATE, 2 * RATE), 1000);
    assert_int_equal(quota_charge(&q, 10 * SECOND, id, QUOTA_ID_MAX, RATE, 0), 1000);
    quota_close(&q);
}

TEST(test_remaining_wait_shrinks_with_higher_rate_and_stays_with_lower_rate)
{
    struct quota q;
    quota_init(&q);
    assert_int_equal(charge(&q, SECOND, "a", 9 * RATE), 8000);
    assert_int_equal(quota_charge(&q, SECOND, "a", 1, 4 * RATE, 0), 2000);
    assert_int_equal(quota_charge(&q, SECOND, "a", 1, 1, 0), 2000);
    assert_int_equal(quota_charge(&q, SECOND, "a", 1, 1, 1), 3000);
    quota_close(&q);
}

/* ---- a node with a simulated clock ---- */

enum {
    QUOTA_BYTES_PER_S = 256 * 1024,
    BATCH_BYTES = 320 * 1024,
    /* The delay that the batch alone causes. The real delay is slightly longer, because the whole request is
     * charged. */
    DELAY_MIN_MS = 1000 * (BATCH_BYTES - QUOTA_BYTES_PER_S) / QUOTA_BYTES_PER_S,
    DELAY_MAX_MS = DELAY_MIN_MS + 10,
    SEED = 42,
    /* Maximum duration of an undelayed request, including network latency. */
    UNDELAYED_MS = 20,
};

static const char topic_name[] = "metered";
static struct local_nodes cluster;

static void set_quotas(struct node_config *config)
{
    config->quota_produce_bytes_per_s = QUOTA_BYTES_PER_S;
    config->quota_fetch_bytes_per_s = QUOTA_BYTES_PER_S;
}

static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, 1, set_quotas);
    return 0;
}

static void open_client(struct kafka_client *c)
{
    kafka_client_open(c, cluster.env, node_kafka_port(cluster.nodes[0]));
}

/* Builds a batch of one record with a value of `value_size` bytes. */
static void make_large_batch(struct bytes *out, size_t value_size)
{
    static const struct batch_options plain = {BATCH_NONE, 0, -1, -1, -1, 0};
    struct batch_builder builder;
    void *value = calloc(1, value_size);
    batch_builder_init(&builder);
    batch_builder_add(&builder, 0, NULL, 0, value, value_size, NULL, 0);
    bytes_init(out);
    assert_int_equal(batch_builder_finish(&builder, &plain, out), 0);
    batch_builder_close(&builder);
    free(value);
}

static int32_t send_produce(struct kafka_client *c, int16_t acks, size_t bytes)
{
    struct bytes batch;
    make_large_batch(&batch, bytes);
    int32_t correlation = kafka_client_send_batch(c, 9, topic_name, &batch, acks);
    bytes_close(&batch);
    return correlation;
}

static int32_t produce_bytes(struct kafka_client *c, size_t bytes)
{
    struct kafka_produce_response response;
    kafka_client_wait(c, send_produce(c, -1, bytes), KAFKA_API_PRODUCE, 9, &response);
    assert_int_equal(response.responses.items[0].partition_responses.items[0].error_code, 0);
    return response.throttle_time_ms;
}

static void fetch_all(struct kafka_client *c, struct kafka_fetch_response *response)
{
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    p.partition_max_bytes = 64 * 1024 * 1024;
    topic.topic = kafka_string_of(topic_name);
    SET_ITEMS(topic.partitions, &p, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_FETCH, 11, &request, response);
}

static void request_api_versions(struct kafka_client *c)
{
    struct kafka_api_versions_request request = kafka_api_versions_request_default;
    struct kafka_api_versions_response response;
    kafka_client_call(c, KAFKA_API_API_VERSIONS, 0, &request, &response);
}

static uint64_t elapsed_ms(uint64_t since_ns)
{
    return (env_clock_ns(cluster.env) - since_ns) / 1000000;
}

TEST_WITH(test_produce_over_quota_succeeds_and_delays_next_request, setup, local_nodes_tear_down)
{
    struct kafka_client c;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    uint64_t start_ns = env_clock_ns(cluster.env);
    uint64_t wait_ms = (uint64_t)produce_bytes(&c, BATCH_BYTES);
    assert_in_range(wait_ms, DELAY_MIN_MS, DELAY_MAX_MS);
    assert_in_range(elapsed_ms(start_ns), 0, UNDELAYED_MS);
    request_api_versions(&c);
    assert_in_range(elapsed_ms(start_ns), wait_ms, wait_ms + UNDELAYED_MS);
    kafka_client_close(&c);
}

TEST_WITH(test_acks_0_produce_delays_next_request_when_over_quota, setup, local_nodes_tear_down)
{
    struct kafka_client c;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    uint64_t start_ns = env_clock_ns(cluster.env);
    send_produce(&c, 0, BATCH_BYTES);
    request_api_versions(&c);
    assert_in_range(elapsed_ms(start_ns), DELAY_MIN_MS, DELAY_MAX_MS + UNDELAYED_MS);
    kafka_client_close(&c);
}

TEST_WITH(test_fetch_size_is_limited_to_one_second_of_quota, setup, local_nodes_tear_down)
{
    struct kafka_client c;
    struct kafka_fetch_response response;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    produce_bytes(&c, BATCH_BYTES);
    produce_bytes(&c, 100);
    uint64_t start_ns = env_clock_ns(cluster.env);
    fetch_all(&c, &response);
    uint64_t wait_ms = (uint64_t)response.throttle_time_ms;
    assert_in_range(response.responses.items[0].partitions.items[0].records.size, BATCH_BYTES,
                    BATCH_BYTES + 200);
    assert_in_range(wait_ms, DELAY_MIN_MS, DELAY_MAX_MS);
    request_api_versions(&c);
    assert_in_range(elapsed_ms(start_ns), wait_ms, wait_ms + UNDELAYED_MS);
    kafka_client_close(&c);
}

/* The client ignores throttle_time_ms and always has another request in flight. */
TEST_WITH(test_client_ignoring_throttle_time_is_held_to_its_rate, setup, local_nodes_tear_down)
{
    enum { BATCHES = 40, EXPECTED_MS = 1000 * BATCHES * (BATCH_BYTES / 64) / (QUOTA_BYTES_PER_S / 64) };
    struct kafka_client c;
    struct kafka_produce_response response;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    uint64_t start_ns = env_clock_ns(cluster.env);
    int32_t next = send_produce(&c, -1, BATCH_BYTES);
    for (unsigned i = 1; i < BATCHES; i++) {
        int32_t correlation = next;
        next = send_produce(&c, -1, BATCH_BYTES);
        kafka_client_wait(&c, correlation, KAFKA_API_PRODUCE, 9, &response);
    }
    kafka_client_wait(&c, next, KAFKA_API_PRODUCE, 9, &response);
    request_api_versions(&c);
    assert_in_range(elapsed_ms(start_ns), EXPECTED_MS - QUOTA_BURST_MS, EXPECTED_MS + 2 * QUOTA_BURST_MS);
    kafka_client_close(&c);
}

TEST_WITH(test_quota_delays_only_the_connection_that_exceeded_it, setup, local_nodes_tear_down)
{
    struct kafka_client over, other;
    open_client(&over);
    open_client(&other);
    kafka_client_ensure_topic(&over, topic_name);
    assert_in_range(produce_bytes(&over, BATCH_BYTES), DELAY_MIN_MS, DELAY_MAX_MS);
    uint64_t start_ns = env_clock_ns(cluster.env);
    request_api_versions(&other); /* This connection has the same client id but has transferred no records. */
    assert_in_range(elapsed_ms(start_ns), 0, UNDELAYED_MS);
    kafka_client_close(&over);
    kafka_client_close(&other);
}

static void set_small_quota(struct node_config *config)
{
    config->quota_produce_bytes_per_s = BATCH_BYTES / 32;
    config->shutdown_timeout_ms = 2 * QUOTA_WAIT_MAX_MS;
}

static int setup_small(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, 1, set_small_quota);
    return 0;
}

TEST_WITH(test_shutdown_does_not_wait_for_throttled_client, setup_small, local_nodes_tear_down)
{
    struct kafka_client c;
    struct kafka_produce_response response;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    int32_t first = send_produce(&c, -1, BATCH_BYTES);
    send_produce(&c, 0, 100); /* The node receives this request and delays it. */
    kafka_client_wait(&c, first, KAFKA_API_PRODUCE, 9, &response);
    assert_int_equal(response.throttle_time_ms, QUOTA_WAIT_MAX_MS);
    uint64_t start_ns = env_clock_ns(cluster.env);
    local_nodes_stop_node(&cluster, 0, true);
    assert_in_range(elapsed_ms(start_ns), 0, QUOTA_WAIT_MAX_MS - 1);
    kafka_client_wait_end(&c);
    kafka_client_close(&c);
}

/* Shutdown resumes reading from the throttled connection. The invalid request then closes that connection
 * while the node is iterating over its connection list. */
TEST_WITH(test_shutdown_succeeds_when_throttled_client_has_sent_invalid_request, setup_small,
          local_nodes_tear_down)
{
    static const unsigned char unknown_api[] = {0, 0, 0, 10, 0x7f, 0, 0, 0, 0, 0, 0, 9, 0xff, 0xff};
    struct kafka_client c;
    struct kafka_produce_response response;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    int32_t first = send_produce(&c, -1, BATCH_BYTES);
    kafka_client_send_bytes(&c, unknown_api, sizeof(unknown_api));
    kafka_client_wait(&c, first, KAFKA_API_PRODUCE, 9, &response);
    local_nodes_stop_node(&cluster, 0, true);
    kafka_client_wait_end(&c);
    kafka_client_close(&c);
}

/* Each request takes three times the longest single delay to pay for. */
enum { LARGE_RATE = 10 * 1024, LARGE_BYTES = 30 * LARGE_RATE, LARGE_MS = 30 * 1000, CLIENTS = 4 };

static void set_large_quotas(struct node_config *config)
{
    config->quota_produce_bytes_per_s = config->quota_fetch_bytes_per_s = LARGE_RATE;
}

static int setup_large(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, 1, set_large_quotas);
    return 0;
}

TEST_WITH(test_produce_quota_holds_for_large_requests_on_many_connections, setup_large, local_nodes_tear_down)
{
    struct kafka_client c[CLIENTS];
    for (unsigned i = 0; i < CLIENTS; i++)
        open_client(&c[i]);
    kafka_client_ensure_topic(&c[0], topic_name);
    for (unsigned i = 0; i < 2 * CLIENTS; i++)
        send_produce(&c[i % CLIENTS], -1, LARGE_BYTES);
    /* One request passes in each period. All responses have the same size. */
    size_t response_bytes = 0;
    for (unsigned period = 1; period <= CLIENTS; period++) {
        run_loop_for(cluster.env, period == 1 ? LARGE_MS - 2 * QUOTA_BURST_MS : LARGE_MS);
        size_t bytes = 0;
        for (unsigned i = 0; i < CLIENTS; i++)
            bytes += c[i].input.size;
        if (period == 1) {
            assert_int_equal((c[0].input.size > 0) + (c[1].input.size > 0) + (c[2].input.size > 0) +
                                 (c[3].input.size > 0),
                             1);
            response_bytes = bytes;
        }
        assert_int_equal(bytes, period * response_bytes);
    }
    for (unsigned i = 0; i < CLIENTS; i++)
        kafka_client_close(&c[i]);
}

TEST_WITH(test_fetch_quota_holds_for_client_that_reconnects, setup_large, local_nodes_tear_down)
{
    struct kafka_client c;
    struct kafka_fetch_response response;
    unsigned batches = 0;
    open_client(&c);
    kafka_client_ensure_topic(&c, topic_name);
    produce_bytes(&c, LARGE_BYTES);
    for (uint64_t start_ns = env_clock_ns(cluster.env); elapsed_ms(start_ns) < 3 * LARGE_MS / 2;) {
        kafka_client_close(&c);
        open_client(&c);
        fetch_all(&c, &response);
        assert_true(response.throttle_time_ms > 0);
        batches += response.responses.items[0].partitions.items[0].records.size > 0;
        run_loop_for(cluster.env, 1000);
    }
    assert_int_equal(batches, 2);
    kafka_client_close(&c);
}
