/* Tests the administrative requests of the native protocol: topics, committed offsets, node status and the
 * throttle. */
#include "proto/error.h"
#include "tests/unit/support/local_nodes.h"
#include <string.h>

#include "tests/runner/c_test.h"

GROUP_FIXTURE(local_nodes_set_up_one, local_nodes_tear_down);

TEST(test_topic_is_created_altered_described_and_deleted)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "life", 1, 1, id);
    assert_int_equal(client_run(&c, NULL, "createTopic", "{'name': 'life'}"), ERR_TOPIC_EXISTS);
    assert_int_equal(client_run(&c, NULL, "createTopic", "{'name': 'bad name'}"), ERR_INVALID_TOPIC);
    assert_int_equal(client_run(&c, NULL, "createTopic",
                                "{'name': 'both', 'partitions': 2, 'assignment': [{'replicas': [1]}]}"),
                     ERR_INVALID_ARGUMENT);
    assert_int_equal(
        client_run(&c, NULL, "alterTopic", "{'topic': 'life', 'settings': {'retention.mss': '1000'}}"),
        ERR_INVALID_CONFIG);
    assert_non_null(strstr(c.message, "retention.ms"));
    assert_int_equal(client_run(&c, NULL, "alterTopic",
                                "{'topic': 'life', 'partitions': 2, 'settings': {'retention.ms': '1000'}}"),
                     0);
    json_t *topic;
    const char *retention, *overridden;
    int in_sync, end_offset;
    assert_int_equal(client_run(&c, &topic, "getTopic", "{'topic': 'life', 'figures': true}"), 0);
    assert_int_equal(json_unpack(topic, "{s{ss} s[s!] s[{si}{s[i!]}!]}", "settings", "retention.ms",
                                 &retention, "overridden", &overridden, "partition_details", "end_offset",
                                 &end_offset, "in_sync", &in_sync),
                     0);
    assert_string_equal(retention, "1000");
    assert_string_equal(overridden, "retention.ms");
    assert_int_equal(end_offset, 0);
    assert_int_equal(in_sync, 1);
    json_decref(topic);
    assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 'life'}"), 0);
    assert_int_equal(client_run(&c, NULL, "getTopic", "{'topic': 'life'}"), ERR_UNKNOWN_TOPIC);
    client_close(&c);
}

TEST(test_fetch_offsets_returns_committed_offsets)
{
    struct local_nodes *cluster = *state;
    struct client c;
    uint8_t id[16];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "groups", 1, 1, id);
    Flotilla__CommitOffset commit = FLOTILLA__COMMIT_OFFSET__INIT, *commits = &commit;
    commit.topic_id = topic_id_field(id);
    commit.offset = 42;
    commit.metadata = (char *)(uintptr_t) "note";
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    request.group = (char *)(uintptr_t) "email";
    request.n_offsets = 1;
    request.offsets = &commits;
    assert_int_equal(client_call_status(&c, FRAME_COMMIT_OFFSETS, &request.base), 0);
    Flotilla__FetchOffsetsRequest fetch = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    fetch.group = (char *)(uintptr_t) "email";
    Flotilla__FetchOffsetsResponse *response = client_call(&c, FRAME_FETCH_OFFSETS, &fetch.base, NULL, 0,
                                                           &flotilla__fetch_offsets_response__descriptor);
    assert_int_equal(response->status->error, 0);
    assert_int_equal(response->n_offsets, 1);
    assert_int_equal(response->offsets[0]->offset, 42);
    assert_string_equal(response->offsets[0]->metadata, "note");
    assert_memory_equal(response->offsets[0]->topic_id.data, id, 16);
    flotilla__fetch_offsets_response__free_unpacked(response, NULL);
    commit.offset = -1;
    assert_int_equal(client_call_status(&c, FRAME_COMMIT_OFFSETS, &request.base), ERR_INVALID_ARGUMENT);
    client_close(&c);
}

TEST(test_node_reports_status_and_changes_log_level)
{
    struct local_nodes *cluster = *state;
    struct client c;
    local_nodes_connect(cluster, 0, &c);
    Flotilla__ClusterStatusRequest request = FLOTILLA__CLUSTER_STATUS_REQUEST__INIT;
    Flotilla__ClusterStatusResponse *s = client_call(&c, FRAME_CLUSTER_STATUS, &request.base, NULL, 0,
                                                     &flotilla__cluster_status_response__descriptor);
    assert_int_equal(s->status->error, 0);
    assert_int_equal(s->answered_by, 1);
    assert_int_equal(s->n_nodes, 1);
    assert_true(s->nodes[0]->leads > 0);
    assert_int_equal(s->nodes[0]->leads, s->partitions);
    assert_int_equal(s->leaderless, 0);
    flotilla__cluster_status_response__free_unpacked(s, NULL);
    Flotilla__NodeControlRequest control = FLOTILLA__NODE_CONTROL_REQUEST__INIT;
    control.log_level = (char *)(uintptr_t) "loud";
    assert_int_equal(client_call_status(&c, FRAME_NODE_CONTROL, &control.base), ERR_INVALID_ARGUMENT);
    enum log_level before = logger_level(node_logger(cluster->nodes[0]));
    control.log_level = (char *)(uintptr_t) "warn";
    assert_int_equal(client_call_status(&c, FRAME_NODE_CONTROL, &control.base), 0);
    assert_int_equal(logger_level(node_logger(cluster->nodes[0])), LOG_WARN);
    logger_set_level(node_logger(cluster->nodes[0]), before);
    client_close(&c);
}

TEST(test_blocking_peers_is_rejected_by_default)
{
    struct client c;
    Flotilla__NodeControlRequest control = FLOTILLA__NODE_CONTROL_REQUEST__INIT;
    control.set_blocked_peers = true;
    local_nodes_connect(*state, 0, &c);
    assert_int_equal(client_call_status(&c, FRAME_NODE_CONTROL, &control.base), ERR_PERMISSION);
    client_close(&c);
}

/* Changes the limits, checks those in the result, and returns the error code. */
static int set_throttle(struct client *c, const char *limits, json_int_t expected_min,
                        json_int_t expected_max)
{
    json_t *r;
    int error = client_run(c, &r, "alterThrottle", "{%s%s'node': 1}", limits, limits[0] != '\0' ? ", " : "");
    assert_int_equal(json_integer_value(json_object_get(r, "min_bytes_per_s")), expected_min);
    assert_int_equal(json_integer_value(json_object_get(r, "max_bytes_per_s")), expected_max);
    assert_int_equal(json_integer_value(json_object_get(r, "bytes_per_s")), expected_max);
    json_decref(r);
    return error;
}

TEST(test_throttle_request_applies_limits_only_if_they_are_valid)
{
    enum { MIB = 1 << 20 };
    struct client c;
    local_nodes_connect(*state, 0, &c);
    assert_int_equal(set_throttle(&c, "", 32 * MIB, 1024 * MIB), 0);
    assert_int_equal(set_throttle(&c, "'max_bytes_per_s': 8388608", 8 * MIB, 8 * MIB), 0);
    assert_int_equal(set_throttle(&c, "'min_bytes_per_s': 2097152", 2 * MIB, 8 * MIB), 0);
    assert_int_equal(set_throttle(&c, "'min_bytes_per_s': 9437184", 0, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(set_throttle(&c, "'max_bytes_per_s': 1048575", 0, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(set_throttle(&c, "'max_bytes_per_s': 9223372036854775807", 0, 0), ERR_INVALID_ARGUMENT);
    assert_int_equal(set_throttle(&c, "", 2 * MIB, 8 * MIB), 0);
    client_close(&c);
}
