/* Tests simulated nodes with wrong wall clocks. Node 1 holds the only replica of a partition and coordinates
 * a consumer group, so it alone decides when the records and offsets are deleted. */
#include "node/app/node_internal.h"
#include "proto/error.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

enum { RETENTION_MS = 30000, SEVERAL_CHECKS_MS = 3000, WAIT_MS = 2 * RETENTION_MS };

static const int64_t days_ms = INT64_C(8) * 24 * 3600 * 1000;

static struct local_nodes cluster;
static struct client client; /* Connected to node 1. */
static uint8_t topic_id[16];
static uint32_t partition;
static char group[16];
static int64_t error_ms; /* Error of node 1's wall clock. */

static void configure(struct node_config *config)
{
    config->offsets_partitions = 3;
    config->offsets_retention_ms = RETENTION_MS;
    config->retention_check_ms = 100;
}

static void run_for_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static void set_clock_error(int64_t ms)
{
    sim_host_step_wall_clock(cluster.hosts[0], ms - error_ms);
    error_ms = ms;
}

static int64_t true_time_ms(void)
{
    return env_wall_ms(local_nodes_env(&cluster, 0)) - error_ms;
}

static void set_config(const char *name, const char *value)
{
    assert_int_equal(
        client_run(&client, NULL, "alterTopic", "{'topic': 't', 'settings': {'%s': '%s'}}", name, value), 0);
}

/* Produces a record with this timestamp and returns the error code. */
static int produce_at(int64_t timestamp_ms, int64_t *append_time_ms)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    struct bytes batch;
    bytes_init(&batch);
    make_batch(&batch, "r", 1, timestamp_ms);
    request.topic_id = topic_id_field(topic_id);
    request.partition = partition;
    request.acks = -1;
    Flotilla__ProduceResponse *response = client_call(&client, FRAME_PRODUCE, &request.base, batch.data,
                                                      batch.size, &flotilla__produce_response__descriptor);
    int error = response->status->error;
    if (append_time_ms != NULL)
        *append_time_ms = response->log_append_time_ms;
    flotilla__produce_response__free_unpacked(response, NULL);
    bytes_close(&batch);
    return error;
}

static int commit(void)
{
    Flotilla__CommitOffset offset = FLOTILLA__COMMIT_OFFSET__INIT, *list = &offset;
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    offset.topic_id = topic_id_field(topic_id);
    offset.offset = 1;
    request.group = group;
    request.offsets = &list;
    request.n_offsets = 1;
    return client_call_status(&client, FRAME_COMMIT_OFFSETS, &request.base);
}

static bool has_offset(void)
{
    Flotilla__FetchOffsetsRequest request = FLOTILLA__FETCH_OFFSETS_REQUEST__INIT;
    request.group = group;
    Flotilla__FetchOffsetsResponse *response = client_call(&client, FRAME_FETCH_OFFSETS, &request.base, NULL,
                                                           0, &flotilla__fetch_offsets_response__descriptor);
    assert_int_equal(response->status->error, 0);
    bool found = response->n_offsets > 0;
    flotilla__fetch_offsets_response__free_unpacked(response, NULL);
    return found;
}

static bool has_record(void)
{
    const struct node *n = cluster.nodes[0];
    const struct topic_meta *topic = metadata_topic(cluster_metadata(n->cluster), "t");
    return partition_start_offset(broker_partition(n->broker, topic->partitions[partition].raft_group_id)) ==
           0;
}

static bool node_1_is_preferred_leader_everywhere(void *data)
{
    (void)data;
    const struct cluster *c = cluster.nodes[0]->cluster;
    const struct topic_meta *topic = metadata_topic(cluster_metadata(c), OFFSETS_TOPIC);
    for (uint32_t i = 0; topic != NULL && i < topic->partition_count; i++)
        if (cluster_leader(c, topic->partitions[i].raft_group_id, NULL) != topic->partitions[i].replicas[0])
            return false;
    return topic != NULL;
}

static void open_cluster(unsigned nodes)
{
    error_ms = 0;
    local_nodes_open_simulated(&cluster, 1, nodes, configure);
    local_nodes_connect(&cluster, 0, &client);
    create_topic(&client, "t", nodes, 1, topic_id);
    set_config("retention.ms", "30000");
    run_until(cluster.env, node_1_is_preferred_leader_everywhere, NULL, WAIT_MS);
    run_for_ms(SEVERAL_CHECKS_MS);
    for (partition = 0; find_leader(&client, "t", partition, 0) != 1; partition++)
        continue;
    unsigned tries = 0;
    do {
        assert_true(tries < 100);
        snprintf(group, sizeof group, "g%u", tries++);
    } while (commit() != 0);
}

static int set_up_three(void **state)
{
    *state = &cluster;
    open_cluster(3);
    return 0;
}

static int set_up_one(void **state)
{
    *state = &cluster;
    open_cluster(1);
    return 0;
}

static int tear_down(void **state)
{
    client_close(&client);
    return local_nodes_tear_down(state);
}

static bool all_is_deleted(void *data)
{
    (void)data;
    run_for_ms(500);
    return !has_record() && !has_offset();
}

static void assert_kept_and_reported(void)
{
    run_for_ms(SEVERAL_CHECKS_MS);
    assert_true(has_record());
    assert_true(has_offset());
    assert_true(cluster_clock_skewed(cluster.nodes[0]->cluster));
    assert_in_range(cluster_clock_offset_ms(cluster.nodes[0]->cluster) - error_ms + 1000, 0, 2000);
}

static void assert_deleted_on_time_with_correct_clock(void)
{
    set_clock_error(0);
    run_for_ms(SEVERAL_CHECKS_MS);
    assert_false(cluster_clock_skewed(cluster.nodes[0]->cluster));
    assert_true(has_record());
    assert_true(has_offset());
    run_until(cluster.env, all_is_deleted, NULL, WAIT_MS);
}

static void test_node_deletes_nothing_when_its_clock_is_ahead(void **state)
{
    (void)state;
    assert_int_equal(produce_at(true_time_ms(), NULL), 0);
    set_clock_error(days_ms);
    assert_kept_and_reported();
    for (unsigned i = 1; i < cluster.count; i++)
        assert_true(cluster_clock_trusted(cluster.nodes[i]->cluster));
    assert_deleted_on_time_with_correct_clock();
}

static void test_node_accepts_records_and_stores_correct_times_when_its_clock_is_behind(void **state)
{
    (void)state;
    int64_t append_time_ms;
    set_clock_error(-days_ms);
    assert_int_equal(produce_at(true_time_ms(), NULL), 0);
    assert_int_equal(commit(), 0);
    set_config("message.timestamp.type", "LogAppendTime");
    assert_int_equal(produce_at(0, &append_time_ms), 0);
    assert_in_range(append_time_ms, true_time_ms() - 1000, true_time_ms() + 1000);
    assert_kept_and_reported();
    assert_deleted_on_time_with_correct_clock();
}

static void test_node_deletes_nothing_when_it_starts_with_clock_ahead(void **state)
{
    (void)state;
    assert_int_equal(produce_at(true_time_ms(), NULL), 0);
    client_close(&client);
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_stop_node(&cluster, i, false);
    set_clock_error(days_ms);
    local_nodes_start_node(&cluster, 0);
    run_for_ms(SEVERAL_CHECKS_MS);
    for (unsigned i = 1; i < cluster.count; i++)
        local_nodes_start_node(&cluster, i);
    run_until(cluster.env, node_1_is_preferred_leader_everywhere, NULL, WAIT_MS);
    local_nodes_connect(&cluster, 0, &client);
    assert_kept_and_reported();
}

static void test_nothing_is_deleted_when_all_clocks_jump_ahead(void **state)
{
    (void)state;
    assert_int_equal(produce_at(true_time_ms(), NULL), 0);
    set_clock_error(days_ms);
    for (unsigned i = 1; i < cluster.count; i++)
        sim_host_step_wall_clock(cluster.hosts[i], days_ms);
    assert_kept_and_reported();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_node_deletes_nothing_when_its_clock_is_ahead, set_up_three,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_node_deletes_nothing_when_its_clock_is_ahead, set_up_one,
                                        tear_down),
        cmocka_unit_test_setup_teardown(
            test_node_accepts_records_and_stores_correct_times_when_its_clock_is_behind, set_up_three,
            tear_down),
        cmocka_unit_test_setup_teardown(
            test_node_accepts_records_and_stores_correct_times_when_its_clock_is_behind, set_up_one,
            tear_down),
        cmocka_unit_test_setup_teardown(test_node_deletes_nothing_when_it_starts_with_clock_ahead,
                                        set_up_three, tear_down),
        cmocka_unit_test_setup_teardown(test_nothing_is_deleted_when_all_clocks_jump_ahead, set_up_three,
                                        tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
