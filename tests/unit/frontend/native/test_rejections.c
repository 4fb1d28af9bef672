/* Whoever asks for what is wrong hears what it is, and the node serves the others on. */
#include "node/base/prng.h"
#include "proto/error.h"
#include "tests/unit/seed.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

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

/* Three records, whole or with a wrong bit. */
static int produce_three(struct client *c, ProtobufCBinaryData topic_id, bool is_whole)
{
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "x", 3, env_wall_ms(c->wire.env));
    batch.data[batch.size - 1] ^= is_whole ? 0 : 1;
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

static void wrong_requests_are_told_what_is_wrong(void **state)
{
    struct fleet *f = *state;
    struct client c;
    uint8_t id[16], unknown[16] = {1};
    fleet_connect(f, 0, &c);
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
    assert_int_not_equal(client_call_status(&c, FRAME_PRODUCE, &request.base), 0); /* no batch */
    assert_int_equal(produce_three(&c, request.topic_id, false), ERR_CORRUPT);
    struct received *r = client_wait(&c, client_send(&c, 999, &request.base, NULL, 0));
    assert_int_equal(r->head.type, FRAME_ERROR); /* an unknown type is answered; the connection goes on */
    received_free(r);
    assert_int_equal(fetch_error(&c, id, 16, 0, 0), 0);
    client_close(&c);
}

static void internal_topics_are_not_written_to(void **state)
{
    struct fleet *f = *state;
    struct client c;
    fleet_connect(f, 0, &c);
    find_leader(&c, "__consumer_offsets", 0, 0);
    Flotilla__MetadataResponse *m = client_metadata(&c, "__consumer_offsets", 0);
    assert_int_equal(produce_three(&c, m->topics[0]->id, true), ERR_INVALID_ARGUMENT);
    flotilla__metadata_response__free_unpacked(m, NULL);
    client_close(&c);
}

enum opening { WITHOUT_HELLO, AFTER_HELLO };

static void expect_cut_off(const struct fleet *f, enum opening opening, const unsigned char *head, int error)
{
    struct client c;
    client_open(&c, f->env, node_client_port(f->nodes[0]));
    if (opening == AFTER_HELLO)
        assert_int_equal(client_hello(&c), 0);
    client_send_bytes(&c, head, FRAME_HEAD_SIZE);
    client_wait_refusal(&c, error);
    assert_true(strlen(c.message) > 10);
    client_wait_end(&c);
    client_close(&c);
}

static void who_breaks_the_protocol_hears_why_and_is_cut_off(void **state)
{
    struct fleet *f = *state;
    unsigned char head[FRAME_HEAD_SIZE];
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 0, (size_t)1 << 30);
    expect_cut_off(f, AFTER_HELLO, head, ERR_TOO_LARGE);
    frame_head_encode(head, FRAME_PRODUCE, 0, 1, 0, 20000);
    expect_cut_off(f, WITHOUT_HELLO, head, ERR_TOO_LARGE); /* before HELLO little is allowed */
    frame_head_encode(head, FRAME_PING, 0, 1, 0, 0);
    expect_cut_off(f, WITHOUT_HELLO, head, ERR_PROTOCOL); /* HELLO must be first */
    frame_head_encode(head, FRAME_PING, FRAME_RESPONSE, 1, 0, 0);
    expect_cut_off(f, AFTER_HELLO, head, ERR_PROTOCOL);
    frame_head_encode(head, FRAME_HELLO, 0, 1, 0, 0);
    expect_cut_off(f, AFTER_HELLO, head, ERR_PROTOCOL); /* twice */
    memset(head, 0, sizeof(head));
    expect_cut_off(f, AFTER_HELLO, head, ERR_PROTOCOL);
}

static void who_speaks_http_is_cut_off(void **state)
{
    struct fleet *f = *state;
    struct client c;
    client_open(&c, f->env, node_client_port(f->nodes[0]));
    client_send_bytes(&c, "GET / HTTP/1.1\r\n\r\n", 18);
    client_wait_end(&c);
    client_close(&c);
}

static void other_versions_and_clusters_are_refused(void **state)
{
    struct fleet *f = *state;
    static const struct {
        uint32_t min, max;
        const char *cluster;
        int error;
    } hellos[] = {{7, 9, "", ERR_UNSUPPORTED_VERSION},
                  {0, 0, "", ERR_UNSUPPORTED_VERSION},
                  {1, 9, "other", ERR_CLUSTER_MISMATCH}};
    for (size_t i = 0; i < 3; i++) {
        struct client c;
        client_open(&c, f->env, node_client_port(f->nodes[0]));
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

/* Truncated and random headers for every request type: an answer or a closed connection, and the node lives.
 */
static void random_headers_harm_nobody(void **state)
{
    struct fleet *f = *state;
    struct prng prng;
    prng_init(&prng, seed);
    for (int round = 0; round < 60; round++) {
        struct client c;
        fleet_connect(f, 0, &c);
        for (uint16_t type = FRAME_METADATA; type <= FRAME_NODE_CONTROL; type++) {
            unsigned char bytes[FRAME_HEAD_SIZE + 64];
            size_t header_size = prng_below(&prng, 40), payload_size = prng_below(&prng, 24);
            if (type == FRAME_NODE_CONTROL || type == FRAME_DRAIN_NODE || type == FRAME_CREATE_TOPIC)
                continue; /* might by chance be understood, and do something */
            for (size_t i = 0; i < sizeof(bytes); i++)
                bytes[i] = (unsigned char)(prng_below(&prng, 3) == 0 ? prng_next(&prng) : 0x0a);
            frame_head_encode(bytes, type, 0, 1000 + type, header_size, payload_size);
            client_send_bytes(&c, bytes, FRAME_HEAD_SIZE + header_size + payload_size);
        }
        client_ping(&c);
        client_close(&c);
    }
}

int main(void)
{
    seed = unit_seed();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(wrong_requests_are_told_what_is_wrong),
        cmocka_unit_test(internal_topics_are_not_written_to),
        cmocka_unit_test(who_breaks_the_protocol_hears_why_and_is_cut_off),
        cmocka_unit_test(who_speaks_http_is_cut_off),
        cmocka_unit_test(other_versions_and_clusters_are_refused),
        cmocka_unit_test(random_headers_harm_nobody),
    };
    return cmocka_run_group_tests(tests, fleet_set_up_one, fleet_tear_down);
}
