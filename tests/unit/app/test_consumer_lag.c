/* Tests the consumer lag metrics that group coordinators export for local and remote partitions. */
#include "node/app/node_internal.h"
#include "node/coordinator/offsets/offsets.h"
#include "node/service/monitor/consumer_lag.h"
#include "node/service/monitor/monitor.h"
#include "proto/util/units.h"
#include "tests/unit/support/local_nodes.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { NODES = 3 };

static struct local_nodes cluster;
static uint8_t topic_id[16];

static int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, NODES, NULL);
    return 0;
}

static void create_orders(uint32_t partitions, uint32_t replicas)
{
    struct client c;
    local_nodes_connect(&cluster, 0, &c);
    create_topic(&c, "orders", partitions, replicas, topic_id);
    client_close(&c);
}

/* Connects `c` to the partition's leader and returns the leader's node id. */
static uint32_t connect_to_leader(struct client *c, const char *topic, uint32_t partition)
{
    local_nodes_connect(&cluster, cluster.nodes[0] != NULL ? 0 : 1, c);
    uint32_t leader = find_leader(c, topic, partition, 0);
    client_close(c);
    local_nodes_connect(&cluster, leader - 1, c);
    return leader;
}

static void produce_records(uint32_t partition, unsigned count)
{
    struct client c;
    connect_to_leader(&c, "orders", partition);
    assert_int_equal(produce(&c, topic_id, partition, "order", count, -1, NULL), 0);
    client_close(&c);
}

/* Commits `offset` for the first `partitions` partitions and returns the coordinator's node id. */
static uint32_t commit(const char *group, uint32_t partitions, int64_t offset)
{
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset offsets[100], *list[100];
    struct client c;
    for (uint32_t i = 0; i < partitions; i++) {
        flotilla__commit_offset__init(list[i] = &offsets[i]);
        offsets[i].topic_id = topic_id_field(topic_id);
        offsets[i].partition = i;
        offsets[i].offset = offset;
    }
    request.group = (char *)(uintptr_t)group;
    request.offsets = list;
    request.n_offsets = partitions;
    uint32_t coordinator = connect_to_leader(
        &c, OFFSETS_TOPIC, offsets_partition_for(group, cluster.configs[0].offsets_partitions));
    assert_int_equal(client_call_status(&c, FRAME_COMMIT_OFFSETS, &request.base), 0);
    client_close(&c);
    return coordinator;
}

/* Counts the occurrences of `text` in the metrics of all nodes, after a refresh. */
static unsigned exported(const char *text)
{
    struct bytes page;
    unsigned count = 0;
    sim_run_for(cluster.sim, 2 * CONSUMER_LAG_REFRESH_MS * NS_PER_MS);
    bytes_init(&page);
    for (unsigned i = 0; i < NODES; i++) {
        struct metrics_printer printer;
        if (cluster.nodes[i] == NULL)
            continue;
        metrics_print_start(&cluster.nodes[i]->metrics, &printer);
        while (metrics_print_some(&printer, &page))
            ;
    }
    const char *at = (const char *)page.data, *end = at + page.size;
    for (; (at = memmem(at, (size_t)(end - at), text, strlen(text))) != NULL; at++)
        count++;
    bytes_close(&page);
    return count;
}

static void assert_lag(const char *group, uint32_t partition, unsigned lag)
{
    char line[200];
    snprintf(line, sizeof(line),
             "flotilla_consumer_lag_records{group=\"%s\",topic=\"orders\",partition=\"%u\"} %u\n", group,
             partition, lag);
    if (exported(line) != 1)
        fail_msg("not exported exactly once: %s", line);
}

/* Each node stores one partition, so the coordinator has no local replica of the other two. */
static void test_lag_tracks_produces_and_commits_of_partitions_on_other_nodes(void **state)
{
    (void)state;
    create_orders(NODES, 1);
    for (uint32_t i = 0; i < NODES; i++)
        produce_records(i, 10 + i);
    commit("billing", NODES, 4);
    for (uint32_t i = 0; i < NODES; i++) {
        assert_lag("billing", i, 6 + i);
        produce_records(i, 100);
        assert_lag("billing", i, 106 + i);
    }
    commit("billing", NODES, 111);
    assert_lag("billing", 0, 0); /* The committed offset is beyond the log end. */
    assert_lag("billing", 2, 1);
}

static void test_new_coordinator_exports_lag_after_failover(void **state)
{
    (void)state;
    create_orders(1, NODES);
    produce_records(0, 10);
    uint32_t coordinator = commit("billing", 1, 3);
    assert_lag("billing", 0, 7);
    local_nodes_stop_node(&cluster, coordinator - 1, true);
    assert_lag("billing", 0, 7);
    local_nodes_start_node(&cluster, coordinator - 1);
    sim_run_for(cluster.sim, 30 * NS_PER_S);
    assert_lag("billing", 0, 7);
}

static void test_owned_partition_without_commit_lags_from_its_start(void **state)
{
    Flotilla__JoinGroupRequest join = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    struct client c;
    json_t *group;
    (void)state;
    create_orders(1, NODES);
    produce_records(0, 10);
    join.group = join.member_id = (char[]){"billing"};
    join.topics = (char *[]){(char[]){"orders"}};
    join.n_topics = 1;
    join.session_timeout_ms = 60000;
    connect_to_leader(&c, OFFSETS_TOPIC, offsets_partition_for("billing", cluster.configs[0].offsets_partitions));
    assert_int_equal(client_call_status(&c, FRAME_JOIN_GROUP, &join.base), 0);
    sim_run_for(cluster.sim, 5 * NS_PER_S);
    assert_lag("billing", 0, 10);
    assert_int_equal(client_run(&c, &group, "getGroup", "{'group': 'billing'}"), 0);
    assert_int_equal(json_integer_value(json_object_get(group, "lag")), 10);
    json_decref(group);
    client_close(&c);
}

static void test_group_name_with_quotes_and_invalid_utf8_is_encoded(void **state)
{
    (void)state;
    create_orders(1, NODES);
    commit("a\"b%\xff", 1, 0);
    assert_lag("a%22b%25%FF", 0, 0);
}

static void test_lag_series_are_limited_in_number_and_removed_with_their_topic(void **state)
{
    struct client c;
    (void)state;
    create_orders(100, 1);
    for (unsigned i = 0, made = 0; made < CONSUMER_LAG_SERIES_MAX / 100 + 5; i++) {
        char group[32];
        snprintf(group, sizeof(group), "group-%u", i);
        /* One node coordinates all these groups. */
        if (offsets_partition_for(group, cluster.configs[0].offsets_partitions) == 0)
            made += commit(group, 100, 0) != 0;
    }
    assert_int_equal(exported("flotilla_consumer_lag_records{"), CONSUMER_LAG_SERIES_MAX);
    assert_int_equal(exported("\nflotilla_consumer_lag_omitted_groups 5\n"), 1);
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 'orders'}"), 0);
    client_close(&c);
    assert_int_equal(exported("flotilla_consumer_lag_records{"), 0);
}

static void count_backlog_alert(void *count, const struct alert *alert)
{
    *(unsigned *)count +=
        strcmp(alert->rule->code, "group_backlog") == 0 && strcmp(alert->name, "billing") == 0;
}

/* Returns the number of alerts about the group's backlog on a node, a second later. */
static unsigned backlog_alerts(unsigned index)
{
    unsigned count = 0;
    const struct session session = {.service = &cluster.nodes[index]->service};
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(monitor_each_alert(&session, count_backlog_alert, &count), 0);
    return count;
}

static void test_growing_lag_stays_one_alert_across_a_failover(void **state)
{
    (void)state;
    create_orders(1, NODES);
    uint32_t coordinator = commit("billing", 1, 0), other = coordinator % NODES;
    int seconds = 0;
    for (; seconds < 100 && backlog_alerts(other) == 0; seconds++)
        produce_records(0, 50);
    assert_in_range(seconds, 70, 90);
    local_nodes_stop_node(&cluster, coordinator - 1, true);
    for (int i = 0; i < 40; i++)
        assert_int_equal(backlog_alerts(other), 1);
    commit("billing", 1, 50 * seconds);
    sim_run_for(cluster.sim, 30 * NS_PER_S);
    assert_int_equal(backlog_alerts(other), 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, local_nodes_tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_lag_tracks_produces_and_commits_of_partitions_on_other_nodes),
        TEST(test_new_coordinator_exports_lag_after_failover),
        TEST(test_growing_lag_stays_one_alert_across_a_failover),
        TEST(test_owned_partition_without_commit_lags_from_its_start),
        TEST(test_group_name_with_quotes_and_invalid_utf8_is_encoded),
        TEST(test_lag_series_are_limited_in_number_and_removed_with_their_topic),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
