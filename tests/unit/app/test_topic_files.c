/* Tests that a deleted topic leaves no files, even if the nodes are still creating its replica directories.
 * The clock is simulated. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum {
    SEED = 42,
    NODES = 3,
    PARTITIONS = 100, /* More directories than a node creates concurrently. */
    ROUNDS = 20,
    STEP_MS = 20,
    SETTLE_MS = 45000, /* Long enough for all pending disk operations to finish. */
};

#define MS UINT64_C(1000000)

static struct local_nodes cluster;

/* A replica's first checkpoint creates its directory. */
static void early_checkpoints(struct node_config *config)
{
    config->wal_checkpoint_ms = 10;
}

/* Gives the nodes different disk latencies, so the deletion finds each at a different stage. */
static int setup(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, NODES, early_checkpoints);
    sim_run_for(cluster.sim, SETTLE_MS * MS);
    sim_disk_latency(cluster.hosts[1], 30 * MS, 90 * MS);
    sim_disk_latency(cluster.hosts[2], 300 * MS, 400 * MS);
    return 0;
}

TEST_FIXTURE(setup, local_nodes_tear_down);

static void count(void *data, const char *name)
{
    (void)name;
    ++*(unsigned *)data;
}

static unsigned count_directories(unsigned node)
{
    char path[sizeof(cluster.configs[0].data_dir) + 16];
    unsigned n = 0;
    snprintf(path, sizeof(path), "%s/groups", cluster.configs[node].data_dir);
    assert_int_equal(env_dir_list(local_nodes_env(&cluster, node), path, count, &n), 0);
    return n;
}

static void send_create(struct kafka_client *c, const char *name)
{
    struct kafka_create_topics_request_topic topic = kafka_create_topics_request_topic_default;
    struct kafka_create_topics_request request = kafka_create_topics_request_default;
    topic.name = kafka_string_of(name);
    topic.num_partitions = PARTITIONS;
    topic.replication_factor = NODES;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_send(c, KAFKA_API_CREATE_TOPICS, 7, &request);
}

TEST(test_topic_deleted_during_creation_leaves_no_directories)
{
    unsigned before[NODES];
    for (unsigned i = 0; i < NODES; i++)
        before[i] = count_directories(i);
    for (unsigned round = 1; round <= ROUNDS; round++) {
        /* The deletion needs a second connection, because the first is blocked until the creation
         * completes. */
        struct kafka_client creator, deleter;
        char name[16];
        snprintf(name, sizeof(name), "brief-%u", round);
        kafka_client_open(&creator, cluster.env, node_kafka_port(cluster.nodes[0]));
        kafka_client_open(&deleter, cluster.env, node_kafka_port(cluster.nodes[0]));
        send_create(&creator, name);
        sim_run_for(cluster.sim, round * STEP_MS * MS);
        int16_t error;
        while ((error = kafka_client_delete_topic(&deleter, name)) != KAFKA_ERR_NONE)
            /* The topic does not exist yet. */
            assert_int_equal(error, KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION);
        sim_run_for(cluster.sim, SETTLE_MS * MS);
        for (unsigned i = 0; i < NODES; i++)
            assert_int_equal(count_directories(i), before[i]);
        kafka_client_close(&creator);
        kafka_client_close(&deleter);
    }
}
