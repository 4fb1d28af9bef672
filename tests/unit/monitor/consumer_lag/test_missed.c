/* Tests the count of the records that a group misses, with the coordinator on each of the nodes. */
#include "tests/unit/monitor/consumer_lag/fixture.h"

enum { LATEST = -1, EARLIEST = -2 };

static void pass_seconds(unsigned seconds)
{
    sim_run_for(cluster.sim, seconds * NS_PER_S);
}

static void start(unsigned records)
{
    create_orders(1, NODES);
    local_nodes_connect(&cluster, 0, &admin);
    if (records > 0)
        produce_records(0, records);
}

static void trim(int offset)
{
    assert_int_equal(client_run(&admin, NULL, "trimTopic", "{'topic': 'orders', 'offset': %d}", offset), 0);
}

static json_int_t missed(const char *group)
{
    json_t *result;
    assert_int_equal(client_run(&admin, &result, "getGroup", "{'group': '%s'}", group), 0);
    assert_non_null(json_object_get(result, "missed"));
    const json_int_t count = json_integer_value(json_object_get(result, "missed"));
    json_decref(result);
    return count;
}

/* Names a new group whose coordinator is that node. */
static void name_group(char group[16], uint32_t index)
{
    static unsigned number;
    do
        snprintf(group, 16, "g%u", number++);
    while (coordinator_index(group) != index);
}

/* Acts like a Kafka consumer whose fetch is rejected, and which applies auto.offset.reset. */
static void reset_from(int offset, int lookup)
{
    struct kafka_client c;
    const uint32_t index = find_leader(&admin, "orders", 0, 0) - 1;
    kafka_client_open(&c, local_nodes_env(&cluster, index), node_kafka_port(cluster.nodes[index]));
    (void)kafka_client_call_text(
        &c, KAFKA_API_FETCH, 4,
        "topics.topic=orders topics.partitions.fetch_offset=%d topics.partitions.partition_max_bytes=9000",
        offset);
    (void)kafka_client_call_text(&c, KAFKA_API_LIST_OFFSETS, 2,
                                 "topics.name=orders topics.partitions.timestamp=%d", lookup);
    kafka_client_close(&c);
}

static void commit_as_member(const char *group, int64_t offset)
{
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset item = FLOTILLA__COMMIT_OFFSET__INIT;
    item.topic_id = topic_id_field(topic_id);
    item.offset = offset;
    request.group = request.member_id = (char *)(uintptr_t)group;
    request.member_epoch = 1;
    request.offsets = (Flotilla__CommitOffset *[]){&item};
    request.n_offsets = 1;
    assert_int_equal(client_call_status(&native_member, FRAME_COMMIT_OFFSETS, &request.base), 0);
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

TEST(test_stopped_group_is_counted_once_through_a_failover)
{
    char group[16];
    start(100);
    name_group(group, 1);
    commit(group, 1, 10);
    trim(40);
    pass_seconds(8);
    assert_int_equal(missed(group), 30);
    local_nodes_kill_node(&cluster, 1);
    pass_seconds(70);
    assert_int_equal(missed(group), 30);
    assert_true(result_has("listAlerts", "{}", "group_overtaken"));

    trim(60);
    reset_from(10, EARLIEST);
    commit(group, 1, 100);
    pass_seconds(75);
    assert_int_equal(missed(group), 50);
    assert_false(result_has("listAlerts", "{}", "group_overtaken"));
    client_close(&admin);
}

TEST(test_jump_between_two_refreshes_is_counted_for_its_group_alone)
{
    start(0);
    for (int index = 0, base = 0; index < 2 * NODES; index++, base += 100) {
        const bool to_latest = index >= NODES;
        char slow[16], fast[16];
        name_group(slow, (uint32_t)index % NODES);
        name_group(fast, (uint32_t)index % NODES);
        produce_records(0, 100);
        commit(slow, 1, base + 10);
        commit(fast, 1, base);
        commit(fast, 1, base + 100);
        sim_run_for(cluster.sim, 20 * NS_PER_MS);
        trim(base + 40);
        reset_from(base + 10, to_latest ? LATEST : EARLIEST);
        commit(slow, 1, base + 100);
        pass_seconds(8);
        assert_int_equal(missed(slow), to_latest ? 90 : 30);
        assert_int_equal(missed(fast), 0);
    }
    client_close(&admin);
}

TEST(test_prefetched_records_leave_the_count_when_they_are_committed)
{
    start(100);
    join_native_as(&native_member, "g", "g");
    commit_as_member("g", 10);
    trim(20);
    pass_seconds(5);
    commit_as_member("g", 25);
    pass_seconds(5);
    assert_int_equal(missed("g"), 0);
    assert_false(result_has("listAlerts", "{}", "group_overtaken"));

    trim(80);
    pass_seconds(20);
    assert_int_equal(missed("g"), 55);
    commit_as_member("g", 30);
    pass_seconds(5);
    assert_int_equal(missed("g"), 50);
    reset_from(60, EARLIEST);
    commit_as_member("g", 90);
    pass_seconds(5);
    assert_int_equal(missed("g"), 20);
    client_close(&native_member);
    client_close(&admin);
}

TEST(test_deleted_marker_is_no_missed_record)
{
    char groups_by_node[NODES][16];
    start(0);
    open_producer();
    begin_transaction();
    assert_int_equal(test_producer_end(&producer, true), 0);
    for (uint32_t i = 0; i < NODES; i++) {
        name_group(groups_by_node[i], i);
        commit(groups_by_node[i], 1, 1);
    }
    pass_seconds(10);
    trim(2);
    pass_seconds(10);
    for (uint32_t i = 0; i < NODES; i++)
        assert_int_equal(missed(groups_by_node[i]), 0);
    client_close(&admin);
}

/* Creates a group at offset 10 whose coordinator is not the partition's leader. Returns the leader's index.
 */
static uint32_t start_apart(char group[16], uint32_t replicas)
{
    create_orders(1, replicas);
    local_nodes_connect(&cluster, 0, &admin);
    produce_records(0, 100);
    const uint32_t leader = find_leader(&admin, "orders", 0, 0) - 1;
    client_close(&admin);
    local_nodes_connect(&cluster, (leader + 1) % NODES, &admin);
    name_group(group, (leader + 1) % NODES);
    commit(group, 1, 10);
    pass_seconds(30);
    return leader;
}

TEST(test_jump_just_before_a_failover_is_counted)
{
    char group[16];
    const uint32_t leader = start_apart(group, NODES);
    sim_network_latency(cluster.sim, 1000, 2000); /* The clocks cannot order the trim and the commit. */
    trim(40);
    reset_from(10, EARLIEST);
    commit(group, 1, 50);
    local_nodes_kill_node(&cluster, leader);
    pass_seconds(15);
    assert_int_equal(missed(group), 30);
    client_close(&admin);
}

TEST(test_jump_just_before_a_restart_of_the_leader_is_counted)
{
    char group[16];
    const uint32_t leader = start_apart(group, 1);
    trim(40);
    reset_from(10, EARLIEST);
    commit(group, 1, 50);
    local_nodes_kill_node(&cluster, leader);
    pass_seconds(3);
    sim_host_restart(cluster.hosts[leader]);
    local_nodes_start_node(&cluster, leader);
    pass_seconds(15);
    assert_int_equal(missed(group), 30);
    client_close(&admin);
}

TEST(test_trim_to_the_committed_offset_before_a_failover_is_not_counted)
{
    char group[16];
    const uint32_t leader = start_apart(group, NODES);
    commit(group, 1, 40);
    trim(40);
    local_nodes_kill_node(&cluster, leader);
    pass_seconds(15);
    assert_int_equal(missed(group), 0);
    client_close(&admin);
}
