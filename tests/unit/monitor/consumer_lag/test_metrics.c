/* Tests the consumer lag metrics that group coordinators export for local and remote partitions. */
#include "tests/unit/monitor/consumer_lag/fixture.h"

TEST_FIXTURE(set_up, local_nodes_tear_down);

/* Each node stores one partition, so the coordinator has no local replica of the other two. */
TEST(test_lag_tracks_produces_and_commits_of_partitions_on_other_nodes)
{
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

TEST(test_new_coordinator_exports_lag_after_failover)
{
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

TEST(test_group_name_with_quotes_and_invalid_utf8_is_encoded)
{
    create_orders(1, NODES);
    commit("a\"b%\xff", 1, 0);
    assert_lag("a%22b%25%FF", 0, 0);
}

static unsigned nodes_with_incomplete_monitoring(void)
{
    unsigned count = 0;
    for (unsigned i = 0; i < NODES; i++) {
        struct problem_list list = {.count = 0};
        monitor_add_problems(monitoring_of(&cluster.nodes[i]->service)->monitor, &list);
        count += list.count == 1 && strcmp(list.items[0].code, "monitoring_incomplete") == 0;
    }
    return count;
}

TEST(test_lag_series_are_limited_in_number_and_removed_with_their_topic)
{
    struct client c;
    enum { SERIES = 1000 };
    for (unsigned i = 0; i < NODES; i++)
        limit_override(cluster.nodes[i]->service.env, LIMIT_LAG_SERIES, SERIES);
    create_orders(100, 1);
    for (unsigned i = 0, made = 0; made < SERIES / 100 + 5; i++) {
        char group[32];
        snprintf(group, sizeof(group), "group-%u", i);
        /* One node coordinates all these groups. */
        if (offsets_partition_for(group, cluster.configs[0].offsets_partitions) == 0)
            made += commit(group, 100, 0) != 0;
    }
    assert_int_equal(exported("flotilla_consumer_lag_records{"), SERIES);
    assert_int_equal(exported("\nflotilla_consumer_lag_omitted_groups 5\n"), 1);
    assert_int_equal(exported("flotilla_limit_near{limit=\"lag_series\"} 1\n"), 1);
    assert_int_equal(nodes_with_incomplete_monitoring(), 1);
    local_nodes_connect(&cluster, 0, &c);
    assert_int_equal(client_run(&c, NULL, "deleteTopic", "{'topic': 'orders'}"), 0);
    client_close(&c);
    assert_int_equal(exported("flotilla_consumer_lag_records{"), 0);
    assert_int_equal(nodes_with_incomplete_monitoring(), 0);
    limit_override(cluster.nodes[0]->service.env, LIMIT_HISTORY_SERIES, 1);
    sim_run_for(cluster.sim, 10 * NS_PER_S);
    assert_int_equal(nodes_with_incomplete_monitoring(), 1);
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
    const struct session session = {.sessions = &cluster.nodes[index]->service.sessions,
                                    .service = &cluster.nodes[index]->service};
    sim_run_for(cluster.sim, NS_PER_S);
    assert_int_equal(
        monitor_each_alert(monitoring_of(session.service)->monitor, &session, count_backlog_alert, &count),
        0);
    return count;
}

TEST(test_growing_lag_stays_one_alert_across_a_failover)
{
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
