/* Tests that a batch waits when the node has no capacity for it, and that later batches on the same
 * connection wait behind it, however small they are. */
#include "proto/batch.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

enum { VERSION = 9, CAPACITY_BYTES = 4096, LARGE = 3000, SMALL = 10, BATCHES = 4, NO_PRODUCER = -1 };

static void limit_capacity(struct node_config *config)
{
    config->produce_bytes = CAPACITY_BYTES;
}

static int32_t send_batch(struct kafka_client *c, const char *topic, size_t value_size, int64_t producer_id,
                          int32_t sequence)
{
    static const char value[LARGE];
    const struct batch_options options = {
        BATCH_NONE, 0, producer_id, producer_id < 0 ? -1 : 0, producer_id < 0 ? -1 : sequence, 0};
    struct batch_builder builder;
    struct bytes batch;
    batch_builder_init(&builder);
    batch_builder_add(&builder, 1000, NULL, 0, value, value_size, NULL, 0);
    bytes_init(&batch);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    int32_t correlation = kafka_client_send_batch(c, VERSION, topic, &batch, -1);
    batch_builder_close(&builder);
    bytes_close(&batch);
    return correlation;
}

static void assert_response(struct kafka_client *c, int32_t correlation, int16_t error, int64_t offset)
{
    struct kafka_produce_response response;
    kafka_client_wait(c, correlation, KAFKA_API_PRODUCE, VERSION, &response);
    const struct kafka_produce_response_partition *p =
        &response.responses.items[0].partition_responses.items[0];
    assert_int_equal(p->error_code, error);
    assert_int_equal(p->base_offset, offset);
}

/* Sends four pipelined batches and checks their offsets. The first batch fills the node's capacity, so the
 * second must wait. `round` is 0 for a new producer, and 1 for a producer that the partition already
 * knows. */
static void assert_order_is_kept(struct kafka_client *c, const char *topic, int64_t producer_id,
                                 int32_t round)
{
    static const size_t sizes[BATCHES] = {LARGE, LARGE, SMALL, SMALL};
    int32_t sent[BATCHES];
    int32_t sequence = round * (BATCHES - 1);
    for (int32_t i = 0; i < BATCHES; i++)
        sent[i] = i == 0 ? send_batch(c, topic, sizes[i], NO_PRODUCER, 0)
                         : send_batch(c, topic, sizes[i], producer_id, sequence++);
    for (int32_t i = 0; i < BATCHES; i++)
        assert_response(c, sent[i], KAFKA_ERR_NONE, round * BATCHES + i);
}

TEST(test_small_batches_do_not_overtake_waiting_large_batch)
{
    struct local_nodes cluster;
    struct kafka_client c;
    local_nodes_open(&cluster, 1, limit_capacity);
    kafka_client_open(&c, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_ensure_topic(&c, "plain");
    kafka_client_ensure_topic(&c, "idempotent");
    for (int32_t round = 0; round < 2; round++) {
        assert_order_is_kept(&c, "plain", NO_PRODUCER, round);
        assert_order_is_kept(&c, "idempotent", 77, round);
    }
    kafka_client_close(&c);
    local_nodes_close(&cluster);
}

/* A batch that has timed out must not be retried: its topic name was freed with the request. */
TEST(test_waiting_batch_is_not_stored_after_timeout)
{
    /* With this sync time, capacity becomes free after the request times out but before the batch would be
     * retried. */
    enum { SYNC_NS = 2 * 1000000 };
    struct local_nodes cluster;
    struct kafka_client c;
    local_nodes_open_simulated(&cluster, 1, 1, limit_capacity);
    kafka_client_open(&c, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_ensure_topic(&c, "t");
    sim_disk_latency(cluster.hosts[0], SYNC_NS, SYNC_NS);
    int32_t first = send_batch(&c, "t", LARGE, NO_PRODUCER, 0);
    c.produce_timeout_ms = 1;
    int32_t impatient = send_batch(&c, "t", LARGE, NO_PRODUCER, 0);
    c.produce_timeout_ms = 0;
    int32_t last = send_batch(&c, "t", SMALL, NO_PRODUCER, 0);
    assert_response(&c, first, KAFKA_ERR_NONE, 0);
    assert_response(&c, impatient, KAFKA_ERR_REQUEST_TIMED_OUT, -1);
    assert_response(&c, last, KAFKA_ERR_NONE, 1);
    kafka_client_close(&c);
    local_nodes_close(&cluster);
}
