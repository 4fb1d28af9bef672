/* The Kafka door itself: versions, and what is no request. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/kafka_node.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void a_newer_client_learns_our_versions(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    const unsigned char request[] = {0, 0, 0, 12, 0, 18, 0, 99, 0, 0, 0, 7, 0, 2, 'i', 'd'};
    struct kafka_api_versions_response response;
    kafka_client_send_bytes(c, request, sizeof(request));
    kafka_client_wait(c, 7, KAFKA_API_API_VERSIONS, 0, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_UNSUPPORTED_VERSION);
    assert_true(response.api_keys.count > 20);
    struct kafka_api_versions_request named = kafka_api_versions_request_default;
    named.client_software_name = kafka_string_of("-wrong");
    named.client_software_version = kafka_string_of("1.0");
    kafka_client_call(c, KAFKA_API_API_VERSIONS, 3, &named, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_INVALID_REQUEST);
}

static void close_after(const struct kafka_node *n, const void *bytes, size_t size)
{
    struct kafka_client other;
    kafka_client_open(&other, n->fleet.env, node_kafka_port(n->fleet.nodes[0]));
    kafka_client_send_bytes(&other, bytes, size);
    kafka_client_wait_end(&other);
    kafka_client_close(&other);
}

static void what_is_no_request_closes_the_connection(void **state)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    close_after(n, "GET / HTTP/1.1\r\n\r\n", 18);
    close_after(n, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 11);
    close_after(n, "\x7f\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00", 12); /* over 100 MiB */
    close_after(n, "\x00\x00\x00\x02\x00\x00", 6);                          /* no room for a header */
    close_after(n, "\x00\x00\x00\x0a\x00\x04\x00\x00\x00\x00\x00\x01\xff\xff",
                14); /* LeaderAndIsr: never spoken */
    close_after(n, "\x00\x00\x00\x0a\x00\x03\x00\x63\x00\x00\x00\x01\xff\xff", 14); /* Metadata 99 */
    close_after(n, "\x00\x00\x00\x0e\x00\x03\x00\x01\x00\x00\x00\x01\xff\xff\x7f\xff\xff\xff",
                18); /* endless array */
    struct kafka_api_versions_request request = kafka_api_versions_request_default;
    struct kafka_api_versions_response response;
    kafka_client_call(c, KAFKA_API_API_VERSIONS, 0, &request, &response); /* the others are served */
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_newer_client_learns_our_versions),
        cmocka_unit_test(what_is_no_request_closes_the_connection),
    };
    return cmocka_run_group_tests(tests, kafka_node_set_up, kafka_node_tear_down);
}
