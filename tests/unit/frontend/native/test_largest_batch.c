/* Tests a batch of the largest allowed max.message.bytes from end to end: it is committed, copied to a
 * restarted replica by catch-up, and fetched. Nodes run on simulated hosts. */
#include "node/app/node_internal.h"
#include "node/consensus/consensus_internal.h"
#include "proto/batch.h"
#include "tests/unit/support/local_nodes.h"
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum {
    SEED = 42,
    NODES = 3,
    LARGEST_BYTES = 64 << 20,
    RECORD_BYTES = 13, /* Encoding overhead of a record whose value is nearly that large. */
    WAIT_MS = 60000,
};

static struct local_nodes cluster;
static uint8_t topic_id[16];

static int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, SEED, NODES, NULL);
    return 0;
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

/* Creates the topic and returns the index of its leader. */
static unsigned create_large_topic(void)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    create_configured_topic(&c, "large", 1, NODES, "'max.message.bytes': '67108864'", topic_id);
    unsigned leader = find_leader(&c, "large", 0, 0) - 1;
    client_close(&c);
    return leader;
}

static void make_largest_batch(struct bytes *out)
{
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    const size_t size = LARGEST_BYTES - BATCH_HEADER_SIZE - RECORD_BYTES;
    void *value = calloc(1, size);
    struct batch_builder builder;
    batch_builder_init(&builder);
    batch_builder_add(&builder, env_wall_ms(cluster.env), NULL, 0, value, size, NULL, 0);
    assert_int_equal(batch_builder_finish(&builder, &options, out), 0);
    assert_int_equal(out->size, LARGEST_BYTES);
    batch_builder_close(&builder);
    free(value);
}

static void produce_largest(unsigned leader)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    struct bytes batch;
    struct client c;
    bytes_init(&batch);
    make_largest_batch(&batch);
    request.topic_id = topic_id_field(topic_id);
    request.acks = -1;
    request.timeout_ms = 10000;
    local_nodes_connect(&cluster, leader, &c);
    Flotilla__ProduceResponse *response = client_call(&c, FRAME_PRODUCE, &request.base, batch.data,
                                                      batch.size, &flotilla__produce_response__descriptor);
    assert_string_equal(error_name(response->status->error), error_name(0));
    flotilla__produce_response__free_unpacked(response, NULL);
    client_close(&c);
    bytes_close(&batch);
}

static bool has_caught_up(void *data)
{
    const struct node *n = data;
    return n->consensus->counts.catchups_done > 0 && n->consensus->counts.catchup_bytes >= LARGEST_BYTES;
}

static void fetch_largest(unsigned leader)
{
    Flotilla__FetchRequest request = FLOTILLA__FETCH_REQUEST__INIT;
    struct batch_header header;
    struct client c;
    request.topic_id = topic_id_field(topic_id);
    local_nodes_connect(&cluster, leader, &c);
    struct received *r = client_wait(&c, client_send(&c, FRAME_FETCH, &request.base, NULL, 0));
    assert_int_equal(r->payload.size, LARGEST_BYTES);
    assert_int_equal(batch_header_decode(r->payload.data, r->payload.size, LARGEST_BYTES, &header), 0);
    assert_true(batch_crc_ok(r->payload.data, &header));
    received_free(r);
    client_close(&c);
}

TEST(test_largest_batch_is_committed_replicated_and_fetched)
{
    unsigned leader = create_large_topic();
    unsigned stopped = leader == 1 ? 2 : 1;
    local_nodes_stop_node(&cluster, stopped, false);
    produce_largest(leader);
    local_nodes_start_node(&cluster, stopped);
    run_until(cluster.env, has_caught_up, cluster.nodes[stopped], WAIT_MS);
    fetch_largest(leader);
}
