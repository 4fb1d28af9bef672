/* Implements the fixture of one node and a connected Kafka client. */
#include "proto/kafka/errors.h"
#include "tests/unit/support/protocols/kafka_node.h"

#include "tests/runner/c_test.h"

enum { READY_MS = 20000 };

static void adjust(struct node_config *config)
{
    config->group_initial_delay_ms = 0;
    config->cache_bytes = 64 * 1024; /* Older records are read from segment files. */
}

int kafka_node_set_up(void **state)
{
    static struct kafka_node node;
    *state = &node;
    local_nodes_open(&node.cluster, 1, adjust);
    kafka_client_open(&node.client, node.cluster.env, node_kafka_port(node.cluster.nodes[0]));
    return 0;
}

int kafka_node_tear_down(void **state)
{
    struct kafka_node *n = *state;
    kafka_client_close(&n->client);
    local_nodes_close(&n->cluster);
    return 0;
}

/* Returns true if the node reports a missing topic as unknown. After a restart it does so only once its
 * cluster metadata is current. */
static bool metadata_is_current(void *data)
{
    struct kafka_node *n = data;
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of("nowhere")};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    struct kafka_metadata_response response;

    request.allow_auto_topic_creation = false;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(&n->client, KAFKA_API_METADATA, 12, &request, &response);
    return response.topics.items[0].error_code == KAFKA_ERR_UNKNOWN_TOPIC_OR_PARTITION;
}

void kafka_node_restart(struct kafka_node *n)
{
    kafka_client_close(&n->client);
    local_nodes_stop_node(&n->cluster, 0, true);
    local_nodes_start_node(&n->cluster, 0);
    kafka_client_open(&n->client, n->cluster.env, node_kafka_port(n->cluster.nodes[0]));
    run_until(n->cluster.env, metadata_is_current, n, READY_MS);
}

struct attempt {
    struct kafka_client *client;
    const char *topic;
    struct bytes batch;
    int64_t base_offset;
};

static bool try_produce(void *data)
{
    struct attempt *a = data;
    struct kafka_produce_response response;
    int32_t correlation = kafka_client_send_batch(a->client, 9, a->topic, &a->batch, -1);

    kafka_client_wait(a->client, correlation, KAFKA_API_PRODUCE, 9, &response);
    a->base_offset = response.responses.items[0].partition_responses.items[0].base_offset;
    return response.responses.items[0].partition_responses.items[0].error_code == 0;
}

int64_t kafka_node_produce(struct kafka_node *n, const char *topic, unsigned records)
{
    struct attempt a = {.client = &n->client, .topic = topic};

    bytes_init(&a.batch);
    make_batch(&a.batch, "value", records, 0);
    run_until(n->cluster.env, try_produce, &a, READY_MS);
    bytes_close(&a.batch);
    return a.base_offset;
}
