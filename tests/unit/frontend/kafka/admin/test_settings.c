/* Tests how the Kafka configuration APIs describe and change the settings of topics and nodes. */
#include "node/cluster/metadata/topic_config.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"
#include <ctype.h>

#include "tests/runner/c_test.h"

static struct kafka_describe_configs_response_result
describe_configs(struct kafka_node *n, int16_t version, int8_t type, const char *name, const char *only)
{
    struct kafka_describe_configs_request_resource resource = kafka_describe_configs_request_resource_default;
    struct kafka_describe_configs_request request = kafka_describe_configs_request_default;
    struct kafka_describe_configs_response response;
    struct kafka_string key = kafka_string_of(only);

    resource.resource_type = type;
    resource.resource_name = kafka_string_of(name);
    SET_ITEMS(resource.configuration_keys, &key, only != NULL ? 1 : KAFKA_NULL);
    request.include_synonyms = true;
    request.include_documentation = true;
    SET_ITEMS(request.resources, &resource, 1);
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_CONFIGS, version, &request, &response);
    assert_int_equal(response.results.count, 1);
    return response.results.items[0];
}

GROUP_FIXTURE(kafka_node_set_up, kafka_node_tear_down);

TEST(test_loggers_and_client_metrics_have_no_settings)
{
    for (int8_t type = 8; type <= 16; type += 8) {
        struct kafka_describe_configs_response_result result = describe_configs(*state, 4, type, "1", NULL);
        assert_int_equal(result.error_code, KAFKA_ERR_NONE);
        assert_int_equal(result.configs.count, 0);
    }
}

static void assert_setting(struct kafka_node *n, const char *topic, const char *name, const char *value,
                           int8_t source)
{
    struct kafka_describe_configs_response_result result = describe_configs(n, 4, 2, topic, name);
    assert_int_equal(result.error_code, 0);
    assert_int_equal(result.configs.count, 1);
    assert_kafka_string(result.configs.items[0].name, name);
    assert_kafka_string(result.configs.items[0].value, value);
    assert_int_equal(result.configs.items[0].config_source, source);
    assert_int_equal(result.configs.items[0].synonyms.count,
                     (source != 5) + (topic_config_key(name)->broker_name != NULL));
    assert_true(result.configs.items[0].documentation.size > 0);
}

/* Changes a setting of a topic or, if the name is empty or a number, of a broker. */
static int16_t change(struct kafka_node *n, const char *topic, const char *name, int8_t operation,
                      const char *value, bool is_dry_run)
{
    struct kafka_incremental_alter_configs_request_config config = {kafka_string_of(name), operation,
                                                                    kafka_string_of(value)};
    struct kafka_incremental_alter_configs_request_resource resource = {
        isalpha(topic[0]) ? 2 : 4, kafka_string_of(topic), {&config, 1}};
    struct kafka_incremental_alter_configs_request request = kafka_incremental_alter_configs_request_default;
    struct kafka_incremental_alter_configs_response response;

    request.validate_only = is_dry_run;
    SET_ITEMS(request.resources, &resource, 1);
    kafka_client_call(&n->client, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, is_dry_run ? 0 : 1, &request,
                      &response);
    assert_int_equal(response.responses.count, 1);
    assert_kafka_string(response.responses.items[0].resource_name, topic);
    return response.responses.items[0].error_code;
}

TEST(test_incremental_alter_configs_changes_only_listed_settings)
{
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "set", 1, 1);
    assert_setting(n, "set", "retention.ms", "604800000", 5);
    assert_int_equal(change(n, "set", "retention.ms", 0, "60000", true), 0);
    assert_setting(n, "set", "retention.ms", "604800000", 5); /* validate_only changed nothing. */
    assert_int_equal(change(n, "set", "retention.ms", 0, "60000", false), 0);
    assert_int_equal(change(n, "set", "segment.ms", 0, "70000", false), 0);
    assert_setting(n, "set", "retention.ms", "60000", 1);
    assert_setting(n, "set", "segment.ms", "70000", 1);
    assert_int_equal(change(n, "set", "retention.ms", 1, NULL, false), 0);
    assert_setting(n, "set", "retention.ms", "604800000", 5);
    assert_int_equal(change(n, "set", "retention.ms", 0, "soon", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "set", "retention.ms", 0, NULL, false), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(change(n, "nowhere", "retention.ms", 0, "1", false),
                     KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(kafka_client_delete_topic(&n->client, "set"), 0);
}

TEST(test_ignored_kafka_settings_are_validated_and_can_be_read_back)
{
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "inert", 1, 1);
    assert_setting(n, "inert", "min.cleanable.dirty.ratio", "0.5", 5);
    assert_int_equal(change(n, "inert", "min.cleanable.dirty.ratio", 0, "0.10", false), 0);
    assert_setting(n, "inert", "min.cleanable.dirty.ratio", "0.10", 1);
    assert_int_equal(change(n, "inert", "flush.messages", 0, "0", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "inert", "unclean.leader.election.enable", 0, "false", false), 0);
    assert_setting(n, "inert", "unclean.leader.election.enable", "false", 1);
    assert_int_equal(change(n, "inert", "unclean.leader.election.enable", 0, "true", false), 0);
    assert_int_equal(change(n, "inert", "max.compaction.lag.ms", 0, "10", false), 0);
    assert_int_equal(change(n, "inert", "min.compaction.lag.ms", 0, "11", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "inert", "flush.nothing", 0, "1", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "inert", "flush.nothing", 1, NULL, false), 0);

    assert_int_equal(describe_configs(n, 4, 2, "inert", "message.format.version").configs.count, 0);
    assert_int_equal(change(n, "inert", "message.format.version", 0, "2.8-IV1", false), 0);
    assert_setting(n, "inert", "message.format.version", "2.8-IV1", 1);
    assert_int_equal(kafka_client_delete_topic(&n->client, "inert"), 0);
}

TEST(test_list_valued_settings_support_append_and_subtract)
{
    enum { APPEND = 2, SUBTRACT = 3 };
    static const char replicas[] = "leader.replication.throttled.replicas";
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "lists", 1, 1);
    assert_int_equal(change(n, "lists", "cleanup.policy", APPEND, "compact", false), 0);
    assert_setting(n, "lists", "cleanup.policy", "delete,compact", 1);
    assert_int_equal(change(n, "lists", "cleanup.policy", SUBTRACT, "delete", false), 0);
    assert_setting(n, "lists", "cleanup.policy", "compact", 1);
    assert_int_equal(change(n, "lists", "cleanup.policy", APPEND, "other", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "lists", "cleanup.policy", SUBTRACT, "compact", false), 0);
    assert_setting(n, "lists", "cleanup.policy", "", 1);
    assert_int_equal(change(n, "lists", "cleanup.policy", APPEND, "delete", false), 0);
    assert_setting(n, "lists", "cleanup.policy", "delete", 1);
    assert_int_equal(change(n, "lists", replicas, APPEND, "0:1,1:1,2:1,3:1,4:1,5:1,6:1,7:1,8:1", false), 0);
    assert_int_equal(change(n, "lists", replicas, SUBTRACT, "1:1,2:1,3:1,4:1,5:1,6:1,7:1", false), 0);
    assert_setting(n, "lists", replicas, "0:1,8:1", 1);
    assert_int_equal(change(n, "lists", "retention.ms", APPEND, "1", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "lists", "cleanup.policy", 4, "delete", false), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(kafka_client_delete_topic(&n->client, "lists"), 0);
}

TEST(test_internal_topic_is_described_as_compacted)
{
    assert_setting(*state, "__consumer_offsets", "cleanup.policy", "compact", 1);
}

TEST(test_one_request_can_describe_many_topics)
{
    enum { ALLOWED = 4096, COUNT = ALLOWED + 100 };
    static struct kafka_describe_configs_request_resource resources[COUNT];
    struct kafka_node *n = *state;
    struct kafka_describe_configs_request request = kafka_describe_configs_request_default;
    struct kafka_describe_configs_response response;
    kafka_client_create_topic(&n->client, "many", 1, 1);
    for (size_t i = 0; i < COUNT; i++) {
        resources[i] = kafka_describe_configs_request_resource_default;
        resources[i].resource_type = 2;
        resources[i].resource_name = kafka_string_of("many");
        resources[i].configuration_keys.count = KAFKA_NULL;
    }
    SET_ITEMS(request.resources, resources, ALLOWED);
    arena_set_limit(&n->client.arena, SIZE_MAX);
    kafka_client_call(&n->client, KAFKA_API_DESCRIBE_CONFIGS, 4, &request, &response);
    assert_int_equal(response.results.count, ALLOWED);
    assert_true(response.results.items[ALLOWED - 1].configs.count > 30);
    SET_ITEMS(request.resources, resources, COUNT);
    kafka_client_send(&n->client, KAFKA_API_DESCRIBE_CONFIGS, 4, &request);
    kafka_client_wait_end(&n->client);
    kafka_client_close(&n->client);
    kafka_client_open(&n->client, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    assert_int_equal(kafka_client_delete_topic(&n->client, "many"), 0);
}

/* AlterConfigs replaces the complete configuration: omitted settings revert to their defaults. */
TEST(test_alter_configs_resets_omitted_settings)
{
    struct kafka_node *n = *state;
    struct kafka_alter_configs_request_config config = {kafka_string_of("retention.bytes"),
                                                        kafka_string_of("1000000")};
    struct kafka_alter_configs_request_resource resources[2] = {
        {2, kafka_string_of("replaced"), {&config, 1}}, {4, kafka_string_of("1"), {&config, 1}}};
    struct kafka_alter_configs_request request = kafka_alter_configs_request_default;
    struct kafka_alter_configs_response response;

    kafka_client_create_topic(&n->client, "replaced", 1, 1);
    assert_int_equal(change(n, "replaced", "segment.ms", 0, "70000", false), 0);
    assert_setting(n, "replaced", "segment.ms", "70000", 1);
    SET_ITEMS(request.resources, resources, 2);
    kafka_client_call(&n->client, KAFKA_API_ALTER_CONFIGS, 2, &request, &response);
    assert_int_equal(response.responses.items[0].error_code, 0);
    /* A node's settings come from its configuration file and are read-only. */
    assert_int_equal(response.responses.items[1].error_code, KAFKA_ERR_INVALID_REQUEST);
    assert_setting(n, "replaced", "retention.bytes", "1000000", 1);
    assert_setting(n, "replaced", "segment.ms", "604800000", 5);
    assert_int_equal(kafka_client_delete_topic(&n->client, "replaced"), 0);
}

TEST(test_describe_configs_of_broker_returns_read_only_settings)
{
    struct kafka_node *n = *state;
    struct kafka_describe_configs_response_result result = describe_configs(n, 1, 4, "1", NULL);
    assert_int_equal(result.error_code, 0);
    assert_true(result.configs.count > 10);
    assert_true(result.configs.items[0].read_only);
    result = describe_configs(n, 4, 4, "1", "auto.create.topics.enable");
    assert_int_equal(result.configs.count, 1);
    assert_kafka_string(result.configs.items[0].value, "true");
    assert_int_equal(describe_configs(n, 4, 4, "2", NULL).error_code, KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(describe_configs(n, 4, 2, "nowhere", NULL).error_code,
                     KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_int_equal(describe_configs(n, 4, 9, "1", NULL).error_code, KAFKA_ERR_INVALID_REQUEST);
}

/* Produces a batch of a few hundred bytes and returns the error code. */
static int16_t produce_large(struct kafka_node *n, const char *topic)
{
    struct kafka_produce_response response;
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "large", 20, 0);
    kafka_client_wait(&n->client, kafka_client_send_batch(&n->client, 9, topic, &batch, -1),
                      KAFKA_API_PRODUCE, 9, &response);
    bytes_close(&batch);
    return response.responses.items[0].partition_responses.items[0].error_code;
}

TEST(test_cluster_default_applies_to_topics_without_own_value)
{
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "old", 1, 1);
    kafka_client_create_topic(&n->client, "own", 1, 1);
    assert_int_equal(change(n, "own", "max.message.bytes", 0, "5000", false), 0);
    assert_int_equal(change(n, "", "message.max.bytes", 0, "100", true), 0);
    assert_int_equal(produce_large(n, "old"), 0);
    assert_int_equal(change(n, "", "message.max.bytes", 0, "100", false), 0);
    kafka_client_create_topic(&n->client, "new", 1, 1);
    assert_int_equal(produce_large(n, "old"), KAFKA_ERR_MESSAGE_TOO_LARGE);
    assert_int_equal(produce_large(n, "new"), KAFKA_ERR_MESSAGE_TOO_LARGE);
    assert_int_equal(produce_large(n, "own"), 0);
    assert_setting(n, "__consumer_offsets", "max.message.bytes", "1048588", 5);
    assert_int_equal(describe_configs(n, 4, 2, "own", "max.message.bytes").configs.items[0].synonyms.count,
                     3);

    assert_int_equal(change(n, "own", "max.message.bytes", 1, NULL, false), 0);
    assert_int_equal(produce_large(n, "own"), KAFKA_ERR_MESSAGE_TOO_LARGE);
    kafka_node_restart(n);
    assert_setting(n, "own", "max.message.bytes", "100", 3);
    assert_int_equal(describe_configs(n, 4, 4, "", NULL).configs.count, 1);
    assert_int_equal(change(n, "", "message.max.bytes", 1, NULL, false), 0);
    assert_int_equal(describe_configs(n, 4, 4, "", NULL).configs.count, 0);
    assert_setting(n, "old", "max.message.bytes", "1048588", 5);
}

TEST(test_cluster_default_that_conflicts_with_topic_is_rejected)
{
    static const char max_lag[] = "log.cleaner.max.compaction.lag.ms";
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "lagging", 1, 1);
    assert_int_equal(change(n, "lagging", "min.compaction.lag.ms", 0, "100", false), 0);
    assert_int_equal(change(n, "", max_lag, 0, "99", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "lagging", "max.compaction.lag.ms", 0, "100", false), 0);
    assert_int_equal(change(n, "", max_lag, 0, "99", false), 0);
    assert_int_equal(change(n, "lagging", "max.compaction.lag.ms", 1, NULL, false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "", max_lag, 1, NULL, false), 0);
}

TEST(test_list_operation_on_topic_starts_from_cluster_default)
{
    struct kafka_node *n = *state;
    kafka_client_create_topic(&n->client, "listed", 1, 1);
    assert_int_equal(change(n, "", "log.cleanup.policy", 3, "delete", false), 0);
    assert_int_equal(change(n, "listed", "cleanup.policy", 2, "compact", false), 0);
    assert_int_equal(change(n, "", "log.cleanup.policy", 1, NULL, false), 0);
    assert_setting(n, "listed", "cleanup.policy", "compact", 1);
}

TEST(test_static_invalid_and_per_broker_settings_are_rejected)
{
    struct kafka_node *n = *state;
    assert_int_equal(change(n, "1", "log.retention.ms", 0, "1", false), KAFKA_ERR_INVALID_REQUEST);
    assert_int_equal(change(n, "", "log.dirs", 0, "/", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "", "retention.ms", 1, NULL, false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "", "log.retention.ms", 0, "soon", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "", "num.partitions", 0, "0", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(change(n, "", "num.partitions", 2, "1", false), KAFKA_ERR_INVALID_CONFIG);
    assert_int_equal(describe_configs(n, 4, 4, "", NULL).configs.count, 0);
}

/* Requests the topic's metadata, which may create it. Returns its number of partitions. */
static int32_t partitions_of(struct kafka_node *n, const char *name)
{
    struct kafka_metadata_request_topic topic = {.name = kafka_string_of(name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_METADATA, 12, &request, &response);
    return response.topics.items[0].partitions.count;
}

TEST(test_creation_defaults_override_node_settings)
{
    struct kafka_node *n = *state;
    assert_int_equal(change(n, "", "num.partitions", 0, "5", false), 0);
    assert_int_equal(change(n, "", "auto.create.topics.enable", 0, "false", false), 0);
    assert_int_equal(partitions_of(n, "wanted"), 0);
    assert_int_equal(change(n, "", "auto.create.topics.enable", 1, NULL, false), 0);
    kafka_client_ensure_topic(&n->client, "wanted");
    assert_int_equal(partitions_of(n, "wanted"), 5);
    assert_int_equal(change(n, "", "num.partitions", 1, NULL, false), 0);
}
