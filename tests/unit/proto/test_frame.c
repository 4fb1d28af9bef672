/* Tests frame heads and the detection of other protocols. */
#include "proto/bytes.h"
#include "proto/error.h"
#include "proto/frame.h"
#include <string.h>

#include "tests/runner/c_test.h"

TEST(test_frame_head_matches_documented_layout)
{
    unsigned char head[FRAME_HEAD_SIZE];
    const unsigned char expected[FRAME_HEAD_SIZE] = {0x18, 0x01, 0,    0,    0x04, 0,    0,    0,
                                                     4,    0,    1,    0,    'F',  'L',  'T',  'L',
                                                     0x88, 0x77, 0x66, 0x55, 0x44, 0x33, 0x22, 0x11};

    frame_head_encode(head, FRAME_PRODUCE, FRAME_RESPONSE, 0x1122334455667788, 4, 256);
    assert_memory_equal(head, expected, sizeof(head));
}

TEST(test_decode_after_encode_returns_same_fields)
{
    const size_t sizes[][2] = {{0, 0}, {1, 0}, {0, 1}, {100, 1 << 20}, {FRAME_MAX_HEADER_SIZE, 0}};

    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        unsigned char head[FRAME_HEAD_SIZE];
        struct frame_head h;
        frame_head_encode(head, FRAME_PUSH, 0, i, sizes[i][0], sizes[i][1]);
        assert_int_equal(frame_head_decode(head, FRAME_MAX_SIZE, &h), 0);
        assert_int_equal(h.type, FRAME_PUSH);
        assert_int_equal(h.flags, 0);
        assert_int_equal(h.correlation, i);
        assert_int_equal(h.header_length, sizes[i][0]);
        assert_int_equal(frame_payload_size(&h), sizes[i][1]);
        assert_int_equal(frame_size(&h), FRAME_HEAD_SIZE + sizes[i][0] + sizes[i][1]);
        assert_null(frame_sniff_foreign(head));
    }
}

static int decode_lengths(uint32_t length, uint32_t header_length, size_t max_size)
{
    unsigned char head[FRAME_HEAD_SIZE] = {0};
    struct frame_head h;

    frame_head_encode(head, FRAME_PING, 0, 0, 0, 0);
    store_le32(head, length);
    store_le32(head + 4, header_length);
    return frame_head_decode(head, max_size, &h);
}

TEST(test_oversized_frame_is_rejected)
{
    assert_int_equal(decode_lengths(96, 0, 100), 0);
    assert_int_equal(decode_lengths(97, 0, 100), ERR_TOO_LARGE);
    assert_int_equal(decode_lengths(UINT32_MAX, 0, FRAME_MAX_SIZE), ERR_TOO_LARGE);
    assert_int_equal(decode_lengths(UINT32_MAX, UINT32_MAX, FRAME_MAX_SIZE), ERR_TOO_LARGE);
    assert_int_equal(decode_lengths(20, 0, 3), ERR_TOO_LARGE);
    assert_int_equal(decode_lengths(FRAME_MAX_SIZE - 4, FRAME_MAX_HEADER_SIZE, FRAME_MAX_SIZE), 0);
    assert_int_equal(decode_lengths(FRAME_MAX_SIZE - 4, FRAME_MAX_HEADER_SIZE + 1, FRAME_MAX_SIZE),
                     ERR_TOO_LARGE);
}

TEST(test_frame_with_inconsistent_lengths_is_rejected)
{
    assert_int_equal(decode_lengths(20, 0, 1000), 0);
    assert_int_equal(decode_lengths(19, 0, 1000), ERR_PROTOCOL);
    assert_int_equal(decode_lengths(0, 0, 1000), ERR_PROTOCOL);
    assert_int_equal(decode_lengths(30, 10, 1000), 0);
    assert_int_equal(decode_lengths(30, 11, 1000), ERR_PROTOCOL);
    assert_int_equal(decode_lengths(4, FRAME_MAX_HEADER_SIZE, 1000), ERR_PROTOCOL);
}

static void assert_sniffed(const void *data, const char *expected)
{
    const char *name = frame_sniff_foreign(data);
    if (expected == NULL) {
        assert_null(name);
        return;
    }
    assert_non_null(name);
    assert_string_equal(name, expected);
}

TEST(test_http_tls_and_kafka_bytes_are_detected)
{
    /* These are the first bytes that kcat 1.7.1 sends: ApiVersions v3 with client id "rdkafka". */
    const unsigned char kafka[] = {0, 0, 0, 0x25, 0, 0x12, 0, 3, 0, 0, 0, 1, 0, 7, 'r', 'd'};
    /* This big-endian length is small when read as a little-endian frame length. */
    const unsigned char kafka_large[] = {0x04, 0, 0, 0, 0, 0, 0, 9};
    const unsigned char tls[] = {0x16, 0x03, 0x01, 0x02, 0x00, 0x01, 0x00, 0x01, 0xfc};
    const unsigned char tls_short[] = {0x16, 0x03, 0x03, 0x00, 0xa5, 0x01, 0x00, 0x00, 0xa1};
    /* A valid frame of length 790 with a 258-byte header. */
    const unsigned char frame_like_tls[] = {0x16, 0x03, 0, 0, 0x02, 0x01, 0, 0};
    const unsigned char noise[] = {0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff};

    assert_sniffed("GET / HTTP/1.1\r\n", "HTTP");
    assert_sniffed("POST /x HTTP/1.1\r\n", "HTTP");
    assert_sniffed("PRI * HTTP/2.0\r\n", "HTTP");
    assert_sniffed("INFO {\"server_id\"", "NATS");
    assert_sniffed("CONNECT\naccept-version", "STOMP");
    assert_sniffed("STOMP\r\nhost", "STOMP");
    assert_sniffed("CONNECT host:1 HTTP/1.1", "HTTP");
    assert_sniffed("\0\0\0\x35\0\0\0\x31", "Pulsar");
    assert_string_equal(frame_sniff_foreign_to_kafka("\0\0\0\x1a\0\0\0\x16"), "Pulsar");
    assert_sniffed(kafka, "Kafka");
    assert_sniffed(kafka_large, "Kafka");
    assert_sniffed(tls, "TLS");
    assert_sniffed(tls_short, "TLS");
    assert_sniffed(noise, NULL);
    assert_sniffed(frame_like_tls, NULL);
}

/* A HELLO frame of any size must not be mistaken for another protocol. */
TEST(test_hello_frame_is_never_detected_as_other_protocol)
{
    for (size_t header_size = 0; header_size < 65536; header_size++) {
        unsigned char head[FRAME_HEAD_SIZE];
        frame_head_encode(head, FRAME_HELLO, 0, 1, header_size, 0);
        assert_null(frame_sniff_foreign(head));
    }
}

TEST(test_frame_type_name_is_lowercase_or_unknown)
{
    assert_string_equal(frame_type_name(FRAME_PRODUCE), "produce");
    assert_string_equal(frame_type_name(FRAME_PEER_CATCHUP), "peer_catchup");
    assert_string_equal(frame_type_name(0), "unknown");
    assert_string_equal(frame_type_name(UINT16_MAX), "unknown");
}
