/* Tests the limits that Kafka requests carry: Fetch response sizes and timeouts. The clock is simulated. */
#include "proto/batch.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { TOPICS = 6, BATCHES = 4, CACHE_BYTES = 64 * 1024, NO_LIMIT = INT32_MAX };

/* The record size of each topic. Each topic has BATCHES batches of one record. The large batches are no
 * longer cached, so reads complete out of order. */
static const size_t value_bytes[TOPICS] = {30000, 100, 30000, 5000, 70000, 100};
static const char *const names[TOPICS] = {"t0", "t1", "t2", "t3", "t4", "t5"};

static struct local_nodes cluster;
static struct kafka_client client;
static int32_t batch_bytes[TOPICS];

static void small_cache(struct node_config *config)
{
    config->cache_bytes = CACHE_BYTES;
}

static void fill_topic(unsigned topic)
{
    static const struct batch_options plain = {BATCH_NONE, 0, -1, -1, -1, 0};
    struct kafka_produce_response response;
    struct batch_builder builder;
    struct bytes batch;
    void *value = calloc(1, value_bytes[topic]);
    batch_builder_init(&builder);
    batch_builder_add(&builder, 0, NULL, 0, value, value_bytes[topic], NULL, 0);
    bytes_init(&batch);
    assert_int_equal(batch_builder_finish(&builder, &plain, &batch), 0);
    batch_builder_close(&builder);
    free(value);
    batch_bytes[topic] = (int32_t)batch.size;
    kafka_client_ensure_topic(&client, names[topic]);
    for (unsigned i = 0; i < BATCHES; i++) {
        int32_t correlation = kafka_client_send_batch(&client, 9, names[topic], &batch, -1);
        kafka_client_wait(&client, correlation, KAFKA_API_PRODUCE, 9, &response);
        assert_int_equal(response.responses.items[0].partition_responses.items[0].error_code, 0);
    }
    bytes_close(&batch);
}

static int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, 1, small_cache);
    kafka_client_open(&client, cluster.env, node_kafka_port(cluster.nodes[0]));
    for (unsigned i = 0; i < TOPICS; i++)
        fill_topic(i);
    return 0;
}

static int tear_down(void **state)
{
    kafka_client_close(&client);
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

struct fetch {
    int32_t max_bytes, partition_max_bytes, min_bytes, max_wait_ms;
    int64_t offsets[TOPICS];
    int32_t sizes[TOPICS]; /* Output: the bytes returned for each topic. */
};

static int32_t send_fetch(const struct fetch *f)
{
    struct kafka_fetch_request_topic topics[TOPICS];
    struct kafka_fetch_request_partition partitions[TOPICS];
    struct kafka_fetch_request request = kafka_fetch_request_default;
    for (unsigned i = 0; i < TOPICS; i++) {
        partitions[i] = kafka_fetch_request_partition_default;
        partitions[i].fetch_offset = f->offsets[i];
        partitions[i].partition_max_bytes = f->partition_max_bytes;
        topics[i] = kafka_fetch_request_topic_default;
        topics[i].topic = kafka_string_of(names[i]);
        SET_ITEMS(topics[i].partitions, &partitions[i], 1);
    }
    SET_ITEMS(request.topics, topics, TOPICS);
    request.max_bytes = f->max_bytes;
    request.min_bytes = f->min_bytes;
    request.max_wait_ms = f->max_wait_ms;
    return kafka_client_send(&client, KAFKA_API_FETCH, 11, &request);
}

/* Sends the fetch and returns the total size of the records in the response. */
static int32_t fetch(struct fetch *f)
{
    struct kafka_fetch_response response;
    int32_t total = 0;
    kafka_client_wait(&client, send_fetch(f), KAFKA_API_FETCH, 11, &response);
    for (unsigned i = 0; i < TOPICS; i++) {
        const struct kafka_fetch_response_partition *p = &response.responses.items[i].partitions.items[0];
        assert_int_equal(p->error_code, KAFKA_ERR_NONE);
        assert_int_equal(p->high_watermark, BATCHES);
        f->sizes[i] = p->records.size;
        total += p->records.size;
    }
    return total;
}

static int32_t larger(int32_t a, int32_t b)
{
    return a > b ? a : b;
}

static void check_limits(struct fetch *f)
{
    int32_t total = fetch(f);
    unsigned first = 0;
    while (f->offsets[first] == BATCHES)
        first++;
    assert_in_range(total, batch_bytes[first], larger(f->max_bytes, batch_bytes[first]));
    assert_in_range(f->sizes[first], batch_bytes[first], larger(f->partition_max_bytes, batch_bytes[first]));
    for (unsigned i = first + 1; i < TOPICS; i++)
        assert_in_range(f->sizes[i], 0, larger(f->partition_max_bytes, 0));
}

TEST(test_fetch_exceeds_size_limits_only_for_its_first_batch)
{
    static const int32_t limits[] = {-1, 0, 1, 200, 6000, 31000, 40000, 65000, 100000, 200000, NO_LIMIT};
    enum { LIMITS = sizeof(limits) / sizeof(limits[0]) };
    for (unsigned first = 0; first < TOPICS; first++) {
        for (unsigned i = 0; i < LIMITS * LIMITS; i++) {
            struct fetch f = {.max_bytes = limits[i / LIMITS], .partition_max_bytes = limits[i % LIMITS]};
            for (unsigned k = 0; k < first; k++)
                f.offsets[k] = BATCHES;
            check_limits(&f);
        }
    }
}

TEST(test_fetch_skips_oversized_batches_but_serves_later_partitions)
{
    struct fetch f = {.max_bytes = NO_LIMIT, .partition_max_bytes = 6000};
    fetch(&f);
    const int32_t expected[TOPICS] = {batch_bytes[0],          BATCHES * batch_bytes[1], 0, batch_bytes[3], 0,
                                      BATCHES * batch_bytes[5]};
    assert_memory_equal(f.sizes, expected, sizeof(expected));
}

TEST(test_fetch_returns_all_batches_when_they_exactly_fit_limits)
{
    struct fetch f = {.partition_max_bytes = BATCHES * batch_bytes[4]};
    for (unsigned i = 0; i < TOPICS; i++)
        f.max_bytes += BATCHES * batch_bytes[i];
    assert_int_equal(fetch(&f), f.max_bytes);
}

TEST(test_fetch_responds_at_max_wait_if_min_bytes_is_not_reached)
{
    struct fetch f = {.max_bytes = NO_LIMIT,
                      .partition_max_bytes = NO_LIMIT,
                      .min_bytes = 1000,
                      .max_wait_ms = 3000,
                      .offsets = {BATCHES, BATCHES - 1, BATCHES, BATCHES, BATCHES, BATCHES}};
    uint64_t began_ms = env_now_ms(cluster.env);
    assert_int_equal(fetch(&f), batch_bytes[1]);
    assert_in_range(env_now_ms(cluster.env) - began_ms, 3000, 3100);
}

/* The node creates only 64 topics of a request at a time. The timeout must not restart for each group of
 * 64. */
TEST_WITH(test_create_topics_applies_one_timeout_to_all_topics, NULL, NULL)
{
    enum { COUNT = 200, TIMEOUT_MS = 2000 };
    static struct kafka_create_topics_request_topic topics[COUNT];
    static char many[COUNT][16];
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct kafka_create_topics_response response;
    struct local_nodes three;
    struct kafka_client c;
    for (unsigned i = 0; i < COUNT; i++) {
        snprintf(many[i], sizeof(many[i]), "many-%u", i);
        topics[i] = kafka_create_topics_request_topic_default;
        topics[i].name = kafka_string_of(many[i]);
        topics[i].num_partitions = topics[i].replication_factor = 1;
    }
    SET_ITEMS(request.topics, topics, COUNT);
    request.timeout_ms = TIMEOUT_MS;
    local_nodes_open_simulated(&three, 1, 3, NULL);
    local_nodes_stop_node(&three, 1, false);
    local_nodes_stop_node(&three, 2, false);
    kafka_client_open(&c, three.env, node_kafka_port(three.nodes[0]));
    uint64_t began_ms = env_now_ms(three.env);
    kafka_client_call(&c, KAFKA_API_CREATE_TOPICS, 7, &request, &response);
    assert_in_range(env_now_ms(three.env) - began_ms, TIMEOUT_MS / 2, TIMEOUT_MS + 500);
    for (unsigned i = 0; i < COUNT; i++)
        assert_int_not_equal(response.topics.items[i].error_code, KAFKA_ERR_NONE);
    kafka_client_close(&c);
    local_nodes_close(&three);
}
