/* Tests the responses that Kafka clients get immediately after a leader or a group coordinator fails. */
#include "proto/kafka/errors.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/protocols/kafka_client.h"

#include "tests/runner/c_test.h"

enum { NODES = 3, LIVENESS_PROBE_MS = 50, UNDELAYED_MS = 5, COMMITTED = 42 };

static const char topic_name[] = "moving";
static struct local_nodes cluster;

static void request_metadata(struct kafka_client *c, struct kafka_metadata_response *response)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(topic_name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_METADATA, 12, &request, response);
}

static uint32_t query_leader(struct kafka_client *c)
{
    struct kafka_metadata_response response;
    request_metadata(c, &response);
    const struct kafka_metadata_response_partition *p = &response.topics.items[0].partitions.items[0];
    assert_int_equal(p->error_code, 0);
    return (uint32_t)p->leader_id;
}

static uint32_t find_coordinator(struct kafka_client *c, int8_t key_type)
{
    struct kafka_find_coordinator_request request = kafka_find_coordinator_request_default;
    struct kafka_find_coordinator_response response;
    request.key = kafka_string_of("members");
    request.key_type = key_type;
    kafka_client_call(c, KAFKA_API_FIND_COORDINATOR, 2, &request, &response);
    assert_int_equal(response.error_code, 0);
    return (uint32_t)response.node_id;
}

static uint32_t query_coordinator(struct kafka_client *c)
{
    return find_coordinator(c, 0);
}

static uint32_t query_transaction_coordinator(struct kafka_client *c)
{
    return find_coordinator(c, 1);
}

static int32_t count_nodes(struct kafka_client *c)
{
    struct kafka_metadata_response response;
    request_metadata(c, &response);
    return response.brokers.count;
}

static void open_node(struct kafka_client *c, uint32_t node)
{
    kafka_client_open(c, local_nodes_env(&cluster, node - 1), node_kafka_port(cluster.nodes[node - 1]));
}

/* Starts the cluster and returns the node id that `find_node` reports. Connects `c` to a different node. */
static uint32_t start_with_client_elsewhere(struct kafka_client *c, uint64_t seed,
                                            uint32_t (*find_node)(struct kafka_client *c))
{
    struct kafka_client first;
    print_message("seed %llu\n", (unsigned long long)seed);
    local_nodes_open_simulated(&cluster, seed, NODES, NULL);
    open_node(&first, 1);
    kafka_client_create_topic(&first, topic_name, 1, NODES);
    uint32_t node = find_node(&first);
    kafka_client_close(&first);
    open_node(c, node % NODES + 1);
    assert_int_equal(find_node(c), node);
    return node;
}

static uint32_t start(struct kafka_client *c, uint64_t seed)
{
    return start_with_client_elsewhere(c, seed, query_leader);
}

static void stop(struct kafka_client *c)
{
    kafka_client_close(c);
    local_nodes_close(&cluster);
}

/* A client may notice that the leader has crashed before the other nodes do. If they still returned the dead
 * leader, the client would lose a second. */
TEST(test_metadata_does_not_return_crashed_leader)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct kafka_client c;
        uint32_t dead = start(&c, seed);
        local_nodes_kill_node(&cluster, dead - 1);
        assert_int_not_equal(query_leader(&c), dead);
        stop(&c);
    }
}

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * 1000000);
}

static void open_as(struct kafka_client *c, uint32_t node, const char *name, const char *version)
{
    open_node(c, node);
    kafka_client_call_text(c, KAFKA_API_API_VERSIONS, 3, "client_software_name=%s client_software_version=%s",
                           name, version);
}

static const struct software {
    const char *name, *version;
    bool is_librdkafka;
} software[] = {
    {"librdkafka", "2.16.0", true},   {"confluent-kafka-go", "2.16.0", true},
    {"binding", "1-rdkafka-2", true}, {"apache-kafka-java", "4.4.0", false},
    {"sarama", "1.60.1", false},      {"kgo", "1.20", false},
};

enum { SOFTWARE = sizeof(software) / sizeof(software[0]) };

static double count_closes(uint32_t node)
{
    return local_nodes_metric(&cluster, node - 1, "flotilla_kafka_refresh_closes_total");
}

/* librdkafka needs the node in the list while it searches for the new leaders. */
TEST(test_stopped_node_stays_listed_briefly_and_only_for_librdkafka)
{
    for (int planned = 0; planned <= 1; planned++) {
        struct kafka_client c, clients[SOFTWARE];
        uint32_t dead = start(&c, 1), other = dead % NODES + 1;
        for (unsigned i = 0; i < SOFTWARE; i++)
            open_as(&clients[i], other, software[i].name, software[i].version);
        if (planned)
            local_nodes_stop_node(&cluster, dead - 1, true);
        else
            local_nodes_kill_node(&cluster, dead - 1);
        run_ms(1000);
        assert_int_equal(count_nodes(&c), NODES - 1);
        for (unsigned i = 0; i < SOFTWARE; i++)
            assert_int_equal(count_nodes(&clients[i]), NODES - !software[i].is_librdkafka);
        run_ms(10000);
        for (unsigned i = 0; i < SOFTWARE; i++) {
            assert_int_equal(count_nodes(&clients[i]), NODES - 1);
            kafka_client_close(&clients[i]);
        }
        assert_true(count_closes(other) == 0);
        stop(&c);
    }
}

TEST(test_silent_node_is_unlisted_and_only_librdkafka_is_closed_once)
{
    for (int is_frozen = 0; is_frozen <= 1; is_frozen++) {
        struct kafka_client c, clients[SOFTWARE];
        uint32_t silent = start(&c, 1), other = silent % NODES + 1;
        unsigned closes = 0;
        for (unsigned i = 0; i < SOFTWARE; i++)
            open_as(&clients[i], other, software[i].name, software[i].version);
        (is_frozen ? sim_host_freeze : sim_host_isolate)(cluster.hosts[silent - 1]);
        run_ms(2300);
        assert_int_equal(count_nodes(&c), NODES - 1);
        const struct kafka_describe_cluster_response *described =
            kafka_client_call_text(&c, KAFKA_API_DESCRIBE_CLUSTER, 1, "endpoint_type=1");
        assert_int_equal(described->brokers.count, NODES - 1);
        run_ms(2500);
        for (unsigned i = 0; i < SOFTWARE; i++)
            closes += software[i].is_librdkafka;
        assert_true(count_closes(other) == closes);
        for (unsigned i = 0; i < SOFTWARE; i++) {
            if (!software[i].is_librdkafka)
                continue;
            kafka_client_wait_end(&clients[i]);
            kafka_client_close(&clients[i]);
            open_as(&clients[i], other, software[i].name, software[i].version);
        }
        run_ms(70000);
        for (unsigned i = 0; i < SOFTWARE; i++) {
            assert_int_equal(count_nodes(&clients[i]), NODES - 1);
            kafka_client_close(&clients[i]);
        }
        sim_host_thaw(cluster.hosts[silent - 1]);
        sim_heal_all(cluster.sim);
        run_ms(3000);
        assert_int_equal(count_nodes(&c), NODES);
        stop(&c);
    }
}

static int32_t send_fetch(struct kafka_client *c, int32_t wait_ms)
{
    struct kafka_fetch_request_partition partition = kafka_fetch_request_partition_default;
    struct kafka_fetch_request_topic topic = kafka_fetch_request_topic_default;
    struct kafka_fetch_request request = kafka_fetch_request_default;
    partition.partition_max_bytes = 1000;
    topic.topic = kafka_string_of(topic_name);
    request.max_wait_ms = wait_ms;
    request.min_bytes = 1;
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    return kafka_client_send(c, KAFKA_API_FETCH, 11, &request);
}

TEST(test_closing_loses_no_response_and_spares_some_connections)
{
    struct kafka_client c, fetcher, informed, unacked;
    struct kafka_fetch_response response;
    struct kafka_produce_request produce = kafka_produce_request_default;
    uint32_t leader = start(&c, 1), silent = leader % NODES + 1;
    open_as(&fetcher, leader, "librdkafka", "2");
    open_as(&informed, leader, "librdkafka", "2");
    open_as(&unacked, leader, "librdkafka", "2");
    produce.acks = 0;
    kafka_client_send(&unacked, KAFKA_API_PRODUCE, 7, &produce);
    int32_t waiting = send_fetch(&fetcher, 8000);
    sim_host_freeze(cluster.hosts[silent - 1]);
    run_ms(3200);
    assert_int_equal(count_nodes(&informed), NODES - 1);
    assert_true(count_closes(leader) == 0);
    send_fetch(&fetcher, 0);
    run_ms(10);
    assert_true(count_closes(leader) == 1);
    kafka_client_wait(&fetcher, waiting, KAFKA_API_FETCH, 11, &response);
    kafka_client_wait_end(&fetcher);
    assert_int_equal(fetcher.input.size, 0);
    assert_int_equal(count_nodes(&informed), NODES - 1);
    assert_int_equal(count_nodes(&unacked), NODES - 1);
    kafka_client_close(&fetcher);
    kafka_client_close(&informed);
    kafka_client_close(&unacked);
    sim_host_thaw(cluster.hosts[silent - 1]);
    stop(&c);
}

/* A group coordinator is a partition leader, so FindCoordinator must not return a dead node either. */
TEST(test_find_coordinator_does_not_return_crashed_node)
{
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct kafka_client c;
        uint32_t dead = start_with_client_elsewhere(&c, seed, query_coordinator);
        local_nodes_kill_node(&cluster, dead - 1);
        assert_int_not_equal(query_coordinator(&c), dead);
        stop(&c);
    }
}

/* The heartbeat reaches the new coordinator before it has committed the first entry of its term. */
TEST(test_heartbeat_to_a_new_coordinator_waits_until_it_is_ready)
{
    enum { SYNC_NS = 20 * 1000000 };
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct kafka_client c, member;
        struct kafka_heartbeat_request request = kafka_heartbeat_request_default;
        struct kafka_heartbeat_response response;
        uint32_t dead = start_with_client_elsewhere(&c, seed, query_coordinator);
        kafka_client_close(&c);
        open_node(&c, (dead + (uint32_t)seed % 2) % NODES +
                          1); /* The loser of the election is the first node to report the winner. */
        sim_run_for(cluster.sim, 1000000000);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(cluster.hosts[i], SYNC_NS, SYNC_NS);
        local_nodes_kill_node(&cluster, dead - 1);
        open_node(&member, query_coordinator(&c));
        request.group_id = kafka_string_of("members");
        request.member_id = kafka_string_of("unknown");
        kafka_client_call(&member, KAFKA_API_HEARTBEAT, 3, &request, &response);
        assert_int_equal(response.error_code, KAFKA_ERR_UNKNOWN_MEMBER_ID);
        kafka_client_close(&member);
        stop(&c);
    }
}

static int32_t send_commit(struct kafka_client *c, const char *name, int64_t offset)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topic = kafka_offset_commit_request_topic_default;
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    partition.committed_offset = offset;
    topic.name = kafka_string_of(name);
    request.group_id = kafka_string_of("members");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    return kafka_client_send(c, KAFKA_API_OFFSET_COMMIT, 8, &request);
}

static int16_t await_commit(struct kafka_client *c, int32_t correlation)
{
    struct kafka_offset_commit_response response;
    kafka_client_wait(c, correlation, KAFKA_API_OFFSET_COMMIT, 8, &response);
    return response.topics.items[0].partitions.items[0].error_code;
}

static int16_t commit_offset(struct kafka_client *c, const char *name)
{
    return await_commit(c, send_commit(c, name, COMMITTED));
}

TEST(test_commit_to_new_coordinator_waits_until_it_is_ready)
{
    enum { SYNC_NS = 20 * 1000000 };
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct kafka_client c, member;
        uint32_t dead = start_with_client_elsewhere(&c, seed, query_coordinator);
        kafka_client_close(&c);
        open_node(&c, (dead + (uint32_t)seed % 2) % NODES + 1);
        sim_run_for(cluster.sim, 1000000000);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(cluster.hosts[i], SYNC_NS, SYNC_NS);
        local_nodes_kill_node(&cluster, dead - 1);
        open_node(&member, query_coordinator(&c));
        assert_int_equal(commit_offset(&member, topic_name), KAFKA_ERR_NONE);
        kafka_client_close(&member);
        stop(&c);
    }
}

static int16_t describe_group(struct kafka_client *c)
{
    struct kafka_string group = kafka_string_of("members");
    struct kafka_describe_groups_request request = kafka_describe_groups_request_default;
    struct kafka_describe_groups_response response;
    SET_ITEMS(request.groups, &group, 1);
    kafka_client_call(c, KAFKA_API_DESCRIBE_GROUPS, 5, &request, &response);
    return response.groups.items[0].error_code;
}

/* The coordinator has not detected its isolation yet, and its successor may already have changed the
 * group. */
TEST(test_describe_groups_fails_on_isolated_coordinator)
{
    struct kafka_client c;
    uint32_t coordinator = start_with_client_elsewhere(&c, 1, query_coordinator);
    kafka_client_close(&c);
    open_node(&c, coordinator);
    assert_int_equal(describe_group(&c), KAFKA_ERR_NONE);
    for (unsigned i = 0; i < NODES; i++)
        if (i != coordinator - 1)
            sim_link_cut(cluster.hosts[i], cluster.hosts[coordinator - 1]);
    assert_int_equal(describe_group(&c), KAFKA_ERR_NOT_COORDINATOR);
    stop(&c);
}

/* Sends OffsetForLeaderEpoch and returns the error code. */
static int16_t find_epoch_end(struct kafka_client *c, int32_t epoch)
{
    struct kafka_offset_for_leader_epoch_request_partition partition = {0, -1, epoch};
    struct kafka_offset_for_leader_epoch_request_topic topic = {kafka_string_of(topic_name), {&partition, 1}};
    struct kafka_offset_for_leader_epoch_request request = kafka_offset_for_leader_epoch_request_default;
    struct kafka_offset_for_leader_epoch_response response;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_FOR_LEADER_EPOCH, 4, &request, &response);
    return response.topics.items[0].partitions.items[0].error_code;
}

/* A successor may have appended records that the isolated leader lacks. A consumer that has read them would
 * take the isolated leader's end offset for truncation. */
TEST(test_isolated_leader_does_not_report_end_of_own_or_later_epoch)
{
    for (int32_t later = 0; later <= 1; later++) {
        struct kafka_client c;
        struct kafka_metadata_response metadata;
        uint32_t leader = start(&c, 1);
        kafka_client_close(&c);
        open_node(&c, leader);
        request_metadata(&c, &metadata);
        int32_t epoch = metadata.topics.items[0].partitions.items[0].leader_epoch + later;
        assert_int_equal(find_epoch_end(&c, epoch), KAFKA_ERR_NONE);
        for (unsigned i = 0; i < NODES; i++)
            if (i != leader - 1)
                sim_link_cut(cluster.hosts[i], cluster.hosts[leader - 1]);
        assert_int_equal(find_epoch_end(&c, epoch), KAFKA_ERR_NOT_LEADER_OR_FOLLOWER);
        stop(&c);
    }
}

/* Sends OffsetFetch and returns the error code. On success, checks that the offset is COMMITTED. */
static int16_t fetch_offset(struct kafka_client *c, const char *name)
{
    int32_t index = 0;
    struct kafka_offset_fetch_request_topic topic = {kafka_string_of(name), {&index, 1}};
    struct kafka_offset_fetch_request request = kafka_offset_fetch_request_default;
    struct kafka_offset_fetch_response response;
    request.group_id = kafka_string_of("members");
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_FETCH, 6, &request, &response);
    if (response.error_code == 0)
        assert_int_equal(response.topics.items[0].partitions.items[0].committed_offset, COMMITTED);
    return response.error_code;
}

/* The commit arrives together with the end of its connection, as after a freeze or a partition. */
static void abandon_commit(uint32_t coordinator, int64_t offset)
{
    struct kafka_client c;
    open_node(&c, coordinator);
    assert_int_equal(describe_group(&c), KAFKA_ERR_NONE);
    send_commit(&c, topic_name, offset);
    kafka_client_close(&c);
    sim_run_for(cluster.sim, 100000000);
}

TEST(test_only_connected_client_moves_offset_back)
{
    struct kafka_client c;
    uint32_t coordinator = start_with_client_elsewhere(&c, 1, query_coordinator);
    kafka_client_close(&c);
    open_node(&c, coordinator);
    abandon_commit(coordinator, COMMITTED);
    abandon_commit(coordinator, COMMITTED - 1);
    assert_int_equal(fetch_offset(&c, topic_name), KAFKA_ERR_NONE);

    assert_int_equal(await_commit(&c, send_commit(&c, topic_name, COMMITTED + 1)), KAFKA_ERR_NONE);
    assert_int_equal(commit_offset(&c, topic_name), KAFKA_ERR_NONE);
    assert_int_equal(fetch_offset(&c, topic_name), KAFKA_ERR_NONE);

    /* The next commit does not overtake one that moves back. */
    int32_t back = send_commit(&c, topic_name, 0), forth = send_commit(&c, topic_name, COMMITTED);
    assert_int_equal(await_commit(&c, back), KAFKA_ERR_NONE);
    assert_int_equal(await_commit(&c, forth), KAFKA_ERR_NONE);
    assert_int_equal(fetch_offset(&c, topic_name), KAFKA_ERR_NONE);
    stop(&c);
}

/* InitProducerId stands for all requests here, because the epoch counts how many have run. */
TEST(test_new_transaction_coordinator_drops_abandoned_request)
{
    enum { SYNC_NS = 20 * 1000000 };
    struct kafka_init_producer_id_request request = kafka_init_producer_id_request_default;
    struct kafka_init_producer_id_response response;
    request.transactional_id = kafka_string_of("members");
    request.transaction_timeout_ms = 10000;
    struct kafka_client c, producer;
    uint32_t dead = start_with_client_elsewhere(&c, 1, query_transaction_coordinator);
    open_node(&producer, dead);
    kafka_client_call(&producer, KAFKA_API_INIT_PRODUCER_ID, 1, &request, &response);
    kafka_client_close(&producer);
    for (unsigned i = 0; i < NODES; i++)
        sim_disk_latency(cluster.hosts[i], SYNC_NS, SYNC_NS);
    local_nodes_kill_node(&cluster, dead - 1);
    sim_run_for(cluster.sim, SYNC_NS);
    for (unsigned i = 0; i < NODES - 1; i++) {
        open_node(&producer, (dead + i) % NODES + 1);
        kafka_client_send(&producer, KAFKA_API_INIT_PRODUCER_ID, 1, &request);
        kafka_client_close(&producer);
    }
    sim_run_for(cluster.sim, 1000000000);
    open_node(&producer, query_transaction_coordinator(&c));
    kafka_client_call(&producer, KAFKA_API_INIT_PRODUCER_ID, 1, &request, &response);
    assert_int_equal(response.producer_epoch, 1);
    kafka_client_close(&producer);
    stop(&c);
}

/* A disk failure stops the coordinator's metadata replica. The coordinator then holds committed offsets for a
 * new topic whose name it does not know. If it reported "no committed offset", consumers would reset to the
 * start or the end of the topic. */
TEST(test_offset_fetch_returns_retriable_error_when_metadata_is_stale)
{
    unsigned retriable_errors = 0;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct kafka_client c;
        uint32_t first = start_with_client_elsewhere(&c, seed, query_coordinator), second = first % NODES + 1;
        kafka_client_close(&c);
        open_node(&c, first);
        sim_disk_fail_syncs(cluster.hosts[second - 1], 1000000);
        kafka_client_create_topic(&c, "late", 1, NODES);
        sim_disk_fail_syncs(cluster.hosts[second - 1], 0);
        assert_int_equal(commit_offset(&c, "late"), 0);
        kafka_client_close(&c);
        local_nodes_kill_node(&cluster, first - 1);
        open_node(&c, second);
        for (unsigned i = 0; i < 100; i++) {
            retriable_errors += fetch_offset(&c, "late") == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
            assert_int_not_equal(commit_offset(&c, "late"), KAFKA_ERR_LEADER_NOT_AVAILABLE);
            sim_run_for(cluster.sim, 10000000);
        }
        stop(&c);
    }
    assert_true(retriable_errors > 0);
}

TEST(test_metadata_responds_within_probe_timeout_when_leader_is_frozen)
{
    struct kafka_client c;
    uint32_t frozen = start(&c, 1);
    uint64_t start_ns = env_clock_ns(c.wire.env);
    query_leader(&c);
    assert_in_range(env_clock_ns(c.wire.env) - start_ns, 0, UNDELAYED_MS * 1000000);
    sim_host_freeze(cluster.hosts[frozen - 1]);
    start_ns = env_clock_ns(c.wire.env);
    query_leader(&c);
    assert_in_range(env_clock_ns(c.wire.env) - start_ns, 0, (LIVENESS_PROBE_MS + UNDELAYED_MS) * 1000000);
    sim_host_thaw(cluster.hosts[frozen - 1]);
    stop(&c);
}

TEST(test_isolated_node_closes_connection_after_response_without_leader)
{
    struct kafka_client c;
    struct kafka_metadata_response metadata;
    struct kafka_find_coordinator_request find = kafka_find_coordinator_request_default;
    struct kafka_find_coordinator_response found;
    uint32_t leader = start(&c, 1);
    kafka_client_close(&c);
    for (unsigned i = 0; i < NODES; i++)
        if (i != leader - 1)
            sim_link_cut(cluster.hosts[i], cluster.hosts[leader - 1]);
    sim_run_for(cluster.sim, (uint64_t)5 * 1000000000);

    open_node(&c, leader);
    request_metadata(&c, &metadata);
    assert_int_equal(metadata.brokers.count, NODES);
    assert_int_equal(metadata.topics.items[0].partitions.items[0].leader_id, -1);
    kafka_client_wait_end(&c);
    kafka_client_close(&c);

    open_node(&c, leader);
    find.key = kafka_string_of("members");
    kafka_client_call(&c, KAFKA_API_FIND_COORDINATOR, 2, &find, &found);
    assert_int_equal(found.error_code, KAFKA_ERR_COORDINATOR_NOT_AVAILABLE);
    kafka_client_wait_end(&c);
    stop(&c);
}
