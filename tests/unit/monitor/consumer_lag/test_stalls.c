/* Tests the alert about a group that has a backlog and makes no progress. */
#include "tests/unit/monitor/consumer_lag/fixture.h"

static bool is_stalled(const char *group)
{
    json_t *result, *alert;
    bool is_found = false;
    assert_int_equal(client_run(&admin, &result, "listAlerts", "{}"), 0);
    for (size_t i = 0; (alert = json_array_get(json_object_get(result, "items"), i)) != NULL; i++)
        is_found |= strcmp(json_string_value(json_object_get(alert, "code")), "group_stalled") == 0 &&
                    strcmp(json_string_value(json_object_get(alert, "group")), group) == 0;
    json_decref(result);
    return is_found;
}

/* The group has one member, which has the group's name. */
static void commit_as_member(struct client *c, const char *group, int64_t offset)
{
    Flotilla__CommitOffsetsRequest request = FLOTILLA__COMMIT_OFFSETS_REQUEST__INIT;
    Flotilla__CommitOffset item = FLOTILLA__COMMIT_OFFSET__INIT;
    item.topic_id = topic_id_field(topic_id);
    item.offset = offset;
    request.group = request.member_id = (char *)(uintptr_t)group;
    request.member_epoch = 1;
    request.offsets = (Flotilla__CommitOffset *[]){&item};
    request.n_offsets = 1;
    assert_int_equal(client_call_status(c, FRAME_COMMIT_OFFSETS, &request.base), 0);
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

TEST(test_only_groups_with_members_and_a_backlog_that_commit_nothing_are_stalled)
{
    enum { SLOW, REPEATING, CURRENT, MEMBERS, RECORDS = 10 };
    static const char *const names[] = {"slow", "repeating", "current"};
    struct client members[MEMBERS];
    create_orders(1, NODES);
    produce_records(0, RECORDS);
    local_nodes_connect(&cluster, 0, &admin);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++) {
        if (g->committed != 0)
            commit(g->name, 1, g->committed);
        start_group(g->name, g->kind);
    }
    for (int i = 0; i < MEMBERS; i++)
        join_native_as(&members[i], names[i], names[i]);
    commit_as_member(&members[CURRENT], "current", RECORDS);
    commit_as_member(&members[REPEATING], "repeating", 1);
    sim_run_for(cluster.sim, 100 * NS_PER_S);
    assert_false(result_has("listAlerts", "{}", "group_stalled"));
    commit_as_member(&members[SLOW], "slow", 1);
    commit_as_member(&members[REPEATING], "repeating", 1);
    sim_run_for(cluster.sim, 150 * NS_PER_S);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++)
        assert_int_equal(is_stalled(g->name), g->kind == GROUP_KIND_NATIVE || g->kind == GROUP_KIND_CLASSIC);
    for (int i = 0; i < MEMBERS; i++)
        assert_int_equal(is_stalled(names[i]), i == REPEATING);
    assert_true(exported("\nflotilla_consumer_stalled_groups 0\n") < NODES);
    commit_as_member(&members[REPEATING], "repeating", 2);
    sim_run_for(cluster.sim, 30 * NS_PER_S);
    assert_false(is_stalled("repeating"));
    for (int i = 0; i < MEMBERS; i++)
        client_close(&members[i]);
    client_close(&native_member);
    client_close(&admin);
}

TEST(test_one_partition_stalls_a_group_that_commits_in_another)
{
    create_orders(2, NODES);
    produce_records(0, 100);
    produce_records(1, 10);
    local_nodes_connect(&cluster, 0, &admin);
    join_native_as(&native_member, "g", "g");
    for (int i = 1; i <= 7; i++) {
        assert_false(is_stalled("g"));
        commit_as_member(&native_member, "g", i);
        sim_run_for(cluster.sim, 92 * NS_PER_S);
    }
    assert_true(is_stalled("g"));
    client_close(&native_member);
    client_close(&admin);
}

static void join_share_group(const char *group, const char *topic)
{
    struct kafka_client c;
    connect_kafka(&c, group);
    const struct kafka_share_heartbeat_response *r =
        kafka_client_call_text(&c, KAFKA_API_SHARE_GROUP_HEARTBEAT, 1,
                               "group_id=%s member_id=m subscribed_topic_names=%s", group, topic);
    assert_int_equal(r->error_code, 0);
    kafka_client_close(&c);
}

static void settle_one(const char *group)
{
    json_t *taken;
    assert_int_equal(client_run(&admin, &taken, "receiveMessages", "{'queue': '%s@orders'}", group), 0);
    const json_t *receipt = json_object_get(json_array_get(json_object_get(taken, "messages"), 0), "receipt");
    assert_int_equal(client_run(&admin, NULL, "settleMessage", "{'queue': '%s@orders', 'receipt': '%s'}",
                                group, json_string_value(receipt)),
                     0);
    json_decref(taken);
}

TEST(test_share_group_is_stalled_if_its_subscribers_settle_nothing)
{
    static const char *const names[] = {"stuck", "working", "elsewhere"};
    create_orders(1, NODES);
    local_nodes_connect(&cluster, 0, &admin);
    for (int i = 0; i < 3; i++)
        create_share_queue(names[i]);
    produce_records(0, 10);
    /* This record holds the start offset. */
    assert_int_equal(
        client_run(&admin, NULL, "receiveMessages", "{'queue': 'working@orders', 'lease_ms': 600000}"), 0);
    for (int round = 0; round < 6; round++) {
        for (int i = 0; i < 3; i++)
            join_share_group(names[i], i < 2 ? "orders" : "other");
        settle_one("working");
        if (round == 5) {
            for (int i = 0; i < 3; i++)
                assert_int_equal(is_stalled(names[i]), i == 0);
            settle_one("stuck");
        }
        sim_run_for(cluster.sim, 35 * NS_PER_S);
    }
    assert_false(is_stalled("stuck"));
    client_close(&admin);
}

TEST(test_markers_stall_no_group_and_an_open_transaction_is_named)
{
    char near[16], far[16], cause[64];
    create_orders(1, NODES);
    local_nodes_connect(&cluster, 0, &admin);
    open_producer();
    begin_transaction();
    assert_int_equal(test_producer_end(&producer, false), 0);
    join_new_group(near, true);
    join_new_group(far, false);
    sim_run_for(cluster.sim, 135 * NS_PER_S);
    assert_lag_everywhere(far, 2);
    begin_transaction();
    sim_run_for(cluster.sim, 15 * NS_PER_S);
    assert_false(result_has("listAlerts", "{}", "group_stalled"));
    sim_run_for(cluster.sim, 120 * NS_PER_S);
    assert_true(is_stalled(near) && is_stalled(far));
    snprintf(cause, sizeof(cause), "open transaction of producer %lld ", (long long)producer.req.producer_id);
    assert_true(result_has("listAlerts", "{}", cause));
    assert_false(result_has("listAlerts", "{}", "members and unread records"));
    client_close(&admin);
}

TEST(test_stall_stays_one_alert_across_a_failover)
{
    create_orders(1, NODES);
    produce_records(0, 10);
    local_nodes_connect(&cluster, 0, &admin);
    join_classic("g");
    uint32_t coordinator = coordinator_index("g");
    client_close(&admin);
    local_nodes_connect(&cluster, (coordinator + 1) % NODES, &admin);
    sim_run_for(cluster.sim, 135 * NS_PER_S);
    local_nodes_stop_node(&cluster, coordinator, true);
    for (int i = 0; i < 8; i++) {
        assert_true(is_stalled("g"));
        sim_run_for(cluster.sim, 5 * NS_PER_S);
    }
    client_close(&admin);
}

TEST(test_share_group_lag_counts_unsettled_records_on_other_nodes)
{
    create_orders(NODES, 1);
    local_nodes_connect(&cluster, 0, &admin);
    create_share_queue("share");
    uint32_t partition = 0, leader;
    while ((leader = find_leader(&admin, "orders", partition, 0)) == coordinator_index("share") + 1)
        partition++;
    produce_records(partition, 10);
    assert_lag("share", partition, 10);

    /* The first record stays in flight, so the acknowledgement of the second moves no offset. */
    assert_int_equal(client_run(&admin, NULL, "receiveMessages", "{'queue': 'share@orders'}"), 0);
    settle_one("share");
    assert_lag("share", partition, 9);
    assert_true(result_has("getGroup", "{'group': 'share'}", "'lag':9"));

    client_close(&admin);
    local_nodes_stop_node(&cluster, leader - 1, true);
    char unknown[100];
    snprintf(unknown, sizeof(unknown), "\"share\",topic=\"orders\",partition=\"%u\"} NaN\n", partition);
    assert_int_equal(exported(unknown), 1);
    assert_lag("share", (partition + 1) % NODES, 0);
}
