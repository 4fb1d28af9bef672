/* What clients are told of leaders whose node dies, at the moment when it does. */
#include "proto/kafka/errors.h"
#include "tests/sim/env/env_sim.h"
#include "tests/unit/support/kafka_client.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { NODES = 3, ROLL_CALL_MS = 50, AT_ONCE_MS = 5, COMMITTED = 42 };

static const char topic_name[] = "moving";
static struct fleet fleet;

static void ask(struct kafka_client *c, struct kafka_metadata_response *response)
{
    struct kafka_metadata_request_topic topic = {{{0}}, kafka_string_of(topic_name)};
    struct kafka_metadata_request request = kafka_metadata_request_default;
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_METADATA, 12, &request, response);
}

static uint32_t ask_leader(struct kafka_client *c)
{
    struct kafka_metadata_response response;
    ask(c, &response);
    const struct kafka_metadata_response_partition *p = &response.topics.items[0].partitions.items[0];
    assert_int_equal(p->error_code, 0);
    return (uint32_t)p->leader_id;
}

static uint32_t ask_coordinator(struct kafka_client *c)
{
    struct kafka_find_coordinator_request request = kafka_find_coordinator_request_default;
    struct kafka_find_coordinator_response response;
    request.key = kafka_string_of("members");
    kafka_client_call(c, KAFKA_API_FIND_COORDINATOR, 2, &request, &response);
    assert_int_equal(response.error_code, 0);
    return (uint32_t)response.node_id;
}

static int32_t count_nodes(struct kafka_client *c)
{
    struct kafka_metadata_response response;
    ask(c, &response);
    return response.brokers.count;
}

static void open_node(struct kafka_client *c, uint32_t node)
{
    kafka_client_open(c, fleet_env(&fleet, node - 1), node_kafka_port(fleet.nodes[node - 1]));
}

/* A client that is connected to another node than the one that `who` names, which is given. */
static uint32_t begin_beside(struct kafka_client *c, uint64_t seed, uint32_t (*who)(struct kafka_client *c))
{
    struct kafka_client first;
    print_message("seed %llu\n", (unsigned long long)seed);
    fleet_open_simulated(&fleet, seed, NODES, NULL);
    open_node(&first, 1);
    kafka_client_create_topic(&first, topic_name, 1, NODES);
    uint32_t node = who(&first);
    kafka_client_close(&first);
    open_node(c, node % NODES + 1);
    assert_int_equal(who(c), node);
    return node;
}

static uint32_t begin(struct kafka_client *c, uint64_t seed)
{
    return begin_beside(c, seed, ask_leader);
}

static void end(struct kafka_client *c)
{
    kafka_client_close(c);
    fleet_close(&fleet);
}

/* The client may hear of a death before the node that it asks. Sent back to the dead leader, it would lose a
 * second. */
static void nobody_is_sent_to_a_leader_that_has_just_died(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct kafka_client c;
        uint32_t dead = begin(&c, seed);
        fleet_kill_node(&fleet, dead - 1);
        assert_int_not_equal(ask_leader(&c), dead);
        end(&c);
    }
}

/* What clients do with one that is not named any more is theirs; it should not be while they look for
 * leaders. */
static void a_lost_node_is_named_for_a_while(void **state)
{
    (void)state;
    struct kafka_client c;
    uint32_t dead = begin(&c, 1);
    fleet_kill_node(&fleet, dead - 1);
    assert_int_equal(count_nodes(&c), NODES);
    sim_run_for(fleet.sim, (uint64_t)60 * 1000000000);
    assert_int_equal(count_nodes(&c), NODES - 1);
    end(&c);
}

/* A coordinator is a leader like any other. */
static void nobody_is_sent_to_a_coordinator_that_has_just_died(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct kafka_client c;
        uint32_t dead = begin_beside(&c, seed, ask_coordinator);
        fleet_kill_node(&fleet, dead - 1);
        assert_int_not_equal(ask_coordinator(&c), dead);
        end(&c);
    }
}

/* The heartbeat reaches the new coordinator while the first entry of its term waits for the disks. */
static void test_heartbeat_to_a_new_coordinator_waits_until_it_is_ready(void **state)
{
    (void)state;
    enum { SYNC_NS = 20 * 1000000 };
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct kafka_client c, member;
        struct kafka_heartbeat_request request = kafka_heartbeat_request_default;
        struct kafka_heartbeat_response response;
        uint32_t dead = begin_beside(&c, seed, ask_coordinator);
        kafka_client_close(&c);
        open_node(&c, (dead + (uint32_t)seed % 2) % NODES +
                          1); /* the loser of the election names the winner first */
        sim_run_for(fleet.sim, 1000000000);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(fleet.hosts[i], SYNC_NS, SYNC_NS);
        fleet_kill_node(&fleet, dead - 1);
        open_node(&member, ask_coordinator(&c));
        request.group_id = kafka_string_of("members");
        request.member_id = kafka_string_of("unknown");
        kafka_client_call(&member, KAFKA_API_HEARTBEAT, 3, &request, &response);
        assert_int_equal(response.error_code, KAFKA_ERR_UNKNOWN_MEMBER_ID);
        kafka_client_close(&member);
        end(&c);
    }
}

static int16_t commit_offset(struct kafka_client *c, const char *name)
{
    struct kafka_offset_commit_request_partition partition = kafka_offset_commit_request_partition_default;
    struct kafka_offset_commit_request_topic topic = kafka_offset_commit_request_topic_default;
    struct kafka_offset_commit_request request = kafka_offset_commit_request_default;
    struct kafka_offset_commit_response response;
    partition.committed_offset = COMMITTED;
    topic.name = kafka_string_of(name);
    request.group_id = kafka_string_of("members");
    SET_ITEMS(topic.partitions, &partition, 1);
    SET_ITEMS(request.topics, &topic, 1);
    kafka_client_call(c, KAFKA_API_OFFSET_COMMIT, 8, &request, &response);
    return response.topics.items[0].partitions.items[0].error_code;
}

static void test_commit_to_new_coordinator_waits_until_it_is_ready(void **state)
{
    (void)state;
    enum { SYNC_NS = 20 * 1000000 };
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct kafka_client c, member;
        uint32_t dead = begin_beside(&c, seed, ask_coordinator);
        kafka_client_close(&c);
        open_node(&c, (dead + (uint32_t)seed % 2) % NODES + 1);
        sim_run_for(fleet.sim, 1000000000);
        for (unsigned i = 0; i < NODES; i++)
            sim_disk_latency(fleet.hosts[i], SYNC_NS, SYNC_NS);
        fleet_kill_node(&fleet, dead - 1);
        open_node(&member, ask_coordinator(&c));
        assert_int_equal(commit_offset(&member, topic_name), KAFKA_ERR_NONE);
        kafka_client_close(&member);
        end(&c);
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

/* The coordinator does not know yet that it is cut off, and its successor may already have changed the group.
 */
static void test_describe_groups_on_isolated_coordinator_fails(void **state)
{
    (void)state;
    struct kafka_client c;
    uint32_t coordinator = begin_beside(&c, 1, ask_coordinator);
    kafka_client_close(&c);
    open_node(&c, coordinator);
    assert_int_equal(describe_group(&c), KAFKA_ERR_NONE);
    for (unsigned i = 0; i < NODES; i++)
        if (i != coordinator - 1)
            sim_link_cut(fleet.hosts[i], fleet.hosts[coordinator - 1]);
    assert_int_equal(describe_group(&c), KAFKA_ERR_NOT_COORDINATOR);
    end(&c);
}

/* The error, or 0 and the right offset. */
static int16_t ask_offset(struct kafka_client *c, const char *name)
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

/* Its own metadata has stopped with its disk's failure: of later topics it knows the committed offsets, not
 * the names. "Nothing is committed" would send their readers to an end of the topic. */
static void a_coordinator_that_does_not_know_a_topic_says_so(void **state)
{
    (void)state;
    unsigned unsure = 0;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct kafka_client c;
        uint32_t first = begin_beside(&c, seed, ask_coordinator), second = first % NODES + 1;
        kafka_client_close(&c);
        open_node(&c, first);
        sim_disk_fail_syncs(fleet.hosts[second - 1], 1000000);
        kafka_client_create_topic(&c, "late", 1, NODES);
        sim_disk_fail_syncs(fleet.hosts[second - 1], 0);
        assert_int_equal(commit_offset(&c, "late"), 0);
        kafka_client_close(&c);
        fleet_kill_node(&fleet, first - 1);
        open_node(&c, second);
        for (unsigned i = 0; i < 100; i++) {
            unsure += ask_offset(&c, "late") == KAFKA_ERR_COORDINATOR_LOAD_IN_PROGRESS;
            assert_int_not_equal(commit_offset(&c, "late"), KAFKA_ERR_LEADER_NOT_AVAILABLE);
            sim_run_for(fleet.sim, 10000000);
        }
        end(&c);
    }
    assert_true(unsure > 0);
}

static void a_silent_node_is_not_waited_for_long(void **state)
{
    (void)state;
    struct kafka_client c;
    uint32_t silent = begin(&c, 1);
    uint64_t start_ns = env_clock_ns(c.wire.env);
    ask_leader(&c);
    assert_in_range(env_clock_ns(c.wire.env) - start_ns, 0, AT_ONCE_MS * 1000000);
    sim_host_freeze(fleet.hosts[silent - 1]);
    start_ns = env_clock_ns(c.wire.env);
    ask_leader(&c);
    assert_in_range(env_clock_ns(c.wire.env) - start_ns, 0, (ROLL_CALL_MS + AT_ONCE_MS) * 1000000);
    sim_host_thaw(fleet.hosts[silent - 1]);
    end(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_coordinator_that_does_not_know_a_topic_says_so),
        cmocka_unit_test(nobody_is_sent_to_a_leader_that_has_just_died),
        cmocka_unit_test(nobody_is_sent_to_a_coordinator_that_has_just_died),
        cmocka_unit_test(test_heartbeat_to_a_new_coordinator_waits_until_it_is_ready),
        cmocka_unit_test(test_commit_to_new_coordinator_waits_until_it_is_ready),
        cmocka_unit_test(test_describe_groups_on_isolated_coordinator_fails),
        cmocka_unit_test(a_lost_node_is_named_for_a_while),
        cmocka_unit_test(a_silent_node_is_not_waited_for_long),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
