/* Tests that the number of syncs for which an append waits does not depend on the number of partitions
 * (decision 69). Three nodes run on simulated disks that complete one sync at a time. A client sends one
 * small batch to every partition at once, as a producer with record keys does. */
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

enum {
    NODES = 3,
    ACKS_ALL = -1,
    SYNC_MS = 5,
    SETTLE_MS = 3000,
    /* One frame has the batches that a node leads, and the next one has those that it follows. A sync of the
     * journal's two copies may come in between. */
    WAL_SYNCS_MAX = 4,
};

static struct local_nodes cluster;
static struct client clients[NODES];
static uint8_t topic_id[16];

static void with_wal(struct node_config *config)
{
    config->heartbeat_ms = 500;
    config->election_timeout_ms = 5000; /* No election interferes while the disks are busy. */
}

static void without_wal(struct node_config *config)
{
    with_wal(config);
    config->wal_bytes = 0;
}

static uint64_t send_batch(struct client *c, uint32_t partition, const struct bytes *batch)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.partition = partition;
    request.acks = ACKS_ALL;
    request.timeout_ms = 30000;
    return client_send(c, FRAME_PRODUCE, &request.base, batch->data, batch->size);
}

static void await_acknowledgement(struct client *c, uint64_t correlation)
{
    struct received *r = client_wait(c, correlation);
    Flotilla__ProduceResponse *response = received_unpack(r, &flotilla__produce_response__descriptor);
    assert_int_equal(response->status->error, 0);
    flotilla__produce_response__free_unpacked(response, NULL);
    received_free(r);
}

static void produce_to_all(uint32_t partitions)
{
    Flotilla__MetadataResponse *metadata = client_metadata(&clients[0], "keyed", 0);
    Flotilla__PartitionInfo **info = metadata->topics[0]->partitions;
    uint64_t *correlations = calloc(partitions, sizeof(*correlations));
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "value", 1, env_wall_ms(cluster.env));
    for (uint32_t i = 0; i < partitions; i++) {
        assert_in_range(info[i]->leader_id, 1, NODES);
        correlations[i] = send_batch(&clients[info[i]->leader_id - 1], i, &batch);
    }
    for (uint32_t i = 0; i < partitions; i++)
        await_acknowledgement(&clients[info[i]->leader_id - 1], correlations[i]);
    bytes_close(&batch);
    free(correlations);
    flotilla__metadata_response__free_unpacked(metadata, NULL);
}

/* Returns the most syncs that any disk begins between the first request and the last acknowledgement. */
static uint64_t count_syncs(uint32_t partitions)
{
    uint64_t before[NODES], most = 0;
    for (unsigned i = 0; i < NODES; i++) {
        sim_disk_latency(cluster.hosts[i], SYNC_MS * NS_PER_MS, SYNC_MS * NS_PER_MS);
        sim_disk_serialize_syncs(cluster.hosts[i]);
        before[i] = sim_disk_sync_count(cluster.hosts[i]);
    }
    produce_to_all(partitions);
    for (unsigned i = 0; i < NODES; i++) {
        uint64_t count = sim_disk_sync_count(cluster.hosts[i]) - before[i];
        most = count > most ? count : most;
    }
    return most;
}

static uint64_t syncs_with(uint32_t partitions, void (*adjust)(struct node_config *config))
{
    local_nodes_open_simulated(&cluster, 1, NODES, adjust);
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_connect(&cluster, i, &clients[i]);
    create_topic(&clients[0], "keyed", partitions, NODES, topic_id);
    sim_run_for(cluster.sim, SETTLE_MS * NS_PER_MS);
    uint64_t syncs = count_syncs(partitions);
    print_message("%u partitions: %" PRIu64 " syncs\n", partitions, syncs);
    for (unsigned i = 0; i < NODES; i++) {
        sim_disk_latency(cluster.hosts[i], 0, 0);
        client_close(&clients[i]);
    }
    local_nodes_close(&cluster);
    return syncs;
}

static void test_appends_with_wal_wait_for_few_syncs_at_any_partition_count(void **state)
{
    (void)state;
    assert_in_range(syncs_with(12, with_wal), 1, WAL_SYNCS_MAX);
    assert_in_range(syncs_with(120, with_wal), 1, WAL_SYNCS_MAX);
    assert_in_range(syncs_with(1000, with_wal), 1, WAL_SYNCS_MAX);
}

/* A majority acknowledges each batch, so some disk must have synced two thirds of the partitions. */
static void test_appends_without_wal_wait_for_more_syncs_with_more_partitions(void **state)
{
    (void)state;
    assert_true(syncs_with(12, without_wal) >= 12 * 2 / 3);
    assert_true(syncs_with(120, without_wal) >= 120 * 2 / 3);
    assert_true(syncs_with(1000, without_wal) >= 1000 * 2 / 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_appends_with_wal_wait_for_few_syncs_at_any_partition_count),
        cmocka_unit_test(test_appends_without_wal_wait_for_more_syncs_with_more_partitions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
