/* Tests the file descriptor budget, and how simulated nodes behave when replicas or connections exceed it. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/built_protocols.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { WAIT_MS = 30000, OFFSETS_PARTITIONS = 2, CAPACITY = 10, LOCK_JOURNAL_AND_WAL = 6 };

static struct local_nodes cluster;
static struct client client; /* Connected to node 1. */

/* Gives node 3 capacity for CAPACITY replicas of user topics, and the other nodes three times as much. */
static void limit_replicas(struct node_config *config)
{
    config->offsets_partitions = OFFSETS_PARTITIONS;
    config->max_replicas = OFFSETS_PARTITIONS + (config->node_id == 3 ? CAPACITY : 3 * CAPACITY);
    config->auto_create_topics = true;
}

static void limit_connections(struct node_config *config)
{
    config->file_limit = FILE_LIMIT_MIN;
}

static bool all_are_ready(void *data)
{
    (void)data;
    char reason[128];
    for (unsigned i = 0; i < cluster.count; i++)
        if (!cluster_ready(cluster.nodes[i]->cluster, reason, sizeof reason))
            return false;
    return true;
}

static int open_cluster(void **state, unsigned nodes, void (*adjust)(struct node_config *config))
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, nodes, adjust);
    run_until(cluster.env, all_are_ready, NULL, WAIT_MS);
    local_nodes_connect(&cluster, 0, &client);
    return 0;
}

static int set_up_limited_replicas(void **state)
{
    return open_cluster(state, 3, limit_replicas);
}

static int set_up_limited_connections(void **state)
{
    return open_cluster(state, 1, limit_connections);
}

static int set_up_unlimited(void **state)
{
    return open_cluster(state, 3, NULL);
}

static int tear_down(void **state)
{
    client_close(&client);
    return local_nodes_tear_down(state);
}

static uint64_t send_create(const char *name, uint32_t partitions, uint32_t replicas)
{
    return client_send_operation(&client, "createTopic", "{'name': '%s', 'partitions': %u, 'replicas': %u}",
                                 name, partitions, replicas);
}

static int wait_created(uint64_t correlation)
{
    return client_wait_operation(&client, correlation, NULL);
}

static int create(const char *name, uint32_t partitions, uint32_t replicas)
{
    return wait_created(send_create(name, partitions, replicas));
}

static int grow(const char *name, uint32_t partitions)
{
    return client_run(&client, NULL, "alterTopic", "{'topic': '%s', 'partitions': %u}", name, partitions);
}

static int delete_topic(const char *name)
{
    return client_run(&client, NULL, "deleteTopic", "{'topic': '%s'}", name);
}

/* ---- the budget ---- */

/* A lower limit for the descriptors of the process itself, its worker jobs and its flushes. */
enum { FIXED_FILES = 51 };

static uint64_t budget_total(const struct file_budget *b)
{
    return (uint64_t)b->http_connections + b->message_connections + b->peer_handshakes +
           b->client_connections + b->overflow_connections + b->admin_connections + b->segment_files;
}

TEST(test_descriptor_budget_never_exceeds_open_file_limit)
{
    struct node_config config;
    config_defaults(&config, &built_protocols);
    config.max_connections = 10000;
    config.peer_count = CONFIG_PEERS_MAX;
    for (uint64_t limit = FILE_LIMIT_MIN; limit < 3000000; limit += 1 + limit / 50) {
        config.file_limit = limit;
        struct file_budget b = file_budget_divide(&config);
        assert_true(budget_total(&b) + limit / ENV_REMOVAL_FILES_PART + 2 * CONFIG_PEERS_MAX + FIXED_FILES <=
                    limit);
        assert_true(b.http_connections >= 2 && b.admin_connections >= 1 && b.client_connections >= 16);
        assert_true(b.segment_files + b.http_connections >= b.client_connections * 2 / 3);
    }
}

TEST(test_descriptor_budget_leaves_files_for_nodes_that_join_later)
{
    struct node_config config;
    config_defaults(&config, &built_protocols);
    config.max_connections = 10000;
    config.file_limit = 16384;
    struct file_budget b = file_budget_divide(&config);
    assert_true(budget_total(&b) + config.file_limit / ENV_REMOVAL_FILES_PART + 2 * 127 + FIXED_FILES <=
                config.file_limit);
}

TEST(test_descriptor_budget_accounts_for_every_listener)
{
    struct node_config config;
    config_defaults(&config, &built_protocols);
    config.max_connections = 10000;
    config.peer_count = CONFIG_PEERS_MAX;
    strcpy(config.listeners.items[config.listeners.count++].advertised.protocol, PROTOCOL_NATIVE);
    for (unsigned http = 1; http < LISTENERS_MAX; http++) {
        strcpy(config.listeners.items[config.listeners.count++].advertised.protocol, PROTOCOL_HTTP);
        config.file_limit = file_budget_minimum(&config);
        struct file_budget b = file_budget_divide(&config);
        uint64_t listeners = 1 + 3 * http;
        assert_true(budget_total(&b) + listeners + config.file_limit / ENV_REMOVAL_FILES_PART +
                        2 * CONFIG_PEERS_MAX + FIXED_FILES <=
                    config.file_limit);
        assert_true(b.http_connections >= 2 * http && b.client_connections >= 16);
    }
}

#if HAS_SQS
TEST(test_descriptor_budget_with_sqs_keeps_other_connections)
{
    struct node_config config;
    config_defaults(&config, &built_protocols);
    config.max_connections = 10000;
    config.peer_count = CONFIG_PEERS_MAX;
    config.file_limit = FILE_LIMIT_MIN;
    struct file_budget without = file_budget_divide(&config);
    *config_port(&config, "sqs") = 9324;
    struct file_budget with = file_budget_divide(&config);
    assert_int_equal(without.message_connections, 0);
    assert_int_equal(with.client_connections, without.client_connections);
    assert_int_equal(budget_total(&with) + 3, budget_total(&without));
    strcpy(config.listeners.items[config.listeners.count++].advertised.protocol, PROTOCOL_NATIVE);
    for (unsigned sqs = 1; sqs < LISTENERS_MAX; sqs++) {
        strcpy(config.listeners.items[config.listeners.count++].advertised.protocol, "sqs");
        config.file_limit = file_budget_minimum(&config);
        assert_true(file_budget_divide(&config).message_connections >= 2 * sqs);
    }
}
#endif

TEST(test_descriptor_budget_accounts_for_every_flush_thread)
{
    struct node_config config;
    config_defaults(&config, &built_protocols);
    config.max_connections = 10000;
    config.file_limit = 1024;
    struct file_budget usual = file_budget_divide(&config);
    config.flush_threads = 64;
    struct file_budget b = file_budget_divide(&config);
    assert_int_equal(budget_total(&usual) - budget_total(&b), 64 - 12);
    config.file_limit = file_budget_minimum(&config);
    assert_true(file_budget_divide(&config).client_connections >= 16);
}

/* ---- replicas ---- */

TEST_WITH(test_new_partitions_are_rejected_beyond_capacity_of_smallest_node, set_up_limited_replicas,
          tear_down)
{
    assert_int_equal(create("t", CAPACITY + 1, 3), ERR_INVALID_PARTITIONS);
    assert_non_null(strstr(client.message, "only 10 do: node 3 holds 2 of at most 12 replicas"));
    assert_int_equal(create("t", CAPACITY - 1, 3), 0);
    assert_int_equal(grow("t", CAPACITY + 1), ERR_INVALID_PARTITIONS);
    assert_int_equal(grow("t", CAPACITY), 0);
    assert_int_equal(create("more", 1, 3), ERR_INVALID_PARTITIONS);
    assert_int_equal(create("on-the-others", 2 * CAPACITY, 2), 0);
    assert_int_equal(create("more", 1, 1), ERR_INVALID_PARTITIONS);
    assert_int_equal(delete_topic("t"), 0);
    assert_int_equal(create("more", CAPACITY, 3), 0);
}

TEST_WITH(test_concurrent_topic_creations_do_not_exceed_replica_capacity, set_up_limited_replicas, tear_down)
{
    uint64_t correlations[3 * CAPACITY];
    unsigned created = 0;
    for (unsigned i = 0; i < 3 * CAPACITY; i++) {
        char name[16];
        snprintf(name, sizeof name, "t%u", i);
        correlations[i] = send_create(name, 1, 3);
    }
    for (unsigned i = 0; i < 3 * CAPACITY; i++) {
        int error = wait_created(correlations[i]);
        assert_true(error == 0 || error == ERR_INVALID_PARTITIONS);
        created += error == 0;
    }
    assert_int_equal(created, CAPACITY);
}

static int16_t kafka_validate_create(struct kafka_client *k, int32_t partitions)
{
    struct kafka_create_topics_request_topic topic = kafka_create_topics_request_topic_default;
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    struct kafka_create_topics_response response;
    topic.name = kafka_string_of("new");
    topic.num_partitions = partitions;
    topic.replication_factor = 3;
    request.validate_only = true;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(k, KAFKA_API_CREATE_TOPICS, 7, &request, &response);
    return response.topics.items[0].error_code;
}

static int16_t kafka_validate_grow(struct kafka_client *k, const char *name, int32_t partitions)
{
    struct kafka_create_partitions_request_topic topic = kafka_create_partitions_request_topic_default;
    struct kafka_create_partitions_request request = kafka_create_partitions_request_default;
    struct kafka_create_partitions_response response;
    topic.name = kafka_string_of(name);
    topic.count = partitions;
    request.validate_only = true;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(k, KAFKA_API_CREATE_PARTITIONS, 1, &request, &response);
    return response.results.items[0].error_code;
}

static int16_t kafka_auto_create(struct kafka_client *k)
{
    struct kafka_metadata_request_topic topic = kafka_metadata_request_topic_default;
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    topic.name = kafka_string_of("auto");
    request.allow_auto_topic_creation = true;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(k, KAFKA_API_METADATA, 9, &request, &response);
    return response.topics.items[0].error_code;
}

TEST_WITH(test_kafka_validate_only_and_auto_creation_respect_replica_capacity, set_up_limited_replicas,
          tear_down)
{
    struct kafka_client k;
    kafka_client_open(&k, cluster.env, node_kafka_port(cluster.nodes[0]));
    assert_int_equal(create("t", CAPACITY - 1, 3), 0);
    assert_int_equal(kafka_validate_create(&k, 1), KAFKA_ERR_NONE);
    assert_int_equal(kafka_validate_create(&k, 2), KAFKA_ERR_INVALID_PARTITIONS);
    assert_int_equal(kafka_validate_grow(&k, "t", CAPACITY), KAFKA_ERR_NONE);
    assert_int_equal(kafka_validate_grow(&k, "t", CAPACITY + 1), KAFKA_ERR_INVALID_PARTITIONS);
    assert_int_equal(grow("t", CAPACITY), 0);
    assert_int_equal(kafka_auto_create(&k), KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
    assert_true(local_nodes_has_logged(&cluster, 0, "topic=auto reason=\"1 new partition"));
    uint64_t hits = 0;
    for (unsigned i = 0; i < cluster.count; i++)
        hits += *limit_hits(cluster.nodes[i]->env, LIMIT_REPLICAS);
    assert_true(hits >= 3);
    kafka_client_close(&k);
}

static int produce_at_leader(const char *topic, const uint8_t id[16], uint32_t partition)
{
    struct client c;
    local_nodes_connect(&cluster, find_leader(&client, topic, partition, 0) - 1, &c);
    int error = produce(&c, id, partition, "r", 1, -1, NULL);
    client_close(&c);
    return error;
}

TEST_WITH(test_node_with_more_replicas_than_descriptors_serves_all_of_them, set_up_unlimited, tear_down)
{
    uint8_t id[16];
    create_topic(&client, "t", FILE_LIMIT_MIN, 3, id);
    for (uint32_t partition = 0; partition < FILE_LIMIT_MIN; partition++)
        assert_int_equal(produce_at_leader("t", id, partition), 0);
    client_close(&client);
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_stop_node(&cluster, i, false);
    for (unsigned i = 0; i < cluster.count; i++) {
        cluster.configs[i].file_limit = FILE_LIMIT_MIN;
        local_nodes_start_node(&cluster, i);
    }
    run_until(cluster.env, all_are_ready, NULL, WAIT_MS);
    local_nodes_connect(&cluster, 0, &client);

    for (uint32_t partition = 0; partition < FILE_LIMIT_MIN; partition++)
        assert_int_equal(produce_at_leader("t", id, partition), 0);
    sim_run_for(cluster.sim, 1000 * NS_PER_MS);
    for (unsigned i = 0; i < cluster.count; i++)
        assert_in_range(sim_host_open_files(cluster.hosts[i]), 1,
                        LOCK_JOURNAL_AND_WAL + cluster.nodes[i]->files.segment_files);
    assert_int_equal(create("new", 1, 3), 0);
}

/* ---- other users of descriptors ---- */

TEST_WITH(test_segment_reads_leave_no_descriptors_open, set_up_limited_connections, tear_down)
{
    uint8_t id[16];
    create_topic(&client, "t", 1, 1, id);
    assert_int_equal(produce(&client, id, 0, "r", 10, -1, NULL), 0);
    client_close(&client);
    local_nodes_stop_node(&cluster, 0, false); /* The restart empties the cache. */
    local_nodes_start_node(&cluster, 0);
    run_until(cluster.env, all_are_ready, NULL, WAIT_MS);
    local_nodes_connect(&cluster, 0, &client);
    assert_int_equal(read_back(&client, id, 0, 0, "r"), 10);
    sim_run_for(cluster.sim, 1000 * NS_PER_MS);
    enum { METADATA_LOG = 1 };
    assert_in_range(sim_host_open_files(cluster.hosts[0]), 1,
                    LOCK_JOURNAL_AND_WAL + METADATA_LOG + OFFSETS_PARTITIONS + 1);
}

static void send_hello(struct client *c, const char *client_id, uint64_t *correlation)
{
    Flotilla__HelloRequest hello = FLOTILLA__HELLO_REQUEST__INIT;
    hello.min_version = FRAME_PROTOCOL_MIN;
    hello.max_version = FRAME_PROTOCOL_MAX;
    hello.client_id = (char *)(uintptr_t)client_id;
    client_open(c, cluster.env, node_client_port(cluster.nodes[0]));
    *correlation = client_send(c, FRAME_HELLO, &hello.base, NULL, 0);
}

TEST_WITH(test_connection_flood_leaves_slots_for_administration, set_up_limited_connections, tear_down)
{
    static struct client flood[2 * FILE_LIMIT_MIN], admins[FILE_LIMIT_MIN];
    const struct node *n = cluster.nodes[0];
    struct client rejected;
    uint64_t correlation;
    for (unsigned i = 0; i < 2 * FILE_LIMIT_MIN; i++)
        client_open(&flood[i], cluster.env, node_client_port(n));
    sim_run_for(cluster.sim, 10 * NS_PER_MS);
    assert_int_equal(n->server.connection_count, n->files.client_connections + n->files.overflow_connections);

    send_hello(&rejected, "application", &correlation);
    client_wait_rejection(&rejected, ERR_OVERLOADED);
    client_close(&rejected);
    for (unsigned i = 0; i < n->files.admin_connections; i++) {
        send_hello(&admins[i], FRAME_ADMIN_CLIENT_ID, &correlation);
        received_free(client_wait(&admins[i], correlation));
    }
    send_hello(&rejected, FRAME_ADMIN_CLIENT_ID, &correlation);
    client_wait_rejection(&rejected, ERR_OVERLOADED);
    client_close(&rejected);

    sim_run_for(cluster.sim, 3000 * NS_PER_MS);
    for (unsigned i = 0; i < n->files.admin_connections; i++) {
        client_ping(&admins[i]);
        client_close(&admins[i]);
    }
    for (unsigned i = 0; i < 2 * FILE_LIMIT_MIN; i++)
        client_close(&flood[i]);
}
