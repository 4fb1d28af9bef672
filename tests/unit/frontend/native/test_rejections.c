/* Tests that invalid native requests get a descriptive error, and that the node keeps serving other
 * clients. */
#include "node/base/prng.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <string.h>

#include "tests/runner/c_test.h"

static uint64_t seed;

static int fetch_error(struct client *c, const uint8_t *id, size_t id_size, uint32_t partition,
                       int64_t offset)
{
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    request.topic_id = (ProtobufCBinaryData){id_size, (uint8_t *)(uintptr_t)id};
    request.partition = partition;
    request.offset = offset;
    return client_call_status(c, FRAME_FETCH, &request.base);
}

/* Produces three records, with one flipped bit unless `is_intact` is set. Returns the error code. */
static int produce_three(struct client *c, ProtobufCBinaryData topic_id, bool is_intact)
{
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "x", 3, env_wall_ms(c->wire.env));
    batch.data[batch.size - 1] ^= is_intact ? 0 : 1;
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id;
    request.acks = -1;
    Flotilla__ProduceResponse *response = client_call(c, FRAME_PRODUCE, &request.base, batch.data, batch.size,
                                                      &flotilla__produce_response__descriptor);
    int error = response->status->error;
    assert_true(error == 0 || response->status->message[0] != '\0');
    flotilla__produce_response__free_unpacked(response, NULL);
    bytes_close(&batch);
    return error;
}

GROUP_FIXTURE(local_nodes_set_up_one, local_nodes_tear_down);

TEST(test_invalid_requests_return_specific_errors)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16], unknown[16] = {1};
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "wrong", 1, 1, id);
    assert_int_equal(fetch_error(&c, id, 3, 0, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(fetch_error(&c, unknown, 16, 0, 0), ERR_UNKNOWN_TOPIC);
    assert_int_equal(fetch_error(&c, id, 16, 1, 0), ERR_UNKNOWN_PARTITION);
    assert_int_equal(fetch_error(&c, id, 16, 0, 7), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(fetch_error(&c, id, 16, 0, -7), ERR_OFFSET_OUT_OF_RANGE);
    assert_int_equal(fetch_error(&c, id, 16, 0, 0), 0);
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(id);
    request.acks = 2;
    assert_int_equal(client_call_status(&c, FRAME_PRODUCE, &request.base), ERR_INVALID_ARGUMENT);
    request.acks = -1;
    /* The request has no batch. */
    assert_int_not_equal(client_call_status(&c, FRAME_PRODUCE, &request.base), 0);
    assert_int_equal(produce_three(&c, request.topic_id, false), ERR_CORRUPT);
    struct received *r = client_wait(&c, client_send(&c, 999, &request.base, NULL, 0));
    /* An unknown type gets an error, and the connection stays open. */
    assert_int_equal(r->head.type, FRAME_ERROR);
    received_free(r);
    assert_int_equal(fetch_error(&c, id, 16, 0, 0), 0);
    client_close(&c);
}

TEST(test_produce_to_internal_topic_is_rejected)
{
    struct local_nodes *cluster = *state;
    struct client c;
    local_nodes_connect(cluster, 0, &c);
    find_leader(&c, "__consumer_offsets", 0, 0);
    Flotilla__MetadataResponse *m = client_metadata(&c, "__consumer_offsets", 0);
    assert_int_equal(produce_three(&c, m->topics[0]->id, true), ERR_INVALID_ARGUMENT);
    flotilla__metadata_response__free_unpacked(m, NULL);
    client_close(&c);
}

enum opening { WITHOUT_HELLO, AFTER_HELLO };

static void assert_disconnected(const struct local_nodes *cluster, enum opening opening,
                                const unsigned char *head, int error)
{
    struct client c;
    client_open(&c, cluster->env, node_client_port(cluster->nodes[0]));
    if (opening == AFTER_HELLO)
        assert_int_equal(client_hello(&c), 0);
    client_send_bytes(&c, head, FRAME_HEAD_SIZE);
    client_wait_rejection(&c, error);
    assert_true(strlen(c.message) > 10);
    client_wait_end(&c);
    client_close(&c);
}

TEST(test_protocol_violation_returns_error_and_closes_connection)
{
    struct local_nodes *cluster = *state;
    unsigned char head[FRAME_HEAD_SIZE];
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 0, (size_t)1 << 30);
    assert_disconnected(cluster, AFTER_HELLO, head, ERR_TOO_LARGE);
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 0, 20000);
    assert_disconnected(cluster, WITHOUT_HELLO, head,
                        ERR_TOO_LARGE); /* The size limit is small before HELLO. */
    frame_head_encode(head, FRAME_PING, 0, 1, 0, 0);
    assert_disconnected(cluster, WITHOUT_HELLO, head, ERR_PROTOCOL); /* HELLO must be the first frame. */
    frame_head_encode(head, FRAME_PING, FRAME_RESPONSE, 1, 0, 0);
    assert_disconnected(cluster, AFTER_HELLO, head, ERR_PROTOCOL);
    frame_head_encode(head, FRAME_HELLO, 0, 1, 0, 0);
    assert_disconnected(cluster, AFTER_HELLO, head, ERR_PROTOCOL); /* A second HELLO is not allowed. */
    memset(head, 0, sizeof(head));
    assert_disconnected(cluster, AFTER_HELLO, head, ERR_PROTOCOL);
}

TEST(test_http_request_on_native_port_closes_connection)
{
    struct local_nodes *cluster = *state;
    struct client c;
    client_open(&c, cluster->env, node_client_port(cluster->nodes[0]));
    client_send_bytes(&c, "GET / HTTP/1.1\r\n\r\n", 18);
    client_wait_end(&c);
    client_close(&c);
}

TEST(test_hello_with_wrong_version_or_cluster_is_rejected)
{
    struct local_nodes *cluster = *state;
    static const struct {
        uint32_t min, max;
        const char *cluster;
        int error;
    } hellos[] = {{7, 9, "", ERR_UNSUPPORTED_VERSION},
                  {0, 0, "", ERR_UNSUPPORTED_VERSION},
                  {1, 9, "other", ERR_CLUSTER_MISMATCH}};
    for (size_t i = 0; i < 3; i++) {
        struct client c;
        client_open(&c, cluster->env, node_client_port(cluster->nodes[0]));
        Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
        hello.min_version = hellos[i].min;
        hello.max_version = hellos[i].max;
        hello.cluster_id = (char *)(uintptr_t)hellos[i].cluster;
        assert_int_equal(client_call_status(&c, FRAME_HELLO, &hello.base), hellos[i].error);
        assert_true(strlen(c.message) > 20);
        client_wait_end(&c);
        client_close(&c);
    }
}

/* Sends truncated and random headers with each request type. The node must still respond to a PING
 * afterwards. */
TEST(test_random_headers_do_not_crash_the_node)
{
    struct local_nodes *cluster = *state;
    struct prng prng;
    prng_init(&prng, seed);
    for (int round = 0; round < 60; round++) {
        struct client c;
        local_nodes_connect(cluster, 0, &c);
        for (uint16_t type = FRAME_METADATA; type <= FRAME_NODE_CONTROL; type++) {
            unsigned char bytes[FRAME_HEAD_SIZE + 64];
            size_t header_size = prng_below(&prng, 40), payload_size = prng_below(&prng, 24);
            if (type == FRAME_NODE_CONTROL)
                continue; /* A random request of these types could be valid and change the node. */
            for (size_t i = 0; i < sizeof(bytes); i++)
                bytes[i] = (unsigned char)(prng_below(&prng, 3) == 0 ? prng_next(&prng) : 0x0a);
            frame_head_encode(bytes, type, 0, 1000 + type, header_size, payload_size);
            client_send_bytes(&c, bytes, FRAME_HEAD_SIZE + header_size + payload_size);
        }
        client_ping(&c);
        client_close(&c);
    }
}

int main(int argc, char **argv)
{
    seed = unit_seed();
    return test_main(argc, argv);
}
