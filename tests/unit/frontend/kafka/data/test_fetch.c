/* Tests Kafka fetches that the node cuts short: at its limit on the size, and on a slow disk after half a
 * second. The clock is simulated. */
#include "node/service/data/fetch.h"
#include "proto/batch.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum {
    SEED = 42,
    TOPICS = 40,
    CACHE_BYTES = 64 * 1024,
    READ_MS = 100,
    READ_PASS_MAX_MS = 500, /* Equals PASS_MAX_MS in service/data/fetch_pass.c. */
};

static struct local_nodes cluster;
static struct kafka_client client;
static char names[TOPICS][16];

static void small_cache(struct node_config *config)
{
    config->cache_bytes = CACHE_BYTES;
}

/* Produces one record with a value of `value_size` bytes. */
static void produce_bytes(const char *name, size_t value_size)
{
    static const struct batch_options plain = {BATCH_NONE, 0, -1, -1, -1, 0};
    struct kafka_produce_response response;
    struct batch_builder builder;
    struct bytes batch;
    void *value = calloc(1, value_size);
    batch_builder_init(&builder);
    batch_builder_add(&builder, 0, NULL, 0, value, value_size, NULL, 0);
    bytes_init(&batch);
    assert_int_equal(batch_builder_finish(&builder, &plain, &batch), 0);
    batch_builder_close(&builder);
    free(value);
    kafka_client_wait(&client, kafka_client_send_batch(&client, 9, name, &batch, -1), KAFKA_API_PRODUCE, 9,
                      &response);
    assert_int_equal(response.responses.items[0].partition_responses.items[0].error_code, 0);
    bytes_close(&batch);
}

/* Gives each topic one record, and evicts it from the cache with a second, larger record. */
static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, 1, small_cache);
    kafka_client_open(&client, cluster.env, node_kafka_port(cluster.nodes[0]));
    for (unsigned i = 0; i < TOPICS; i++) {
        snprintf(names[i], sizeof(names[i]), "old-%u", i);
        kafka_client_ensure_topic(&client, names[i]);
        produce_bytes(names[i], 1000);
        produce_bytes(names[i], CACHE_BYTES + 1);
    }
    return 0;
}

static int teardown(void **state)
{
    kafka_client_close(&client);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(setup, teardown);

/* Fetches all topics starting at index `first`. Asserts that the topics with records come first in the
 * response, and returns their number. */
static unsigned fetch_from(unsigned first, int32_t min_bytes)
{
    static struct kafka_fetch_request_topic topics[TOPICS];
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_response response;
    unsigned with_records = 0;
    p.partition_max_bytes = 2000; /* Only the first batch fits. */
    for (unsigned i = first; i < TOPICS; i++) {
        topics[i] = kafka_fetch_request_topic_default;
        topics[i].topic = kafka_string_of(names[i]);
        SET_ITEMS(topics[i].partitions, &p, 1);
    }
    SET_ITEMS(request.topics, topics + first, (int32_t)(TOPICS - first));
    request.min_bytes = min_bytes;
    request.max_bytes = 8 << 20;
    request.max_wait_ms = 10000;
    kafka_client_close(&client); /* Only the first fetch of a connection is sure to keep its order. */
    kafka_client_open(&client, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_call(&client, KAFKA_API_FETCH, 11, &request, &response);
    for (int32_t i = 0; i < response.responses.count; i++) {
        const struct kafka_fetch_response_partition *result =
            &response.responses.items[i].partitions.items[0];
        assert_int_equal(result->error_code, KAFKA_ERR_NONE);
        if (result->records.size > 0)
            assert_int_equal(with_records++, i);
    }
    return with_records;
}

static uint64_t elapsed_ms(uint64_t since_ns)
{
    return (env_clock_ns(cluster.env) - since_ns) / 1000000;
}

TEST(test_fetch_returns_partial_results_when_disk_is_slow)
{
    sim_disk_read_latency(cluster.hosts[0], READ_MS * UINT64_C(1000000));
    unsigned fetches = 0;
    for (unsigned first = 0; first < TOPICS; fetches++) {
        uint64_t start_ns = env_clock_ns(cluster.env);
        unsigned n = fetch_from(first, 1);
        assert_true(n > 0);
        first += n;
        assert_true(first == TOPICS || elapsed_ms(start_ns) >= READ_PASS_MAX_MS);
        assert_in_range(elapsed_ms(start_ns), 0, READ_PASS_MAX_MS + 3 * READ_MS);
    }
    assert_true(fetches > 1);
}

/* The time limit applies only after the first records have been read, so a slow disk causes no empty
 * response. */
TEST(test_fetch_waits_for_first_records_even_when_disk_is_very_slow)
{
    sim_disk_read_latency(cluster.hosts[0], 2 * READ_PASS_MAX_MS * UINT64_C(1000000));
    unsigned n = fetch_from(0, 1);
    assert_in_range(n, 1, TOPICS - 1);
}

enum { BACKLOGS = 8, BACKLOG_BYTES = 1000 * 1000 };

/* Fetches the same partitions in the same order, without a session. Returns a bit for each with records. */
static unsigned fetch_backlogs(int32_t max_bytes)
{
    struct kafka_fetch_request_topic topics[BACKLOGS];
    struct kafka_fetch_request_partition p = kafka_fetch_request_partition_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    struct kafka_fetch_response response;
    unsigned served = 0;
    p.fetch_offset = 2;
    p.partition_max_bytes = 1 << 20;
    for (unsigned i = 0; i < BACKLOGS; i++)
        topics[i] = (struct kafka_fetch_request_topic){kafka_string_of(names[i]), .partitions = {&p, 1}};
    SET_ITEMS(request.topics, topics, BACKLOGS);
    request.max_bytes = max_bytes;
    kafka_client_call(&client, KAFKA_API_FETCH, 11, &request, &response);
    assert_int_equal(response.responses.count, BACKLOGS);
    for (unsigned i = 0; i < BACKLOGS; i++) {
        const struct kafka_fetch_response_topic *t = &response.responses.items[i];
        for (unsigned k = 0; k < BACKLOGS; k++)
            served |= (unsigned)(kafka_string_is(t->topic, names[k]) && t->partitions.items->records.size > 0)
                      << k;
    }
    return served;
}

TEST(test_size_limit_of_node_starves_no_partition)
{
    assert_true(BACKLOGS * BACKLOG_BYTES > FETCH_MAX_BYTES);
    for (unsigned i = 0; i < BACKLOGS; i++)
        produce_bytes(names[i], BACKLOG_BYTES);
    for (unsigned i = 0; i < 5; i++) /* At the client's own limit, its order decides (KIP-74). */
        assert_int_equal(fetch_backlogs(2 << 20), 0x3);
    unsigned served = 0;
    for (unsigned i = 0; i < 20; i++)
        served |= fetch_backlogs(10 << 20);
    assert_int_equal(served, (1 << BACKLOGS) - 1);
}
