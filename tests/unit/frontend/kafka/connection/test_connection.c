/* Tests Kafka connections: version negotiation and malformed input. */
#include "node/base/feature_level.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_api_versions_lists_only_its_own_versions_when_request_is_too_new)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    const unsigned char request[] = {0, 0, 0, 12, 0, 18, 0, 99, 0, 0, 0, 7, 0, 2, 'i', 'd'};
    struct kafka_api_versions_response response;
    kafka_client_send_bytes(c, request, sizeof(request));
    kafka_client_wait(c, 7, KAFKA_API_API_VERSIONS, 0, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_UNSUPPORTED_VERSION);
    assert_int_equal(response.api_keys.count, 1);
    assert_true(response.api_keys.items[0].api_key == KAFKA_API_API_VERSIONS &&
                response.api_keys.items[0].max_version == 4);
    struct kafka_api_versions_request named = kafka_api_versions_request_default;
    named.client_software_name = kafka_string_of("-wrong");
    named.client_software_version = kafka_string_of("1.0");
    kafka_client_call(c, KAFKA_API_API_VERSIONS, 3, &named, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_INVALID_REQUEST);
}

TEST(test_api_versions_finalizes_metadata_version_in_epoch_of_feature_level)
{
    struct kafka_node *n = *state;
    struct kafka_api_versions_request request = kafka_api_versions_request_default;
    struct kafka_api_versions_response response;
    request.client_software_name = request.client_software_version = kafka_string_of("test");
    kafka_client_call(&n->client, KAFKA_API_API_VERSIONS, 3, &request, &response);
    assert_in_range(response.finalized_features_epoch, FEATURE_LEVEL_MIN, FEATURE_LEVEL_MAX);
    int16_t metadata_version = 0;
    for (int32_t i = 0; i < response.finalized_features.count; i++)
        if (kafka_string_is(response.finalized_features.items[i].name, "metadata.version"))
            metadata_version = response.finalized_features.items[i].max_version_level;
    assert_int_equal(metadata_version, 25);
    assert_true(response.supported_features.count > 0);
    for (int32_t i = 0; i < response.supported_features.count; i++)
        assert_true(response.supported_features.items[i].min_version > 0);
}

static void assert_closed_after(const struct kafka_node *n, const void *bytes, size_t size)
{
    struct kafka_client other;
    kafka_client_open(&other, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    kafka_client_send_bytes(&other, bytes, size);
    kafka_client_wait_end(&other);
    kafka_client_close(&other);
}

TEST(test_malformed_request_closes_only_its_connection)
{
    struct kafka_node *n = *state;
    struct kafka_client *c = &n->client;
    assert_closed_after(n, "GET / HTTP/1.1\r\n\r\n", 18);
    assert_closed_after(n, "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", 11);
    /* The length exceeds 100 MiB. */
    assert_closed_after(n, "\x7f\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00", 12);
    assert_closed_after(n, "\x00\x00\x00\x02\x00\x00", 6); /* The frame is too short for a header. */
    assert_closed_after(n, "\x00\x00\x00\x0a\x00\x04\x00\x00\x00\x00\x00\x01\xff\xff",
                        14); /* LeaderAndIsr is not supported. */
    /* Metadata has no version 99. */
    assert_closed_after(n, "\x00\x00\x00\x0a\x00\x03\x00\x63\x00\x00\x00\x01\xff\xff", 14);
    assert_closed_after(n, "\x00\x00\x00\x0e\x00\x03\x00\x01\x00\x00\x00\x01\xff\xff\x7f\xff\xff\xff",
                        18); /* An array claims INT32_MAX elements. */
    struct kafka_api_versions_request request = kafka_api_versions_request_default;
    struct kafka_api_versions_response response;
    /* The node still serves other connections. */
    kafka_client_call(c, KAFKA_API_API_VERSIONS, 0, &request, &response);
    assert_int_equal(response.error_code, KAFKA_ERR_NONE);
}
