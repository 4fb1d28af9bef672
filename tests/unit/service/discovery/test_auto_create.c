/* Tests the automatic creation of topics through both protocols. */
#include "node/service/discovery/auto_create.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, PARTITIONS = 2, WAIT_MS = 30000, NAMES_MAX = AUTO_CREATE_TOPICS_MAX + 1 };

static struct local_nodes cluster;
static struct client native;      /* Connected to node 1. */
static struct kafka_client kafka; /* Connected to node 2. */

/* Looks up the topics. Stores in `results` each topic's number of partitions, or an error from
 * proto/error.h. */
typedef void (*lookup_fn)(char **names, size_t count, bool opt_in, int *results);

static void native_lookup(char **names, size_t count, bool opt_in, int *results)
{
    Flotilla__MetadataRequest request = FLOTILLA__METADATA_REQUEST__INIT;
    request.topics = names;
    request.n_topics = count;
    request.create_missing = opt_in;
    Flotilla__MetadataResponse *m = client_call(&native, FRAME_METADATA, &request.base, NULL, 0,
                                                &flotilla__metadata_response__descriptor);
    assert_int_equal(m->n_topics, count);
    for (size_t i = 0; i < count; i++) {
        int error = m->topics[i]->status->error;
        results[i] = error != 0 ? error : (int)m->topics[i]->n_partitions;
    }
    flotilla__metadata_response__free_unpacked(m, NULL);
}

static int error_from_kafka(int16_t error)
{
    static const int known[] = {ERR_UNKNOWN_TOPIC, ERR_INVALID_TOPIC, ERR_LEADER_NOT_AVAILABLE};
    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++)
        if (kafka_error_from(known[i]) == error)
            return known[i];
    return ERR_UNKNOWN;
}

static void kafka_lookup(char **names, size_t count, bool opt_in, int *results)
{
    struct kafka_metadata_request_topic topics[NAMES_MAX];
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    for (size_t i = 0; i < count; i++)
        topics[i] = (struct kafka_metadata_request_topic){.name = kafka_string_of(names[i])};
    request.allow_auto_topic_creation = opt_in;
    SET_ITEMS(request.topics, topics, (int32_t)count);
    kafka_client_call(&kafka, KAFKA_API_METADATA, 12, &request, &response);
    assert_int_equal(response.topics.count, count);
    for (size_t i = 0; i < count; i++) {
        const struct kafka_metadata_response_topic *t = &response.topics.items[i];
        results[i] = t->error_code != 0 ? error_from_kafka(t->error_code) : t->partitions.count;
    }
}

static int lookup_one(lookup_fn lookup, const char *name, bool opt_in)
{
    char *names[] = {(char *)(uintptr_t)name};
    int result;
    lookup(names, 1, opt_in, &result);
    return result;
}

static bool metadata_is_current(void *data)
{
    (void)data;
    return lookup_one(native_lookup, OFFSETS_TOPIC, false) > 0 &&
           lookup_one(native_lookup, "missing", false) == ERR_UNKNOWN_TOPIC &&
           lookup_one(kafka_lookup, "missing", false) == ERR_UNKNOWN_TOPIC;
}

static void allow_creation(struct node_config *config)
{
    config->default_partitions = PARTITIONS;
    config->auto_create_topics = true;
}

static void forbid_creation(struct node_config *config)
{
    config->auto_create_topics = false;
}

static void start(void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, 1, NODES, adjust);
    local_nodes_connect(&cluster, 0, &native);
    kafka_client_open(&kafka, local_nodes_env(&cluster, 1), node_kafka_port(cluster.nodes[1]));
    run_until(cluster.env, metadata_is_current, NULL, WAIT_MS);
}

static int stop(void **)
{
    client_close(&native);
    kafka_client_close(&kafka);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(NULL, stop);

TEST(test_topic_is_auto_created_when_client_opts_in)
{
    start(allow_creation);
    assert_int_equal(lookup_one(native_lookup, "by-native", true), PARTITIONS);
    assert_int_equal(lookup_one(kafka_lookup, "by-kafka", true), PARTITIONS);
}

TEST(test_topic_is_not_auto_created_unless_client_opts_in)
{
    start(allow_creation);
    assert_int_equal(lookup_one(native_lookup, "orders", false), ERR_UNKNOWN_TOPIC);
    assert_int_equal(lookup_one(kafka_lookup, "orders", false), ERR_UNKNOWN_TOPIC);
    assert_int_equal(lookup_one(native_lookup, "orders", false), ERR_UNKNOWN_TOPIC);
}

TEST(test_topic_is_not_auto_created_when_setting_is_off)
{
    start(forbid_creation);
    assert_int_equal(lookup_one(native_lookup, "orders", true), ERR_UNKNOWN_TOPIC);
    assert_int_equal(lookup_one(kafka_lookup, "orders", true), ERR_UNKNOWN_TOPIC);
}

TEST(test_auto_creation_reports_invalid_topic_name)
{
    start(allow_creation);
    assert_int_equal(lookup_one(native_lookup, "bad name", true), ERR_INVALID_TOPIC);
    assert_int_equal(lookup_one(kafka_lookup, "bad name", true), ERR_INVALID_TOPIC);
}

static void check_limit(lookup_fn lookup, const char *prefix)
{
    char texts[NAMES_MAX][32], *names[NAMES_MAX];
    int results[NAMES_MAX];
    for (int i = 0; i < NAMES_MAX; i++) {
        snprintf(texts[i], sizeof(texts[i]), "%s-%d", prefix, i);
        names[i] = texts[i];
    }
    lookup(names, NAMES_MAX, true, results);
    assert_int_equal(results[NAMES_MAX - 2], PARTITIONS);
    assert_int_equal(results[NAMES_MAX - 1], ERR_UNKNOWN_TOPIC);
    lookup(names, NAMES_MAX, true, results);
    assert_int_equal(results[NAMES_MAX - 1], PARTITIONS);
}

TEST(test_topics_beyond_per_request_limit_are_auto_created_by_next_request)
{
    start(allow_creation);
    check_limit(native_lookup, "native");
    check_limit(kafka_lookup, "kafka");
}
