/* Tests simulated nodes with wrong wall clocks. In the tests of retention, node 1 holds the only replica of a
 * partition and coordinates a consumer group, so it alone decides when the records and offsets are deleted.
 */
#include "node/app/node_internal.h"
#include "node/cluster/clock/timestamps.h"
#include "proto/error.h"
#include "proto/queue/expiry.h"
#include "proto/queue/message.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <inttypes.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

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

/* Produces and closes the batch, and returns the error code. */
static int produce_batch(struct bytes *batch, int64_t *append_time_ms)
{
    Flotilla__ProduceRequest request = FLOTILLA__PRODUCE_REQUEST__INIT;
    request.topic_id = topic_id_field(topic_id);
    request.partition = partition;
    request.acks = -1;
    Flotilla__ProduceResponse *response = client_call(&client, FRAME_PRODUCE, &request.base, batch->data,
                                                      batch->size, &flotilla__produce_response__descriptor);
    int error = response->status->error;
    if (append_time_ms != NULL)
        *append_time_ms = response->log_append_time_ms;
    flotilla__produce_response__free_unpacked(response, NULL);
    bytes_close(batch);
    return error;
}

static int produce_at(int64_t timestamp_ms, int64_t *append_time_ms)
{
    struct bytes batch = {0};
    make_batch(&batch, "r", 1, timestamp_ms);
    return produce_batch(&batch, append_time_ms);
}

static int produce_with(int64_t timestamp_ms, const struct record_header *headers, size_t count)
{
    const struct batch_options options = {.producer_id = -1, .producer_epoch = -1, .base_sequence = -1};
    struct batch_builder builder;
    struct bytes batch = {0};
    batch_builder_init(&builder);
    batch_builder_add(&builder, timestamp_ms, NULL, 0, "v", 1, headers, count);
    assert_int_equal(batch_builder_finish_into(&builder, &options, &batch), 0);
    batch_builder_close(&builder);
    return produce_batch(&batch, NULL);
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

TEST_FIXTURE(NULL, tear_down);

static bool all_is_deleted(void *data)
{
    (void)data;
    run_for_ms(500);
    return !has_record() && !has_offset();
}

/* `offset_ms` is how far the clock of node 1 is ahead of the majority's. */
static void assert_kept_with_offset(int64_t offset_ms)
{
    run_for_ms(SEVERAL_CHECKS_MS);
    assert_true(has_record());
    assert_true(has_offset());
    assert_int_equal(cluster_clock_skewed(cluster.nodes[0]->cluster), offset_ms != 0);
    assert_in_range(cluster_clock_offset_ms(cluster.nodes[0]->cluster) - offset_ms + 1000, 0, 2000);
}

/* A single node is its own majority. */
static void assert_kept_and_reported(void)
{
    assert_kept_with_offset(cluster.count > 1 ? error_ms : 0);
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

TEST_WITH(test_node_deletes_nothing_when_its_clock_is_ahead, set_up_three, tear_down)
{
    assert_int_equal(produce_at(true_time_ms(), NULL), 0);
    set_clock_error(days_ms);
    assert_kept_and_reported();
    for (unsigned i = 1; i < cluster.count; i++)
        assert_false(cluster_clock_skewed(cluster.nodes[i]->cluster));
    assert_deleted_on_time_with_correct_clock();
}

TEST_CASE("test_node_deletes_nothing_when_its_clock_is_ahead on one node",
          test_node_deletes_nothing_when_its_clock_is_ahead, set_up_one, tear_down, NULL);

TEST_WITH(test_node_accepts_records_and_stores_correct_times_when_its_clock_is_behind, set_up_three,
          tear_down)
{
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

TEST_CASE("test_node_accepts_records_and_stores_correct_times_when_its_clock_is_behind on one node",
          test_node_accepts_records_and_stores_correct_times_when_its_clock_is_behind, set_up_one, tear_down,
          NULL);

TEST_WITH(test_node_deletes_nothing_when_it_starts_with_clock_ahead, set_up_three, tear_down)
{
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
    run_until(cluster.env, all_is_deleted, NULL, WAIT_MS);
}

TEST_WITH(test_nothing_is_deleted_when_all_clocks_jump_ahead, set_up_three, tear_down)
{
    assert_int_equal(produce_at(true_time_ms(), NULL), 0);
    set_clock_error(days_ms);
    for (unsigned i = 1; i < cluster.count; i++)
        sim_host_step_wall_clock(cluster.hosts[i], days_ms);
    assert_kept_with_offset(0);
}

/* ---- queues ---- */

enum { QUEUES = 6, SHORT_MS = 4000, HOUR_MS = 3600 * 1000 };

#define CALL(...) assert_int_equal(client_run(&client, NULL, __VA_ARGS__), 0)

static void send_to_all(const char *fields)
{
    for (unsigned q = 0; q < QUEUES; q++)
        CALL("publishToQueue", "{'queue': 'q%u', 'value': 'v', %s}", q, fields);
}

static json_int_t count_each(const char *state)
{
    json_int_t first = 0;
    for (unsigned q = 0; q < QUEUES; q++) {
        json_t *result;
        assert_int_equal(client_run(&client, &result, "getQueue", "{'queue': 'q%u'}", q), 0);
        json_int_t count = json_integer_value(json_object_get(result, state));
        json_decref(result);
        first = q == 0 ? count : first;
        assert_int_equal(count, first);
    }
    return first;
}

/* Each queue keeps a message that is due in an hour. */
static void open_queues(void **state, unsigned nodes)
{
    *state = &cluster;
    error_ms = 0;
    local_nodes_open_simulated(&cluster, 1, nodes, NULL);
    local_nodes_connect(&cluster, 0, &client);
    for (unsigned q = 0; q < QUEUES; q++)
        CALL("putQueue",
             "{'queue': 'q%u', 'settings': {'ttl': '4s', 'dedup-window': '4s', 'dead-letter': 'drop'}}", q);
    send_to_all("'delay_ms': 3600000");
}

static void send_delayed_twice(void)
{
    for (unsigned i = 0; i < 2; i++)
        send_to_all("'delay_ms': 4000, 'headers': {'" HEADER_MESSAGE_ID "': 'id'}");
}

/* Expects one message in each queue to be due after SHORT_MS, and to expire after as long again. */
static void assert_due_and_expired_on_time(void)
{
    run_for_ms(SHORT_MS * 3 / 4);
    assert_int_equal(count_each("ready"), 0);
    for (unsigned i = 0; i < 3; i++) {
        run_for_ms(SHORT_MS / 2);
        assert_int_equal(count_each("ready"), i < 2);
    }
    assert_int_equal(count_each("delayed"), 1);
}

static void stop_all(void)
{
    client_close(&client);
    for (unsigned i = 0; i < cluster.count; i++)
        local_nodes_stop_node(&cluster, i, false);
}

static void start_first(unsigned nodes)
{
    for (unsigned i = 0; i < nodes; i++)
        local_nodes_start_node(&cluster, i);
    run_for_ms(2 * SEVERAL_CHECKS_MS);
    local_nodes_connect(&cluster, 0, &client);
}

TEST(test_queues_keep_time_when_one_clock_steps)
{
    static const int64_t errors_ms[] = {3000, -3000, 10000, -2 * HOUR_MS, 2 * HOUR_MS};
    open_queues(state, 3);
    for (size_t i = 0; i < sizeof errors_ms / sizeof *errors_ms; i++) {
        send_delayed_twice();
        set_clock_error(errors_ms[i]);
        assert_due_and_expired_on_time();
    }
}

TEST(test_queues_keep_time_when_all_restart_in_doubt)
{
    static const int64_t errors_ms[] = {2 * HOUR_MS, -2 * HOUR_MS, -20000};
    open_queues(state, 3);
    for (size_t i = 0; i < sizeof errors_ms / sizeof *errors_ms; i++) {
        stop_all();
        run_for_ms(WAIT_MS);
        set_clock_error(errors_ms[i]);
        start_first(2);
        send_delayed_twice();
        local_nodes_start_node(&cluster, 2);
        set_clock_error(0);
        assert_due_and_expired_on_time();
    }
}

/* The clocks advance without the uptimes, as in a reboot, so no node has measured the outage. Node 1's clock
 * shows half of it, and only node 3 can outvote that. */
TEST(test_delay_ends_on_time_after_a_staggered_reboot_with_one_wrong_clock)
{
    enum { STAGGER_MS = 20000, OUTAGE_MS = HOUR_MS - 60000 };
    open_queues(state, 3);
    int64_t due_ms = true_time_ms() + HOUR_MS;
    stop_all();
    for (unsigned i = 0; i < cluster.count; i++)
        sim_host_step_wall_clock(cluster.hosts[i], OUTAGE_MS);
    set_clock_error(-OUTAGE_MS / 2);
    local_nodes_start_node(&cluster, 0);
    local_nodes_start_node(&cluster, 1);
    run_for_ms(STAGGER_MS);
    local_nodes_start_node(&cluster, 2);
    run_for_ms((uint64_t)(due_ms - SHORT_MS / 2 - true_time_ms()));
    local_nodes_connect(&cluster, 0, &client);
    assert_int_equal(count_each("delayed"), 1);
    run_for_ms(SHORT_MS);
    assert_int_equal(count_each("ready"), 1);
}

TEST(test_new_cores_ignore_the_wrong_clock_of_their_host)
{
    open_queues(state, 3);
    for (unsigned cores = 2; cores <= 3; cores++) {
        client_close(&client);
        local_nodes_stop_node(&cluster, 0, false);
        set_clock_error(cores == 2 ? 2 * HOUR_MS : -2 * HOUR_MS);
        cluster.configs[0].cores = cores;
        local_nodes_start_node(&cluster, 0);
        local_nodes_await_cores(&cluster);
        local_nodes_stop_node(&cluster, 2, true);
        run_for_ms(3 * SEVERAL_CHECKS_MS);
        local_nodes_connect_core(&cluster, 0, cores - 1, &client);
        send_delayed_twice();
        local_nodes_start_node(&cluster, 2);
        assert_due_and_expired_on_time();
    }
}

TEST(test_queues_keep_time_when_the_only_clock_is_corrected)
{
    open_queues(state, 1);
    for (int64_t step_ms = 2 * HOUR_MS; step_ms >= -2 * HOUR_MS; step_ms -= 4 * HOUR_MS) {
        char fields[80];
        send_delayed_twice();
        set_clock_error(step_ms);
        assert_due_and_expired_on_time();
        stop_all();
        start_first(1);
        snprintf(fields, sizeof fields, "'headers': {'" HEADER_DUE "': '%" PRId64 "'}",
                 true_time_ms() + step_ms + SHORT_MS);
        send_to_all(fields);
        assert_due_and_expired_on_time();
    }
    assert_false(cluster_clock_skewed(cluster.nodes[0]->cluster));
    assert_true(cluster_time_lead_ms(cluster.nodes[0]->cluster) > HOUR_MS);
    stop_all();
    cluster.configs[0].reset_cluster_time = true;
    start_first(1);
    assert_int_equal(cluster_time_lead_ms(cluster.nodes[0]->cluster), 0);
}

/* ---- a step of the majority ---- */

static void step_majority(int64_t step_ms)
{
    set_clock_error(error_ms + step_ms);
    sim_host_step_wall_clock(cluster.hosts[1], step_ms);
    run_for_ms(SEVERAL_CHECKS_MS);
    for (unsigned i = 0; i < cluster.count; i++)
        assert_in_range(cluster_time_lead_ms(cluster.nodes[i]->cluster) + error_ms + 1000, 0, 2000);
}

TEST(test_queues_keep_time_when_most_clocks_step)
{
    open_queues(state, 3);
    for (int64_t ms = 2 * HOUR_MS; ms >= -2 * HOUR_MS; ms -= 4 * HOUR_MS) {
        send_delayed_twice();
        sim_host_step_wall_clock(cluster.hosts[1], ms - error_ms);
        set_clock_error(ms);
        assert_due_and_expired_on_time();
        stop_all();
        start_first(3);
        send_delayed_twice();
        assert_due_and_expired_on_time();
    }
}

TEST(test_expiry_times_follow_the_majority_of_clocks)
{
    open_queues(state, 3);
    for (int64_t ms = 2 * HOUR_MS; ms >= -2 * HOUR_MS; ms -= 4 * HOUR_MS) {
        char fields[80];
        step_majority(ms - error_ms);
        snprintf(fields, sizeof fields, "'headers': {'" HEADER_EXPIRES "': '%" PRId64 "'}",
                 true_time_ms() + error_ms + SHORT_MS / 2); /* Before the queues' own TTL. */
        send_to_all(fields);
        run_for_ms(SHORT_MS / 4);
        assert_int_equal(count_each("ready"), 1);
        run_for_ms(SHORT_MS / 2);
        assert_int_equal(count_each("ready"), 0);
    }
}

/* A batch is stored as its producer has encoded it, and does not pass the router of the queues. */
TEST(test_due_times_of_a_producer_follow_the_majority_of_clocks)
{
    open_cluster(3);
    *state = &cluster;
    for (unsigned q = 0; q < QUEUES; q++)
        CALL("putQueue", "{'queue': 'q%u', 'settings': {'topic': 't', 'dead-letter': 'drop'}}", q);

    for (int64_t ms = 2 * HOUR_MS; ms >= -2 * HOUR_MS; ms -= 4 * HOUR_MS) {
        step_majority(ms - error_ms);
        const int64_t wall_ms = true_time_ms() + error_ms;
        char due[24], expires[24];
        snprintf(due, sizeof due, "%" PRId64, wall_ms + SHORT_MS);
        snprintf(expires, sizeof expires, "%" PRId64, wall_ms + 2 * SHORT_MS);
        const struct record_header headers[] = {
            {HEADER_DUE, strlen(HEADER_DUE), (const unsigned char *)due, strlen(due)},
            {HEADER_EXPIRES, strlen(HEADER_EXPIRES), (const unsigned char *)expires, strlen(expires)}};
        assert_int_equal(produce_with(wall_ms, headers, 2), 0);

        run_for_ms(SHORT_MS * 3 / 4);
        assert_int_equal(count_each("ready"), 0);
        for (unsigned i = 0; i < 3; i++) {
            run_for_ms(SHORT_MS / 2);
            assert_int_equal(count_each("ready"), i < 2);
        }
        assert_int_equal(count_each("delayed"), 0);
    }
}

enum { AGE_MS = 12000 };

/* A record ages by retention, by a stream's maximum age, and by the TTL of the queues on the last topic. */
static const char *const aging_topics[] = {"plain", "stream", "queued"};

static void open_aging_topics(void **state, const char *timestamp_type)
{
    *state = &cluster;
    error_ms = 0;
    local_nodes_open_simulated(&cluster, 1, 3, configure);
    local_nodes_connect(&cluster, 0, &client);
    for (unsigned i = 0; i < 3; i++) {
        create_topic(&client, aging_topics[i], 1, 3, topic_id);
        CALL("alterTopic",
             "{'topic': '%s', 'settings': {'message.timestamp.type': '%s', 'retention.ms': '%d', "
             "'retention.messages': '%d'}}",
             aging_topics[i], timestamp_type, i < 2 ? AGE_MS : -1, i == 1 ? 100 : -1);
    }
    for (unsigned q = 0; q < QUEUES; q++)
        CALL("putQueue",
             "{'queue': 'q%u', 'settings': {'topic': 'queued', 'ttl': '%dms', 'dead-letter': 'drop'}}", q,
             AGE_MS);
}

static void assert_readable(size_t count)
{
    for (unsigned i = 0; i < 2; i++) {
        json_t *page;
        assert_int_equal(
            client_run(&client, &page, "readRecords", "{'topic': '%s', 'partition': 0}", aging_topics[i]), 0);
        assert_int_equal(json_array_size(json_object_get(page, "records")), count);
        json_decref(page);
    }
    assert_int_equal(count_each("ready"), count);
}

/* The majority steps by `step_ms` after the records are written. */
static void assert_records_age_on_time(int64_t step_ms)
{
    for (unsigned i = 0; i < 3; i++)
        CALL("produceRecord", "{'topic': '%s', 'value': 'v'}", aging_topics[i]);
    step_majority(step_ms);
    run_for_ms(AGE_MS - SEVERAL_CHECKS_MS - SHORT_MS / 2);
    assert_readable(1);
    run_for_ms(SHORT_MS);
    assert_readable(0);
}

TEST(test_append_times_age_by_the_cluster_time)
{
    open_aging_topics(state, "LogAppendTime");
    assert_records_age_on_time(2 * HOUR_MS);
    assert_records_age_on_time(-4 * HOUR_MS);
    assert_records_age_on_time(0);
}

TEST(test_producers_times_age_by_the_earlier_time)
{
    open_aging_topics(state, "CreateTime");
    assert_records_age_on_time(2 * HOUR_MS);
    assert_records_age_on_time(0);
    step_majority(-4 * HOUR_MS);
    assert_records_age_on_time(0);
}

/* ---- timestamps ---- */

/* Checks the record at this position, counted from 1, in each topic. */
static void assert_timestamps(size_t position, int64_t expected_ms)
{
    for (unsigned i = 0; i < 3; i++) {
        json_t *page;
        assert_int_equal(
            client_run(&client, &page, "readRecords", "{'topic': '%s', 'partition': 0}", aging_topics[i]), 0);
        const json_t *record = json_array_get(json_object_get(page, "records"), position - 1);
        assert_in_range(json_integer_value(json_object_get(record, "timestamp_ms")), expected_ms - 1000,
                        expected_ms + 1000);
        json_decref(page);
    }
}

static void produce_to_each(void)
{
    for (unsigned i = 0; i < 3; i++)
        CALL("produceRecord", "{'topic': '%s', 'value': 'v'}", aging_topics[i]);
}

TEST(test_append_times_follow_the_majority_of_clocks)
{
    open_aging_topics(state, "LogAppendTime");
    const int64_t before_ms = true_time_ms();
    produce_to_each();
    step_majority(8 * HOUR_MS);
    produce_to_each();
    assert_timestamps(1, before_ms);
    assert_timestamps(2, true_time_ms() + 8 * HOUR_MS);

    step_majority(-10 * HOUR_MS);
    produce_to_each();
    assert_timestamps(3, true_time_ms() - 2 * HOUR_MS);
    assert_readable(3);
}

TEST(test_queues_show_wall_times_after_a_step)
{
    open_queues(state, 3);
    const int64_t before_ms = true_time_ms();
    step_majority(8 * HOUR_MS);
    send_to_all("'delay_ms': 7200000");

    json_t *page;
    assert_int_equal(client_run(&client, &page, "browseQueue", "{'queue': 'q0'}"), 0);
    for (size_t i = 0; i < 2; i++) {
        const json_t *message = json_array_get(json_object_get(page, "messages"), i);
        const int64_t sent_ms = i == 0 ? before_ms : true_time_ms();
        assert_in_range(json_integer_value(json_object_get(message, "timestamp_ms")) - sent_ms + 1000,
                        (int64_t)i * 8 * HOUR_MS, (int64_t)i * 8 * HOUR_MS + 2000);
        assert_in_range(json_integer_value(json_object_get(message, "due_ms")) - sent_ms + 1000,
                        (9 + (int64_t)i) * HOUR_MS, (9 + (int64_t)i) * HOUR_MS + 2000);
    }
    json_decref(page);
}

TEST(test_records_from_before_a_step_outlast_a_restart)
{
    open_queues(state, 3);
    CALL("putQueue", "{'queue': 'kept', 'settings': {'ttl': '1h', 'dead-letter': 'drop'}}");
    CALL("publishToQueue", "{'queue': 'kept', 'value': 'v'}");
    local_nodes_stop_node(&cluster, 2, false); /* It can learn the step only from its peers. */
    set_clock_error(8 * HOUR_MS);
    sim_host_step_wall_clock(cluster.hosts[1], 8 * HOUR_MS);
    run_for_ms(SEVERAL_CHECKS_MS);
    client_close(&client);
    for (unsigned i = 0; i < 2; i++)
        local_nodes_stop_node(&cluster, i, false);
    start_first(3);
    run_for_ms(SEVERAL_CHECKS_MS);

    json_t *queue;
    assert_int_equal(client_run(&client, &queue, "getQueue", "{'queue': 'kept'}"), 0);
    assert_int_equal(json_integer_value(json_object_get(queue, "ready")), 1);
    json_decref(queue);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(cluster_wall_steps(cluster.nodes[i]->cluster)->count, 1);
        assert_in_range(cluster_wall_ms(cluster.nodes[i]->cluster) - true_time_ms(), 8 * HOUR_MS - 1000,
                        8 * HOUR_MS + 1000);
    }
}
