/* Tests idempotent producers over the Kafka protocol: pipelined batches behind a rejection, the first batch
 * of a producer, expiry, and the memory limit. Nodes run on simulated hosts. */
#include "node/frontend/kafka/connection/unacked.h"
#include "node/partition/producers/producer_state.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

#include "tests/runner/c_test.h"

enum {
    VERSION = 9,
    NODES = 3,
    MINUTE_MS = 60 * 1000,
    DAY_MS = 24 * 60 * MINUTE_MS,
    PRODUCER_LIMIT = 256,
    RETRY_LATER = KAFKA_ERR_NOT_LEADER_OR_FOLLOWER,
    OUT_OF_ORDER = KAFKA_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
};

static struct local_nodes cluster;
static struct kafka_client clients[NODES]; /* One client per node. */

struct producer {
    const char *topic;
    int64_t id;
    int16_t epoch;
    int64_t timestamp_ms;
    size_t value_size;
};

struct result {
    int16_t error;
    int64_t offset;
};

static void connect_to(unsigned node)
{
    kafka_client_open(&clients[node], local_nodes_env(&cluster, node), node_kafka_port(cluster.nodes[node]));
}

static void start(unsigned nodes, void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, 1, nodes, adjust);
    for (unsigned i = 0; i < nodes; i++)
        connect_to(i);
    kafka_client_create_topic(&clients[0], "t", 1, (int16_t)nodes);
}

static int stop(void **)
{
    for (unsigned i = 0; i < cluster.count; i++)
        if (cluster.nodes[i] != NULL)
            kafka_client_close(&clients[i]);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(NULL, stop);

static void wait_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static void stop_node(unsigned node)
{
    kafka_client_close(&clients[node]);
    local_nodes_stop_node(&cluster, node, true);
    wait_ms(1000);
}

static unsigned leader_seen_by(unsigned node)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of("t")};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&clients[node], KAFKA_API_METADATA, 12, &request, &response);
    assert_int_equal(response.topics.items[0].partitions.items[0].error_code, 0);
    return (unsigned)response.topics.items[0].partitions.items[0].leader_id - 1;
}

static struct producer new_producer(const char *topic)
{
    struct kafka_init_producer_id_request request = kafka_init_producer_id_request_default;
    struct kafka_init_producer_id_response response;
    request.transactional_id = kafka_string_null();
    kafka_client_call(&clients[0], KAFKA_API_INIT_PRODUCER_ID, 4, &request, &response);
    assert_int_equal(response.error_code, 0);
    return (struct producer){
        .topic = topic, .id = response.producer_id, .timestamp_ms = env_wall_ms(cluster.env)};
}

static struct result send_to(unsigned node, const struct producer *p, int32_t sequence)
{
    static const char value[2 << 20];
    const struct batch_options options = {BATCH_NONE, 0, p->id, p->epoch, sequence, 0};
    struct batch_builder builder;
    struct bytes batch;
    struct kafka_produce_response response;
    batch_builder_init(&builder);
    batch_builder_add(&builder, p->timestamp_ms, NULL, 0, value, p->value_size, NULL, 0);
    bytes_init(&batch);
    assert_int_equal(batch_builder_finish(&builder, &options, &batch), 0);
    int32_t correlation = kafka_client_send_batch(&clients[node], VERSION, p->topic, &batch, -1);
    batch_builder_close(&builder);
    bytes_close(&batch);
    kafka_client_wait(&clients[node], correlation, KAFKA_API_PRODUCE, VERSION, &response);
    const struct kafka_produce_response_partition *r =
        &response.responses.items[0].partition_responses.items[0];
    return (struct result){r->error_code, r->base_offset};
}

#define assert_rejected(node, producer, sequence, code)                                                      \
    assert_int_equal(send_to(node, producer, sequence).error, code)
#define assert_stored(node, producer, sequence, at)                                                          \
    assert_int_equal(send_to(node, producer, sequence).offset, at)

/* ---- batches that follow a rejected batch ---- */

/* Stores sequence 0 and has both followers reject sequence 1. Then stops the leader and returns the index of
 * the new leader. */
static unsigned reject_then_lead(const struct producer *p)
{
    unsigned old = leader_seen_by(0);
    assert_stored(old, p, 0, 0);
    for (unsigned i = 0; i < NODES; i++)
        if (i != old)
            assert_rejected(i, p, 1, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    stop_node(old);
    return leader_seen_by((old + 1) % NODES);
}

TEST(test_later_batches_get_retriable_error_until_rejected_batch_is_resent)
{
    start(NODES, NULL);
    struct producer p = new_producer("t"), other = new_producer("t");
    unsigned leader = reject_then_lead(&p);
    assert_rejected(leader, &p, 2, RETRY_LATER);
    assert_rejected(leader, &p, 3, RETRY_LATER);
    assert_rejected(leader, &p, 2, RETRY_LATER);
    assert_stored(leader, &other, 0, 1);
    assert_stored(leader, &p, 1, 2);
    assert_rejected(leader, &p, 3, RETRY_LATER);
    assert_stored(leader, &p, 2, 3);
    assert_stored(leader, &p, 3, 4);
    assert_rejected(leader, &p, 5, OUT_OF_ORDER);
}

TEST(test_sequence_gap_is_out_of_order_after_new_producer_epoch)
{
    start(NODES, NULL);
    struct producer p = new_producer("t");
    unsigned leader = reject_then_lead(&p);
    assert_rejected(leader, &p, 2, RETRY_LATER);
    p.epoch++;
    assert_stored(leader, &p, 0, 1);
    assert_rejected(leader, &p, 2, OUT_OF_ORDER);
}

TEST(test_sequence_gap_is_out_of_order_after_permanent_rejection)
{
    start(NODES, NULL);
    struct producer p = new_producer("t"), large = p;
    unsigned leader = reject_then_lead(&p);
    assert_rejected(leader, &p, 2, RETRY_LATER);
    assert_stored(leader, &p, 1, 1);
    large.value_size = 2 << 20;
    assert_rejected(leader, &large, 2, KAFKA_ERR_MESSAGE_TOO_LARGE);
    assert_rejected(leader, &p, 3, OUT_OF_ORDER);
}

TEST(test_sequence_gap_becomes_out_of_order_if_missing_batch_is_never_resent)
{
    start(NODES, NULL);
    struct producer p = new_producer("t");
    unsigned leader = reject_then_lead(&p);
    wait_ms(UNACKED_ABANDON_MS + 1000);
    /* The first attempt gets a retriable error, because the client may have sent it long ago. */
    assert_rejected(leader, &p, 2, RETRY_LATER);
    assert_rejected(leader, &p, 2, OUT_OF_ORDER);
}

TEST(test_next_batch_is_accepted_if_another_leader_stored_the_rejected_one)
{
    start(NODES, NULL);
    struct producer p = new_producer("t");
    unsigned old = leader_seen_by(0), follower = (old + 1) % NODES;
    for (unsigned i = follower; i != old; i = (i + 1) % NODES)
        assert_rejected(i, &p, 0, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    assert_stored(old, &p, 0, 0);
    stop_node(old);
    unsigned leader = leader_seen_by(follower);
    assert_stored(leader, &p, 1, 1);
    assert_rejected(leader, &p, 3, OUT_OF_ORDER);
}

TEST(test_sequence_gap_gets_retriable_error_once_after_failover)
{
    start(NODES, NULL);
    struct producer p = new_producer("t"), gap = new_producer("t");
    unsigned old = leader_seen_by(0);
    assert_stored(old, &p, 0, 0);
    assert_stored(old, &gap, 0, 1);
    stop_node(old);
    unsigned leader = leader_seen_by((old + 1) % NODES);
    assert_rejected(leader, &p, 2, RETRY_LATER);
    assert_rejected(leader, &p, 3, RETRY_LATER);
    for (int32_t sequence = 1; sequence <= 3; sequence++)
        assert_stored(leader, &p, sequence, sequence + 1);
    assert_rejected(leader, &p, 5, OUT_OF_ORDER);
    assert_rejected(leader, &gap, 2, RETRY_LATER);
    assert_rejected(leader, &gap, 2, OUT_OF_ORDER);
}

/* The gap may not be real: the other nodes may have elected a new leader that has stored sequence 1. */
TEST(test_leader_reports_no_sequence_gap_while_it_lacks_majority)
{
    start(NODES, NULL);
    struct producer p = new_producer("t");
    unsigned leader = leader_seen_by(0);
    assert_stored(leader, &p, 0, 0);
    for (unsigned i = (leader + 1) % NODES; i != leader; i = (i + 1) % NODES)
        sim_host_freeze(cluster.hosts[i]);
    assert_rejected(leader, &p, 2, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    for (unsigned i = (leader + 1) % NODES; i != leader; i = (i + 1) % NODES)
        sim_host_thaw(cluster.hosts[i]);
}

/* ---- the first batch ---- */

TEST(test_later_batch_is_not_stored_before_first_batch_of_producer)
{
    start(1, NULL);
    struct producer p = new_producer("t");
    assert_int_equal(kafka_client_delete_topic(&clients[0], "t"), 0);
    kafka_client_create_topic(&clients[0], "other", 1, 1);
    p.topic = "other";
    assert_rejected(0, &p, 1, OUT_OF_ORDER);
    assert_stored(0, &p, 0, 0);
    assert_stored(0, &p, 1, 1);
}

/* OUT_OF_ORDER_SEQUENCE_NUMBER for the oldest in-flight batch would be fatal to a librdkafka producer. */
TEST(test_producer_continues_in_order_in_a_recreated_topic)
{
    start(1, NULL);
    struct producer p = new_producer("t");
    assert_stored(0, &p, 0, 0);
    assert_int_equal(kafka_client_delete_topic(&clients[0], "t"), 0);
    stop_node(0);
    local_nodes_start_node(&cluster, 0);
    wait_ms(2000);
    connect_to(0);
    assert_rejected(0, &p, 1, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    kafka_client_create_topic(&clients[0], "t", 1, 1);
    assert_rejected(0, &p, 2, RETRY_LATER);
    assert_stored(0, &p, 1, 0);
    assert_stored(0, &p, 2, 1);
}

/* The Java client keeps sending to the new leader while a request to the old leader times out, so its retry
 * can be more than five batches old. If that retry got OUT_OF_ORDER_SEQUENCE_NUMBER, the client would repeat
 * it until delivery.timeout.ms and then report stored records as failed. */
TEST(test_retry_older_than_five_batches_is_reported_as_duplicate)
{
    start(1, NULL);
    struct producer p = new_producer("t");
    for (int32_t sequence = 0; sequence < 7; sequence++)
        assert_stored(0, &p, sequence, sequence);
    assert_rejected(0, &p, 1, KAFKA_ERR_DUPLICATE_SEQUENCE_NUMBER);
    stop_node(0);
    local_nodes_start_node(&cluster, 0);
    wait_ms(2000);
    connect_to(0);
    assert_rejected(0, &p, 0, KAFKA_ERR_DUPLICATE_SEQUENCE_NUMBER);
    assert_stored(0, &p, 7, 7);
}

/* ---- expiry and the memory limit ---- */

TEST(test_record_timestamps_do_not_affect_producer_expiry)
{
    start(1, NULL);
    struct producer replay = new_producer("t"), live = new_producer("t");
    replay.timestamp_ms -= 3 * (int64_t)DAY_MS;
    assert_stored(0, &replay, 0, 0);
    assert_stored(0, &live, 0, 1);
    wait_ms(2 * MINUTE_MS);
    assert_stored(0, &replay, 0, 0);
}

static void expire_after_a_minute(struct node_config *config)
{
    config->retention_check_ms = 1000;
    config->producer_expiry_ms = MINUTE_MS;
}

TEST(test_producer_expiry_is_replicated_and_survives_restart)
{
    start(NODES, expire_after_a_minute);
    struct producer idle = new_producer("t"), expired = new_producer("t"), active = new_producer("t");
    unsigned old = leader_seen_by(0), follower = (old + 1) % NODES;
    assert_stored(old, &idle, 0, 0);
    assert_stored(old, &expired, 0, 1);
    wait_ms(MINUTE_MS / 2);
    assert_stored(old, &active, 0, 2);
    wait_ms(MINUTE_MS / 2 + 3000);
    for (unsigned i = follower; i != old; i = (i + 1) % NODES) {
        stop_node(i);
        local_nodes_start_node(&cluster, i);
        wait_ms(2000);
        connect_to(i);
    }
    stop_node(old);
    unsigned leader = leader_seen_by(follower);
    assert_stored(leader, &active, 0, 2);
    assert_stored(leader, &idle, 1, 3);
    assert_stored(leader, &expired, 7, 4);
}

static void limit_producers(struct node_config *config)
{
    config->producer_state_bytes = PRODUCER_LIMIT * PRODUCER_ENTRY_BYTES;
    config->offsets_partitions = 1;
}

TEST(test_memory_limit_rejects_new_producers_and_keeps_the_active_ones)
{
    start(1, limit_producers);
    kafka_client_create_topic(&clients[0], "other", 1, 1);
    struct producer first = new_producer("t"), last = first;
    int64_t stored = 0;
    while (send_to(0, &last, 0).error == KAFKA_ERR_NONE) {
        assert_true(++stored <= PRODUCER_LIMIT);
        last = new_producer("t");
    }
    assert_true(stored >= PRODUCER_LIMIT / 2);
    wait_ms(5 * MINUTE_MS);
    assert_rejected(0, &last, 0, KAFKA_ERR_POLICY_VIOLATION);
    /* The client resends a pipelined batch in a new epoch, and then gets the reason for that one too. */
    assert_rejected(0, &last, 1, OUT_OF_ORDER);
    last.epoch++;
    assert_rejected(0, &last, 0, KAFKA_ERR_POLICY_VIOLATION);
    assert_stored(0, &first, 0, 0);
    assert_stored(0, &first, 1, stored);
    struct producer elsewhere = new_producer("other");
    assert_stored(0, &elsewhere, 0, 0);

    wait_ms(7 * MINUTE_MS);
    assert_stored(0, &last, 0, stored + 1);
    assert_stored(0, &first, 1, stored);
}

/* ---- the table of unacknowledged batches ---- */

static struct unacked_sequences reject(struct unacked_table *t, int32_t partition, int32_t sequence)
{
    const struct batch_header header = {.producer_id = 1, .base_sequence = sequence, .record_count = 1};
    struct unacked_batch batch = {0};
    struct unacked_sequences earlier = unacked_begin(t, &batch, kafka_string_of("t"), partition, &header, 0);
    unacked_end(&batch, KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
    return earlier;
}

TEST_WITH(test_unacknowledged_batch_table_evicts_oldest_entry_when_full, NULL, NULL)
{
    struct unacked_pool pool;
    struct unacked_table t;
    unacked_pool_init(&pool);
    unacked_table_init(&t, &pool);
    for (int32_t partition = 0; partition <= UNACKED_IDLE_MAX; partition++)
        reject(&t, partition, INT32_MAX);
    assert_int_equal(pool.idle_count, UNACKED_IDLE_MAX);
    assert_true(reject(&t, 1, 0).any);
    struct unacked_sequences wrapped = reject(&t, 1, 1);
    assert_int_equal(wrapped.first, INT32_MAX);
    assert_int_equal(wrapped.last, 0);
    assert_false(reject(&t, 0, 0).any);
    unacked_table_close(&t);
    assert_int_equal(pool.idle_count, 0);
}
