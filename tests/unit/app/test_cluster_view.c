/* Tests the brokers, topics and in-sync replicas that nodes report after restarts, network partitions and
 * lost disks. */
#include "proto/error.h"
#include "proto/kafka/errors.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { NODES = 3, ALL_NODES = 1 << 1 | 1 << 2 | 1 << 3, TIMEOUT_MS = 60000 };

static const char topic_name[] = "orders";
static struct local_nodes cluster;
static uint8_t topic_id[16];

static void open_cluster(uint32_t replicas, void (*adjust)(struct node_config *config))
{
    struct client c;
    local_nodes_open_simulated(&cluster, 1, NODES, adjust);
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, topic_name, 1, replicas, topic_id);
    client_close(&c);
    sim_run_for(cluster.sim, NS_PER_S);
}

static int close_cluster(void **)
{
    sim_heal_all(cluster.sim);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(NULL, close_cluster);

static void restart(uint32_t node)
{
    sim_host_restart(cluster.hosts[node - 1]);
    /* A wiped disk lacks this directory. */
    (void)env_dir_create(local_nodes_env(&cluster, node - 1), cluster.directory);
    local_nodes_start_node(&cluster, node - 1);
}

static void kill_all(void)
{
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_kill_node(&cluster, i);
}

static void open_kafka(struct kafka_client *c, uint32_t node)
{
    kafka_client_open(c, local_nodes_env(&cluster, node - 1), node_kafka_port(cluster.nodes[node - 1]));
}

/* Returns the node ids as a set with one bit per id. */
static unsigned set_of(const int32_t *ids, size_t count)
{
    unsigned set = 0;
    for (size_t i = 0; i < count; i++)
        set |= 1u << ids[i];
    return set;
}

struct view {
    int32_t brokers;
    uint32_t leader;
    unsigned replicas;
    unsigned in_sync;
};

static struct view kafka_view(uint32_t node)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(topic_name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;
    struct kafka_client c;
    open_kafka(&c, node);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&c, KAFKA_API_METADATA, 12, &request, &response);
    const struct kafka_metadata_response_partition *p = &response.topics.items[0].partitions.items[0];
    struct view view = {response.brokers.count, (uint32_t)p->leader_id,
                        set_of(p->replica_nodes.items, (size_t)p->replica_nodes.count),
                        set_of(p->isr_nodes.items, (size_t)p->isr_nodes.count)};
    kafka_client_close(&c);
    return view;
}

static unsigned native_in_sync(uint32_t node)
{
    struct client c;
    json_t *page;
    int32_t ids[8];
    size_t count = 0;
    local_nodes_connect(&cluster, node - 1, &c);
    assert_int_equal(client_run(&c, &page, "listPartitions", "{'topic': '%s'}", topic_name), 0);
    const json_t *in_sync = json_object_get(json_array_get(json_object_get(page, "items"), 0), "in_sync");
    assert_non_null(in_sync);
    for (; count < json_array_size(in_sync); count++)
        ids[count] = (int32_t)json_integer_value(json_array_get(in_sync, count));
    json_decref(page);
    client_close(&c);
    return set_of(ids, count);
}

static void assert_all_report(unsigned in_sync)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        assert_int_equal(kafka_view(node).in_sync, in_sync);
        assert_int_equal(native_in_sync(node), in_sync);
    }
}

static void produce_batches(uint32_t leader, unsigned count, unsigned records, int acks)
{
    struct client c;
    local_nodes_connect(&cluster, leader - 1, &c);
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(produce(&c, topic_id, 0, "order", records, acks, NULL), 0);
    client_close(&c);
}

/* ---- brokers and topics ---- */

static void assert_closes(int16_t key, const void *request)
{
    struct kafka_client c;
    open_kafka(&c, 1);
    kafka_client_send(&c, key, newest_version(key), request);
    kafka_client_wait_end(&c);
    assert_int_equal(c.input.size, 0);
    kafka_client_close(&c);
}

TEST(test_node_closes_kafka_connections_after_restarting_without_majority)
{
    open_cluster(NODES, NULL);
    kill_all();
    restart(1);
    assert_closes(KAFKA_API_METADATA, &kafka_metadata_request_default);
    assert_closes(KAFKA_API_DESCRIBE_CLUSTER, &kafka_describe_cluster_request_default);
    assert_closes(KAFKA_API_DESCRIBE_TOPIC_PARTITIONS, &kafka_describe_topic_partitions_request_default);
    assert_closes(KAFKA_API_LIST_GROUPS, &kafka_list_groups_request_default);
}

TEST(test_native_requests_get_retriable_errors_after_restart_without_majority)
{
    struct client c;
    open_cluster(NODES, NULL);
    kill_all();
    restart(1);
    local_nodes_connect(&cluster, 0, &c);
    Flotilla__MetadataResponse *response = client_metadata(&c, topic_name, 0);
    assert_int_equal(response->n_nodes, NODES);
    assert_int_equal(response->topics[0]->status->error, ERR_LEADER_NOT_AVAILABLE);
    flotilla__metadata_response__free_unpacked(response, NULL);
    assert_int_equal(client_run(&c, NULL, "listGroups", "{}"), ERR_LEADER_NOT_AVAILABLE);
    client_close(&c);
}

/* The third node is still listed, because it may start only a moment after the others. */
TEST(test_metadata_waits_for_first_election_and_lists_all_brokers)
{
    open_cluster(NODES, NULL);
    kill_all();
    restart(1);
    restart(2);
    struct view view = kafka_view(1);
    assert_int_equal(view.brokers, NODES);
    assert_int_equal(view.replicas, ALL_NODES);
    assert_int_equal(view.in_sync & 1 << 3, 0);
}

TEST(test_isolated_node_lists_all_brokers_and_does_not_report_topics_as_unknown)
{
    struct kafka_metadata_request_topic by_id = {{{1}}, kafka_string_null()};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response metadata;
    struct kafka_describe_cluster_response description;
    struct kafka_list_groups_response groups;
    struct kafka_client c;
    open_cluster(NODES, NULL);
    sim_host_isolate(cluster.hosts[0]);
    sim_run_for(cluster.sim, 60 * NS_PER_S);
    open_kafka(&c, 1);
    SET_ITEMS(request.topics, &by_id, 1);
    kafka_client_call(&c, KAFKA_API_METADATA, 12, &request, &metadata);
    assert_int_equal(metadata.brokers.count, NODES);
    assert_int_equal(metadata.topics.items[0].error_code, KAFKA_ERR_LEADER_NOT_AVAILABLE);
    kafka_client_wait_end(&c); /* The client should ask another node. */
    kafka_client_close(&c);
    open_kafka(&c, 1);
    kafka_client_call(&c, KAFKA_API_DESCRIBE_CLUSTER, 1, &kafka_describe_cluster_request_default,
                      &description);
    assert_int_equal(description.brokers.count, NODES);
    kafka_client_call(&c, KAFKA_API_LIST_GROUPS, 4, &kafka_list_groups_request_default, &groups);
    assert_int_equal(groups.error_code, KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS);
    kafka_client_close(&c);
}

/* ---- in-sync replicas ---- */

static bool lists_all(void *data)
{
    return kafka_view(*(uint32_t *)data).in_sync == ALL_NODES;
}

static void slow_catchup(struct node_config *config)
{
    config->entry_memory_bytes = 256 << 10;
    config->throttle_max_bytes_per_s = 128 << 10;
}

TEST(test_isr_excludes_wiped_replica_until_it_catches_up)
{
    open_cluster(NODES, slow_catchup);
    uint32_t leader = kafka_view(1).leader, wiped = leader % NODES + 1;
    produce_batches(leader, 200, 1000, -1);
    assert_all_report(ALL_NODES);
    local_nodes_kill_node(&cluster, wiped - 1);
    sim_disk_wipe(cluster.hosts[wiped - 1]);
    restart(wiped);
    sim_run_for(cluster.sim, 2 * NS_PER_S);
    assert_all_report(ALL_NODES & ~(1u << wiped));
    run_until(local_nodes_env(&cluster, leader - 1), lists_all, &leader, TIMEOUT_MS);
    sim_run_for(cluster.sim, NS_PER_S);
    assert_all_report(ALL_NODES);
}

/* The follower still responds to heartbeats, and lacks only one small batch. */
TEST(test_isr_excludes_follower_with_hung_disk)
{
    open_cluster(NODES, NULL);
    uint32_t leader = kafka_view(1).leader, follower = leader % NODES + 1;
    sim_disk_latency(cluster.hosts[follower - 1], 10 * NS_PER_S, 10 * NS_PER_S);
    produce_batches(leader, 1, 1, -1);
    sim_run_for(cluster.sim, 7 * NS_PER_S);
    assert_all_report(ALL_NODES & ~(1u << follower));
    sim_disk_latency(cluster.hosts[follower - 1], NS_PER_MS, NS_PER_MS);
    sim_run_for(cluster.sim, 60 * NS_PER_S);
    assert_all_report(ALL_NODES);
}

TEST(test_node_without_replica_reports_same_isr_as_leader)
{
    open_cluster(2, NULL);
    struct view view = kafka_view(1);
    uint32_t follower = (uint32_t)__builtin_ctz(view.replicas & ~(1u << view.leader));
    assert_all_report(view.replicas);
    sim_disk_capacity(cluster.hosts[follower - 1], 0);
    produce_batches(view.leader, 30, 1000, 1);
    sim_run_for(cluster.sim, 2 * NS_PER_S);
    assert_all_report(1u << view.leader);
}

/* ---- the advertised host ---- */

static void advertise_localhost(struct node_config *config)
{
    config->security.insecure = true;
    snprintf(config->listen_host, sizeof(config->listen_host), "0.0.0.0");
    snprintf(config->advertise_host, sizeof(config->advertise_host), "localhost");
}

TEST_WITH(test_localhost_is_advertised_unchanged, NULL, NULL)
{
    struct kafka_metadata_response response;
    struct kafka_client c;
    local_nodes_open(&cluster, 1, advertise_localhost);
    kafka_client_open(&c, cluster.env, node_kafka_port(cluster.nodes[0]));
    kafka_client_call(&c, KAFKA_API_METADATA, 12, &kafka_metadata_request_default, &response);
    assert_kafka_string(response.brokers.items[0].host, "localhost");
    kafka_client_close(&c);
    local_nodes_close(&cluster);
}

TEST_WITH(test_wildcard_address_is_rejected_as_advertised_host, NULL, NULL)
{
    struct node_config config;
    struct error error;
    config_defaults(&config, &built_protocols);
    snprintf(config.advertise_host, sizeof(config.advertise_host), "0.0.0.0");
    assert_int_equal(config_complete(&config, &error), ERR_INVALID_CONFIG);
    assert_non_null(strstr(error.message, "advertise-host"));
}
