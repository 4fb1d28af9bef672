/* Tests that a node serves every complete request that it has received, however the connection ends. Most
 * tests use real sockets, because the simulated network has no half-close. The node runs only while a test
 * waits, so it finds all bytes and the end of the connection at the same time. */
#include "node/app/node_internal.h"
#include "node/frontend/common/connection.h"
#include "proto/kafka/errors.h"
#include "tests/built_protocols.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/amqp_node.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/protocols/nats_client.h"
#include <errno.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

enum {
    WAIT_MS = 20000,
    LONG_POLL_MS = 60000, /* Longer than any wait in these tests. */
    PRODUCES = 100,       /* Enough requests to exceed connection-bytes, so the node pauses reading. */
    ACKS_ALL_REPLICAS = -1,
};

enum ending { HALF_CLOSE, CLOSE, RESET };

static struct local_nodes cluster;
static struct client observer;
static uint8_t topic_id[16];
static struct bytes batch;    /* A batch of one record. */
static struct bytes requests; /* Encoded requests that are not sent yet. */
static struct bytes responses;
static int64_t expected_records;

static void adjust(struct node_config *config)
{
    config->connection_bytes = 64 * 1024;
    config->group_initial_delay_ms = LONG_POLL_MS;
    config->offsets_partitions = 1;
}

static int set_up_node(void **state)
{
    *state = &cluster;
    local_nodes_open(&cluster, 1, adjust);
    local_nodes_connect(&cluster, 0, &observer);
    create_topic(&observer, "orders", 1, 1, topic_id);
    bytes_init(&batch);
    bytes_init(&requests);
    bytes_init(&responses);
    make_batch(&batch, "value", 1, 0);
    return 0;
}

static int tear_down_node(void **state)
{
    bytes_close(&batch);
    bytes_close(&requests);
    bytes_close(&responses);
    client_close(&observer);
    return local_nodes_tear_down(state);
}

GROUP_FIXTURE(set_up_node, tear_down_node);

/* ---- requests ---- */

static void add_kafka(int16_t key, int16_t version, const void *request)
{
    const struct kafka_request_header header = {key, version, 1, kafka_string_of("test")};
    size_t start = requests.size;
    bytes_put_u32(&requests, 0);
    kafka_request_header_encode(&header, &requests);
    assert_int_equal(kafka_encode(KAFKA_REQUEST, key, version, request, &requests), 0);
    store_be32(requests.data + start, (uint32_t)(requests.size - start - sizeof(uint32_t)));
}

static void add_kafka_produces(unsigned count, int16_t acks)
{
    struct kafka_produce_request_partition partition = {0, {batch.data, (int32_t)batch.size}};
    struct kafka_produce_request_topic topic = {kafka_string_of("orders"), {&partition, 1}};
    struct kafka_produce_request request = kafka_produce_request_default;
    request.acks = acks;
    SET_ITEMS(request.topic_data, &topic, 1);
    for (unsigned i = 0; i < count; i++)
        add_kafka(KAFKA_API_PRODUCE, 9, &request);
    expected_records += count;
}

static void add_kafka_metadata(void)
{
    add_kafka(KAFKA_API_METADATA, 12, &kafka_metadata_request_default);
}

/* Adds a long-polling Fetch whose min_bytes exceeds the size of the topic. */
static void add_kafka_long_poll(void)
{
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    partition.fetch_offset = expected_records > 0 ? expected_records - 1 : 0;
    partition.partition_max_bytes = request.max_bytes = request.min_bytes = 10000;
    request.max_wait_ms = LONG_POLL_MS;
    topic.topic = kafka_string_of("orders");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    add_kafka(KAFKA_API_FETCH, 11, &request);
}

static void add_kafka_join(void)
{
    struct kafka_join_group_request_protocol protocol = {.name = kafka_string_of("range")};
    struct kafka_join_group_request request = kafka_join_group_request_default;
    request.group_id = kafka_string_of("readers");
    request.protocol_type = kafka_string_of("consumer");
    request.session_timeout_ms = request.rebalance_timeout_ms = LONG_POLL_MS;
    SET_ITEMS(request.protocols, &protocol, 1);
    add_kafka(KAFKA_API_JOIN_GROUP, 3, &request);
}

static void add_native(uint16_t type, const ProtobufCMessage *header, const void *payload, size_t size)
{
    unsigned char head[FRAME_HEAD_SIZE], packed[128];
    size_t header_size = protobuf_c_message_pack(header, packed);
    frame_head_encode(head, type, 0, requests.size + 1, header_size, size);
    bytes_append(&requests, head, sizeof(head));
    bytes_append(&requests, packed, header_size);
    bytes_append(&requests, payload, size);
}

static void add_native_hello(void)
{
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
    hello.min_version = FRAME_PROTOCOL_MIN;
    hello.max_version = FRAME_PROTOCOL_MAX;
    add_native(FRAME_HELLO, &hello.base, "", 0);
}

static void add_native_produces(unsigned count)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.acks = ACKS_ALL_REPLICAS;
    for (unsigned i = 0; i < count; i++)
        add_native(FRAME_PRODUCE, &request.base, batch.data, batch.size);
    expected_records += count;
}

static void add_native_long_poll(void)
{
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.offset = expected_records;
    request.max_bytes = request.min_bytes = 10000;
    request.max_wait_ms = LONG_POLL_MS;
    add_native(FRAME_FETCH, &request.base, "", 0);
}

/* ---- the connection ---- */

static bool has_read_to_end(void *data)
{
    unsigned char chunk[4096];
    ssize_t n;
    while ((n = recv(*(int *)data, chunk, sizeof(chunk), MSG_DONTWAIT)) > 0)
        bytes_append(&responses, chunk, (size_t)n);
    assert_true(n == 0 || errno == EAGAIN);
    return n == 0;
}

static bool is_served_and_closed(void *data)
{
    (void)data;
    Flotilla__ListOffsetRequest request = FLOTILLA__LIST_OFFSET_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.timestamp_ms = OFFSET_END;
    Flotilla__ListOffsetResponse *response = client_call(&observer, FRAME_LIST_OFFSET, &request.base, NULL, 0,
                                                         &flotilla__list_offset_response__descriptor);
    bool served = response->offset == expected_records;
    flotilla__list_offset_response__free_unpacked(response, NULL);
    return served && cluster.nodes[0]->server.connection_count == 1;
}

/* Sends `requests`, ends the connection, and waits until the node has stored all records and released the
 * connection. After a half-close, `responses` holds the node's output. */
static void send_and_end(uint16_t port, enum ending ending)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct linger reset = {.l_onoff = 1};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (const struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(send(fd, requests.data, requests.size, MSG_DONTWAIT), requests.size);
    bytes_clear(&requests);
    bytes_clear(&responses);
    if (ending == RESET)
        assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)), 0);
    if (ending == HALF_CLOSE) {
        assert_int_equal(shutdown(fd, SHUT_WR), 0);
        run_until(cluster.env, has_read_to_end, &fd, WAIT_MS);
    }
    close(fd);
    run_until(cluster.env, is_served_and_closed, NULL, WAIT_MS);
}

static void send_kafka(enum ending ending)
{
    send_and_end(node_kafka_port(cluster.nodes[0]), ending);
}

static void send_native(enum ending ending)
{
    send_and_end(node_client_port(cluster.nodes[0]), ending);
}

static unsigned count_kafka_responses(void)
{
    unsigned count = 0;
    size_t at = 0;
    for (; at < responses.size; count++)
        at += sizeof(uint32_t) + load_be32(responses.data + at);
    assert_int_equal(at, responses.size);
    return count;
}

static unsigned count_native_responses(uint16_t type)
{
    unsigned count = 0;
    struct frame_head head;
    for (size_t at = 0; at < responses.size; at += frame_size(&head)) {
        assert_int_equal(frame_head_decode(responses.data + at, FRAME_MAX_SIZE, &head), 0);
        count += head.type == type;
    }
    return count;
}

/* ---- tests ---- */

TEST(test_kafka_requests_queued_behind_metadata_are_served_after_disconnect)
{
    for (enum ending ending = HALF_CLOSE; ending <= RESET; ending++) {
        add_kafka_metadata();
        add_kafka_produces(1, 0);
        send_kafka(ending);
        assert_int_equal(count_kafka_responses(), ending == HALF_CLOSE ? 1 : 0);
    }
}

TEST(test_kafka_requests_delayed_by_back_pressure_are_served_after_disconnect)
{
    for (enum ending ending = HALF_CLOSE; ending <= RESET; ending++) {
        add_kafka_metadata();
        add_kafka_produces(PRODUCES, ACKS_ALL_REPLICAS);
        send_kafka(ending);
        assert_int_equal(count_kafka_responses(), ending == HALF_CLOSE ? 1 + PRODUCES : 0);
    }
}

TEST(test_kafka_long_polls_and_joins_end_early_on_disconnect)
{
    find_leader(&observer, "__consumer_offsets", 0, 0);
    for (enum ending ending = HALF_CLOSE; ending <= RESET; ending++) {
        add_kafka_long_poll();
        add_kafka_produces(1, ACKS_ALL_REPLICAS);
        add_kafka_join();
        add_kafka_long_poll();
        add_kafka_produces(1, 0);
        send_kafka(ending);
        assert_int_equal(count_kafka_responses(), ending == HALF_CLOSE ? 4 : 0);
    }
}

TEST(test_kafka_join_takes_effect_even_if_client_has_disconnected)
{
    find_leader(&observer, "__consumer_offsets", 0, 0);
    for (enum ending ending = HALF_CLOSE; ending <= RESET; ending++) {
        double members = local_nodes_metric(&cluster, 0, "flotilla_group_members");
        /* The long poll delays the join until the node has seen the disconnect. */
        add_kafka_long_poll();
        add_kafka_join();
        add_kafka_produces(1, 0);
        send_kafka(ending);
        assert_int_equal(local_nodes_metric(&cluster, 0, "flotilla_group_members") - members, 1);
    }
}

TEST(test_kafka_requests_before_bad_or_partial_frame_are_served)
{
    static const char *const tails[] = {"\xff\xff\xff\xff", "\0\0\1\0"};
    for (unsigned i = 0; i < 2; i++) {
        add_kafka_metadata();
        add_kafka_produces(1, ACKS_ALL_REPLICAS);
        bytes_append(&requests, tails[i], 4);
        send_kafka(HALF_CLOSE);
        assert_int_equal(count_kafka_responses(), 2);
    }
}

TEST(test_native_requests_delayed_by_back_pressure_are_served_after_disconnect)
{
    for (enum ending ending = HALF_CLOSE; ending <= RESET; ending++) {
        add_native_hello();
        add_native_produces(PRODUCES);
        send_native(ending);
        assert_int_equal(count_native_responses(FRAME_PRODUCE), ending == HALF_CLOSE ? PRODUCES : 0);
    }
}

TEST(test_native_long_poll_ends_early_on_half_close)
{
    add_native_hello();
    add_native_long_poll();
    send_native(HALF_CLOSE);
    assert_int_equal(count_native_responses(FRAME_FETCH), 1);
}

TEST(test_native_requests_before_bad_frame_get_responses)
{
    static const unsigned char bad[FRAME_HEAD_SIZE] = {0xff, 0xff, 0xff, 0xff};
    add_native_hello();
    add_native_produces(1);
    bytes_append(&requests, bad, sizeof(bad));
    send_native(HALF_CLOSE);
    assert_int_equal(count_native_responses(FRAME_PRODUCE), 1);
    assert_int_equal(count_native_responses(FRAME_ERROR), 1);
}

/* ---- a full close, on a simulated clock ---- */

enum { QUOTA_BYTES_PER_S = 100 };

static void low_quota(struct node_config *config)
{
    config->quota_produce_bytes_per_s = QUOTA_BYTES_PER_S;
    local_nodes_enable_protocols(config);
}

static bool has_no_connection(void *data)
{
    const struct local_nodes *f = data;
    return f->nodes[0]->server.connection_count == 0;
}

static bool has_no_request(void *data)
{
    const struct local_nodes *f = data;
    return f->nodes[0]->server.live_requests == 0;
}

static bool has_request(void *data)
{
    return !has_no_request(data);
}

TEST(test_throttled_kafka_requests_are_served_at_quota_rate_after_disconnect)
{
    enum { COUNT = 50, ALL_MS = 120000 };
    struct local_nodes simulated;
    struct kafka_client c;
    struct client reader;
    uint8_t id[16];
    local_nodes_open_simulated(&simulated, 1, 1, low_quota);
    local_nodes_connect(&simulated, 0, &reader);
    create_topic(&reader, "orders", 1, 1, id);
    client_close(&reader);
    kafka_client_open(&c, simulated.env, node_kafka_port(simulated.nodes[0]));
    uint64_t began_ms = env_now_ms(simulated.env);
    for (unsigned i = 0; i < COUNT; i++) {
        kafka_client_send(&c, KAFKA_API_METADATA, 12, &kafka_metadata_request_default);
        kafka_client_send_batch(&c, 9, "orders", &batch, ACKS_ALL_REPLICAS);
    }
    run_until(simulated.env, has_request, &simulated, WAIT_MS);
    kafka_client_close(&c);
    run_until(simulated.env, has_no_connection, &simulated, ALL_MS);
    assert_true(env_now_ms(simulated.env) - began_ms > COUNT * batch.size * 1000 / QUOTA_BYTES_PER_S);
    local_nodes_connect(&simulated, 0, &reader);
    int64_t next_offset;
    assert_int_equal(produce(&reader, id, 0, "value", 1, ACKS_ALL_REPLICAS, &next_offset), 0);
    assert_int_equal(next_offset, COUNT);
    client_close(&reader);
    local_nodes_close(&simulated);
}

/* Each message puts the quota into debt for twice the stall timeout. */
enum { LARGE_COUNT = 4, LARGE_BYTES = 2 * CONNECTION_STALL_TIMEOUT_MS / 1000 * QUOTA_BYTES_PER_S };

static const char *large_text(void)
{
    static char text[LARGE_BYTES + 1];
    return memset(text, 'x', LARGE_BYTES);
}

static void run_until_debts_are_paid(struct local_nodes *simulated)
{
    run_loop_for(simulated->env, (LARGE_COUNT + 1) * LARGE_BYTES * 1000 / QUOTA_BYTES_PER_S);
}

/* Sends large batches, natively if `kafka_version` is 0, and disconnects. Returns how many of them the node
 * stores. */
static int64_t produce_large_and_disconnect(int16_t kafka_version, int16_t acks)
{
    enum { RECORDS = LARGE_BYTES / 12 };
    struct local_nodes simulated;
    struct kafka_client kafka;
    struct client c;
    struct bytes large = {0};
    uint8_t id[16];
    make_batch(&large, "", RECORDS, 0);
    assert_in_range(large.size, LARGE_BYTES * 9 / 10, LARGE_BYTES * 11 / 10);
    local_nodes_open_simulated(&simulated, 1, 1, low_quota);
    local_nodes_connect(&simulated, 0, &c);
    create_topic(&c, "orders", 1, 1, id);
    kafka_client_open(&kafka, simulated.env, node_kafka_port(simulated.nodes[0]));
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.acks = acks;
    for (unsigned i = 0; i < LARGE_COUNT; i++) {
        if (kafka_version != 0)
            kafka_client_send_batch(&kafka, kafka_version, "orders", &large, acks);
        else
            client_send(&c, FRAME_PRODUCE, &request.base, large.data, large.size);
    }
    run_loop_for(simulated.env, 100);
    kafka_client_close(&kafka);
    client_close(&c);
    run_until_debts_are_paid(&simulated);
    assert_true(has_no_connection(&simulated));
    local_nodes_connect(&simulated, 0, &c);
    int64_t next_offset;
    assert_int_equal(produce(&c, id, 0, "value", 1, ACKS_ALL_REPLICAS, &next_offset), 0);
    client_close(&c);
    local_nodes_close(&simulated);
    bytes_close(&large);
    return next_offset / RECORDS;
}

TEST(test_kafka_records_without_acks_outlast_long_quota_wait_after_disconnect)
{
    assert_int_equal(produce_large_and_disconnect(7, 0), LARGE_COUNT);
    assert_int_equal(produce_large_and_disconnect(9, 0), LARGE_COUNT);
    /* This producer has seen its requests fail, and its retries must not queue behind them. */
    assert_in_range(produce_large_and_disconnect(9, ACKS_ALL_REPLICAS), 1, LARGE_COUNT - 1);
}

TEST(test_native_records_without_acks_outlast_long_quota_wait_after_disconnect)
{
    assert_int_equal(produce_large_and_disconnect(0, 0), LARGE_COUNT);
}

TEST(test_amqp_messages_without_confirms_outlast_long_quota_wait_after_disconnect)
{
    static struct amqp_node n;
    amqp_node_open(&n, 1, low_quota);
    /* A heartbeat that cannot be sent shows the node that the client is gone. */
    amqp_node_reconnect(&n, &n.client, &(struct amqp_client_options){.heartbeat_s = 2});
    for (unsigned i = 0; i < LARGE_COUNT; i++)
        amqp_client_publish(&n.client, "", "q", large_text());
    run_loop_for(n.cluster.env, 100);
    amqp_node_reconnect(&n, &n.client, NULL);
    run_until_debts_are_paid(&n.cluster);
    assert_int_equal(amqp_client_count(&n.other, "q"), LARGE_COUNT);
    assert_int_equal(n.cluster.nodes[0]->server.connection_count, 2);
    amqp_node_close(&n);
}

#if HAS_NATS
TEST(test_nats_messages_outlast_long_quota_wait_after_disconnect)
{
    static struct nats_client publisher, subscriber;
    struct local_nodes simulated;
    local_nodes_open_simulated(&simulated, 1, 1, low_quota);
    nats_client_open(&subscriber, &simulated, 0, NULL);
    nats_client_send(&subscriber, "SUB a 1\r\n");
    nats_client_flush(&subscriber);
    nats_client_open(&publisher, &simulated, 0, NULL);
    for (unsigned i = 0; i < LARGE_COUNT; i++) {
        nats_client_publish(&publisher, "a", NULL, NULL, large_text());
        nats_client_send(&publisher, "PING\r\n");
    }
    run_loop_for(simulated.env, 100);
    nats_client_close(&publisher);
    run_until_debts_are_paid(&simulated);
    for (unsigned received = 0; received < LARGE_COUNT;) {
        const char *line = nats_client_receive(&subscriber);
        assert_string_not_equal(line, "");
        received += strncmp(line, "MSG", 3) == 0;
    }
    nats_client_close(&subscriber);
    local_nodes_close(&simulated);
}
#endif

TEST(test_closed_connection_with_stalled_request_is_released)
{
    enum { TIMEOUT_MS = 3 * CONNECTION_STALL_TIMEOUT_MS };
    struct kafka_create_topics_request_topic topic = kafka_create_topics_request_topic_default;
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct local_nodes simulated;
    struct kafka_client c;
    topic.name = kafka_string_of("without-quorum");
    topic.num_partitions = topic.replication_factor = 1;
    SET_ITEMS(request.topics, &topic, 1);
    request.timeout_ms = TIMEOUT_MS;
    local_nodes_open_simulated(&simulated, 1, 3, NULL);
    local_nodes_stop_node(&simulated, 1, false);
    local_nodes_stop_node(&simulated, 2, false);
    kafka_client_open(&c, simulated.env, node_kafka_port(simulated.nodes[0]));
    kafka_client_send(&c, KAFKA_API_CREATE_TOPICS, 7, &request);
    run_until(simulated.env, has_request, &simulated, WAIT_MS);
    kafka_client_close(&c);
    run_until(simulated.env, has_no_connection, &simulated, CONNECTION_STALL_TIMEOUT_MS + 1000);
    assert_true(has_request(&simulated));
    run_until(simulated.env, has_no_request, &simulated, TIMEOUT_MS);
    local_nodes_close(&simulated);
}
