/* Tests that moves obey Kafka's replication throttle, on simulated nodes. Topics "a" and "b" have one
 * replica, on nodes 1 and 2, and get a second one on node 3. */
#include "node/app/node_internal.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

#include "tests/runner/c_test.h"

enum {
    RECORD_BYTES = 1000,
    BATCH_RECORDS = 20,
    BATCHES = 50,
    TOPIC_BYTES = RECORD_BYTES * BATCH_RECORDS * BATCHES
};
enum { TOPIC = 2, BROKER = 4, SET = 0, DELETE = 1, WAIT_MS = 120000 };
#define RATE "100000"
enum { TOPIC_MS = TOPIC_BYTES / 100 }; /* The time for one topic at that rate. */

static struct local_nodes cluster;
static struct kafka_client kafka;
static struct client admin;

static void configure(int8_t type, const char *resource, const char *name, const char *value)
{
    struct kafka_incremental_alter_configs_request_config config = {
        kafka_string_of(name), value != NULL ? SET : DELETE, kafka_string_of(value)};
    struct kafka_incremental_alter_configs_request_resource item = {
        type, kafka_string_of(resource), {&config, 1}};
    struct kafka_incremental_alter_configs_request request = {{&item, 1}, false};
    struct kafka_incremental_alter_configs_response response;
    kafka_client_call(&kafka, KAFKA_API_INCREMENTAL_ALTER_CONFIGS, 1, &request, &response);
    assert_int_equal(response.responses.items[0].error_code, 0);
}

static const struct topic_meta *topic(const char *name)
{
    return metadata_topic(cluster_metadata(cluster.nodes[0]->cluster), name);
}

static void fill(const char *name, unsigned node_id)
{
    char value[RECORD_BYTES] = "";
    struct client c;
    memset(value, 'x', sizeof value - 16);
    assert_int_equal(client_run(&admin, NULL, "createTopic",
                                "{'name': '%s', 'assignment': [{'replicas': [%u]}]}", name, node_id),
                     0);
    sim_run_for(cluster.sim, 2000 * NS_PER_MS);
    local_nodes_connect_core(&cluster, node_id - 1, core_of_node(topic(name)->partitions[0].replicas[0]), &c);
    for (unsigned i = 0; i < BATCHES; i++)
        assert_int_equal(produce(&c, topic(name)->id, 0, value, BATCH_RECORDS, -1, NULL), 0);
    client_close(&c);
}

static void start(void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, 7, 3, adjust);
    local_nodes_connect(&cluster, 0, &admin);
    kafka_client_open(&kafka, local_nodes_env(&cluster, 0), node_kafka_port(cluster.nodes[0]));
    fill("a", 1);
    fill("b", 2);
}

static int tear_down(void **)
{
    kafka_client_close(&kafka);
    client_close(&admin);
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

static void move(const char *name)
{
    struct kafka_alter_reassignments_request_partition partition = {0, {(int32_t[]){3}, 1}};
    struct kafka_alter_reassignments_request_topic item = {kafka_string_of(name), {&partition, 1}};
    struct kafka_alter_reassignments_request request = {WAIT_MS, true, {&item, 1}};
    struct kafka_alter_reassignments_response response;
    kafka_client_call(&kafka, KAFKA_API_ALTER_REASSIGNMENTS, 1, &request, &response);
    assert_int_equal(response.responses.items[0].partitions.items[0].error_code, 0);
}

static bool is_moving(const char *name)
{
    return partition_is_moving(cluster_metadata(cluster.nodes[0]->cluster), &topic(name)->partitions[0]);
}

/* Returns the simulated milliseconds until neither topic moves. */
static unsigned await_moves(void)
{
    unsigned ms = 0;
    for (; is_moving("a") || is_moving("b"); ms += 100) {
        assert_true(ms < WAIT_MS);
        sim_run_for(cluster.sim, 100 * NS_PER_MS);
    }
    return ms;
}

static void assert_leader_rate_is_obeyed(void)
{
    configure(BROKER, "1", "leader.replication.throttled.rate", RATE);
    configure(TOPIC, "a", "leader.replication.throttled.replicas", "1:2,0:1");
    move("a");
    assert_in_range(await_moves(), TOPIC_MS * 9 / 10, TOPIC_MS * 3 / 2);
}

TEST(test_leader_rate_limits_entries_from_memory)
{
    start(NULL);
    assert_leader_rate_is_obeyed();
    assert_true(local_nodes_metric(&cluster, 2, "flotilla_raft_catchup_bytes_total") == 0);
}

static void keep_little_in_memory(struct node_config *config)
{
    config->entry_memory_bytes = 64 << 10;
}

TEST(test_leader_rate_limits_entries_from_files)
{
    start(keep_little_in_memory);
    assert_leader_rate_is_obeyed();
    assert_true(local_nodes_metric(&cluster, 2, "flotilla_raft_catchup_bytes_total") > TOPIC_BYTES / 2);
}

TEST(test_follower_rate_is_shared_by_its_leaders)
{
    start(NULL);
    configure(BROKER, "", "follower.replication.throttled.rate", RATE);
    configure(TOPIC, "a", "follower.replication.throttled.replicas", "0:3");
    configure(TOPIC, "b", "follower.replication.throttled.replicas", "*");
    move("a");
    move("b");
    assert_in_range(await_moves(), 2 * TOPIC_MS * 8 / 10, 2 * TOPIC_MS * 3 / 2);
}

TEST(test_unlisted_replica_and_removed_rate_are_not_limited)
{
    start(NULL);
    configure(BROKER, "3", "follower.replication.throttled.rate", "1");
    configure(TOPIC, "a", "follower.replication.throttled.replicas", "0:2,1:3");
    configure(TOPIC, "b", "follower.replication.throttled.replicas", "0:3");
    move("a");
    move("b");
    sim_run_for(cluster.sim, TOPIC_MS * NS_PER_MS);
    assert_false(is_moving("a"));
    assert_true(is_moving("b"));
    configure(BROKER, "3", "follower.replication.throttled.rate", NULL);
    assert_true(await_moves() < TOPIC_MS / 4);
}

static void use_two_cores(struct node_config *config)
{
    config->cores = 2;
}

TEST(test_leader_rate_limits_the_cores_of_a_host_together)
{
    local_nodes_open_simulated(&cluster, 7, 3, use_two_cores);
    local_nodes_connect(&cluster, 0, &admin);
    kafka_client_open(&kafka, local_nodes_env(&cluster, 0), node_kafka_port(cluster.nodes[0]));
    fill("a", 1);
    fill("b", 1);
    assert_int_not_equal(topic("a")->partitions[0].replicas[0], topic("b")->partitions[0].replicas[0]);
    /* The balancer would then move one of the new replicas to the other core. */
    assert_int_equal(client_run(&admin, NULL, "pauseBalancer", "{}"), 0);
    configure(BROKER, "1", "leader.replication.throttled.rate", RATE);
    configure(TOPIC, "a", "leader.replication.throttled.replicas", "0:1");
    configure(TOPIC, "b", "leader.replication.throttled.replicas", "0:1");
    move("a");
    move("b");
    assert_in_range(await_moves(), 2 * TOPIC_MS * 8 / 10, 3 * TOPIC_MS);
}
