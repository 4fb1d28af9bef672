/* Tests that the lag, the alerts, the history and the traces cover every kind of group. */
#include "tests/unit/monitor/consumer_lag/fixture.h"

/* ---- every kind of group ---- */

static bool is_traced(const struct test_group *g)
{
    char text[100];
    snprintf(text, sizeof(text), "'name':'%s%s", g->name,
             g->kind == GROUP_KIND_SHARE ? "@orders'" : "','passed':false");
    return result_has("getTrace", "{'id': 'last'}", text);
}

static void assert_monitored(const struct test_group *g, unsigned lag)
{
    char arguments[100], text[100];
    assert_lag(g->name, 0, lag);
    snprintf(arguments, sizeof(arguments), "{'group': '%s'}", g->name);
    snprintf(text, sizeof(text), "'lag':%u", lag);
    assert_true(result_has("getGroupHistory", arguments, text));
    snprintf(text, sizeof(text), "'group %s'", g->name);
    assert_true(result_has("listAlerts", "{}", text));
    assert_true(is_traced(g));
}

static void assert_reported(const struct test_group *g, unsigned lag)
{
    char arguments[100], text[100];
    assert_monitored(g, lag);
    snprintf(arguments, sizeof(arguments), "{'group': '%s'}", g->name);
    snprintf(text, sizeof(text), "'lag':%u", lag);
    assert_true(result_has("getGroup", arguments, text));
}

TEST_FIXTURE(set_up, local_nodes_tear_down);

TEST(test_every_kind_of_group_has_a_metric_an_alert_a_history_and_a_trace)
{
    enum { STEPS = 10, RECORDS_PER_STEP = 200, RECORDS = STEPS * RECORDS_PER_STEP + 1 };
    create_orders(1, NODES);
    local_nodes_connect(&cluster, 0, &admin);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++) {
        if (g->committed != 0)
            commit(g->name, 1, g->committed);
        start_group(g->name, g->kind);
    }
    create_share_queue("classic"); /* The consumer group keeps its name and its lag. */
    for (int i = 0; i < STEPS; i++) {
        produce_records(0, RECORDS_PER_STEP);
        sim_run_for(cluster.sim, 10 * NS_PER_S);
    }
    assert_int_equal(client_run(&admin, NULL, "produceRecord",
                                "{'topic': 'orders', 'value': 'v', 'headers': {'correlation-id': 'last'}}"),
                     0);
    sim_run_for(cluster.sim, 15 * NS_PER_S);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++)
        assert_reported(g, RECORDS - g->committed);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++) {
        char receiver[64];
        snprintf(receiver, sizeof receiver, "'to':'%s'", g->name);
        assert_true(g->kind == GROUP_KIND_SHARE ||
                    result_has("getTopic", "{'topic': 'orders', 'figures': true}", receiver));
    }

    /* All of them depend on the one enumeration. */
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(&cluster, i)->sabotage = SABOTAGE_CLASSIC_GROUPS_UNLISTED;
    assert_int_equal(exported("classic\",topic="), 0);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++)
        assert_int_equal(is_traced(g), g->kind != GROUP_KIND_CLASSIC);
    client_close(&native_member);
    client_close(&admin);
}

TEST(test_rebalance_of_every_kind_of_consumer_group_is_an_event)
{
    create_orders(1, NODES);
    local_nodes_connect(&cluster, 0, &admin);
    for (unsigned i = 0; i < GROUPS; i++)
        start_group(groups[i].name, groups[i].kind);
    sim_run_for(cluster.sim, 2 * NS_PER_S);
    for (unsigned i = 0; i < GROUPS; i++) {
        char text[96];
        snprintf(text, sizeof(text), "'group':'%s','members':1", groups[i].name);
        assert_int_equal(result_has("listEvents", "{}", text),
                         groups[i].kind == GROUP_KIND_NATIVE || groups[i].kind == GROUP_KIND_CLASSIC);
    }
    client_close(&native_member);
    client_close(&admin);
}

TEST(test_topic_without_a_subscriber_has_a_lag_only_in_an_empty_group)
{
    create_orders(1, NODES);
    produce_records(0, 10);
    local_nodes_connect(&cluster, 0, &admin);
    create_topic(&admin, "old", 1, NODES, topic_id);
    commit("g", 1, 0);
    assert_int_equal(client_run(&admin, NULL, "produceRecord", "{'topic': 'old', 'value': 'v'}"), 0);
    assert_int_equal(exported("group=\"g\",topic=\"old\",partition=\"0\"} 1\n"), 1);
    assert_true(result_has("listGroups", "{'figures': true}", "'lag':1,"));
    join_native_as(&native_member, "g", "reads-orders");
    assert_int_equal(exported("group=\"g\",topic=\"old\""), 0);
    assert_true(result_has("listGroups", "{'figures': true}", "'lag':10,"));
    assert_true(result_has("getGroup", "{'group': 'g'}", "'topic':'old','partition':0,'committed_offset':0"));
    commit("unknown", 1, 0);
    join_classic("unknown"); /* Its subscription cannot be decoded. */
    assert_int_equal(exported("group=\"unknown\",topic=\"old\""), 1);
    client_close(&native_member);
    client_close(&admin);
}

/* ---- before the first commit ---- */

enum { NO_LOOKUP = 0, LATEST = -1, EARLIEST = -2 };

static void fetch_at(struct kafka_client *c, int offset)
{
    (void)kafka_client_call_text(
        c, KAFKA_API_FETCH, 4,
        "topics.topic=orders topics.partitions.fetch_offset=%d topics.partitions.partition_max_bytes=9000",
        offset);
}

/* Connects from the member's host to the leader, looks up an offset, and fetches. Returns the leader's index.
 */
static uint32_t start_reading(struct kafka_client *c, const char *group, int lookup, int offset)
{
    uint32_t index = find_leader(&admin, "orders", 0, 0) - 1;
    kafka_client_open_at(c, local_nodes_env(&cluster, coordinator_index(group)),
                         sim_host_name(cluster.hosts[index]), node_kafka_port(cluster.nodes[index]));
    if (lookup != NO_LOOKUP)
        (void)kafka_client_call_text(c, KAFKA_API_LIST_OFFSETS, 2,
                                     "topics.name=orders topics.partitions.timestamp=%d", lookup);
    fetch_at(c, offset);
    return index;
}

TEST(test_lag_without_a_commit_counts_from_the_first_fetch)
{
    static const struct {
        int lookup, offset;
        unsigned lag;
    } cases[] = {{EARLIEST, 0, 100}, {NO_LOOKUP, 100, 100}, {LATEST, 40, 100}, {LATEST, 100, 0}};
    create_orders(1, NODES);
    produce_records(0, 100);
    local_nodes_connect(&cluster, 0, &admin);
    for (size_t i = 0; i < 2 * (sizeof(cases) / sizeof(cases[0])); i++) {
        struct kafka_client c;
        char group[16];
        join_new_group(group, i % 2 == 0);
        assert_lag_everywhere(group, 100);
        start_reading(&c, group, cases[i / 2].lookup, cases[i / 2].offset);
        fetch_at(&c, 100); /* A client prefetches even if its application hangs. */
        assert_lag_everywhere(group, cases[i / 2].lag);
        kafka_client_close(&c);
    }
    client_close(&admin);
}

TEST(test_initial_offset_outlasts_the_leader_and_hides_no_earlier_reader)
{
    struct kafka_client c, namesake;
    char group[16];
    create_orders(1, NODES);
    produce_records(0, 100);
    local_nodes_connect(&cluster, 0, &admin);
    join_new_group(group, false);
    uint32_t coordinator = coordinator_index(group), leader = start_reading(&c, group, LATEST, 100);
    produce_records(0, 7);
    assert_lag_everywhere(group, 7);
    kafka_client_close(&c);
    client_close(&admin);
    local_nodes_stop_node(&cluster, leader, true);
    sim_run_for(cluster.sim, 5 * NS_PER_S);
    local_nodes_connect(&cluster, coordinator, &admin);
    start_reading(&c, group, NO_LOOKUP, 107);
    assert_lag_everywhere(group, 7);
    start_reading(&namesake, group, EARLIEST, 0);
    assert_lag_everywhere(group, 107);
    kafka_client_close(&namesake);
    kafka_client_close(&c);
    client_close(&admin);
}

/* ---- partitions without an owner ---- */

TEST(test_partition_that_is_being_revoked_keeps_its_lag)
{
    struct client second;
    create_orders(2, NODES);
    produce_records(0, 10);
    produce_records(1, 20);
    local_nodes_connect(&cluster, 0, &admin);
    join_native_as(&native_member, "g", "first");
    join_native_as(&second, "g", "second"); /* The first never releases a partition. */
    assert_lag("g", 0, 10);
    assert_lag("g", 1, 20);
    assert_true(result_has("getGroup", "{'group': 'g'}", "'reconciling'"));
    assert_true(result_has("listGroups", "{'figures': true}", "'lag':30"));
    assert_true(result_has("getGroup", "{'group': 'g'}", "'partition':0,'member':'first'"));
    assert_true(result_has("getGroup", "{'group': 'g'}", "'partition':1,'member':'first'"));
    client_close(&second);
    client_close(&native_member);
    client_close(&admin);
}

TEST(test_classic_group_without_an_assignment_has_the_lag_of_its_subscription)
{
    /* The version, one topic, and no user data. */
    static const char subscription[] = "\0\0\0\0\0\1\0\6orders\0\0\0\0";
    const struct text_variable variables[] = {{"$TOPICS", subscription, sizeof(subscription) - 1}, {0}};
    struct kafka_client c;
    struct kafka_join_group_response joined;
    create_orders(1, NODES);
    produce_records(0, 10);
    local_nodes_connect(&cluster, 0, &admin);
    uint32_t index = coordinator_index("g");
    kafka_client_open(&c, local_nodes_env(&cluster, index), node_kafka_port(cluster.nodes[index]));
    const void *join =
        kafka_request_from_text(&c.arena, KAFKA_API_JOIN_GROUP, 3,
                                "group_id=g session_timeout_ms=60000 rebalance_timeout_ms=60000 "
                                "protocol_type=consumer protocols.name=range protocols.metadata=$TOPICS",
                                variables);
    kafka_client_call(&c, KAFKA_API_JOIN_GROUP, 3, join, &joined);
    assert_lag_everywhere("g", 10);
    assert_true(result_has("getGroup", "{'group': 'g'}", "'completing-rebalance'"));
    kafka_client_close(&c);
    client_close(&admin);
}

/* ---- transactions ---- */

/* Returns a member of the group's first partition, or -1. */
static int64_t figure_of(const char *group, const char *name)
{
    json_t *result;
    assert_int_equal(client_run(&admin, &result, "getGroup", "{'group': '%s'}", group), 0);
    const json_t *value = json_object_get(json_array_get(json_object_get(result, "partitions"), 0), name);
    int64_t figure = value != NULL ? json_integer_value(value) : -1;
    json_decref(result);
    return figure;
}

static int64_t described_share_lag(const char *group)
{
    struct kafka_client c;
    connect_kafka(&c, group);
    const struct kafka_describe_share_offsets_response *r =
        kafka_client_call_text(&c, KAFKA_API_DESCRIBE_SHARE_OFFSETS, 1, "groups.group_id=%s", group);
    int64_t lag = r->groups.items[0].topics.items[0].partitions.items[0].lag;
    kafka_client_close(&c);
    return lag;
}

TEST(test_lag_of_every_kind_of_group_includes_an_open_transaction)
{
    create_orders(1, NODES);
    local_nodes_connect(&cluster, 0, &admin);
    assert_int_equal(
        client_run(&admin, NULL, "alterTopic",
                   "{'topic': 'orders', 'settings': {'message.timestamp.type': 'LogAppendTime'}}"),
        0);
    open_producer();
    for (int i = 0; i < 2; i++) { /* Four offsets that no consumer receives. */
        begin_transaction();
        assert_int_equal(test_producer_end(&producer, false), 0);
    }
    for (const struct test_group *g = groups; g < groups + GROUPS; g++) {
        if (g->committed != 0)
            commit(g->name, 1, g->committed);
        start_group(g->name, g->kind);
    }
    sim_run_for(cluster.sim, 20 * NS_PER_S);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++)
        assert_int_equal(figure_of(g->name, "lag_ms"), 0);
    begin_transaction();
    produce_records(0, 100);
    sim_run_for(cluster.sim, 10 * NS_PER_S);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++) {
        assert_in_range(figure_of(g->name, "lag_ms"), 9000, 12000);
        assert_in_range(figure_of(g->name, "lag"), 101, 105);
        assert_int_equal(figure_of(g->name, "blocking_producer_id"), producer.req.producer_id);
    }
    for (const struct test_group *g = groups; g < groups + GROUPS; g++)
        assert_lag(g->name, 0, (unsigned)figure_of(g->name, "lag"));
    assert_int_equal(described_share_lag("share"), figure_of("share", "lag"));
    commit("uncommitted", 1, 50); /* It reads past open transactions. */
    assert_true(figure_of("uncommitted", "lag_ms") >= 9000);
    assert_int_equal(figure_of("uncommitted", "blocking_producer_id"), -1);
    client_close(&native_member);
    client_close(&admin);
}

/* ---- stream readers ---- */

static void on_reader_opened(void *data)
{
    (void)data;
}

static bool on_reader_record(void *data, const struct record *record, struct buf *owner)
{
    (void)data, (void)record, (void)owner;
    return true;
}

static struct message_source *open_reader(struct visitor *v, uint64_t stream_id, uint32_t credit)
{
    const struct stream_reader_options options = {.queue_id = stream_id,
                                                  .topic = stream_id == 0 ? "orders" : NULL,
                                                  .start = STREAM_START_OFFSET,
                                                  .prefetch = credit,
                                                  .name = "",
                                                  .opened = on_reader_opened,
                                                  .deliver = on_reader_record};
    return stream_reader_open(&v->session, &options);
}

TEST(test_group_with_the_name_of_readers_has_its_own_series)
{
    struct visitor v;
    create_orders(1, NODES);
    produce_records(0, 10);
    visitor_init(&v, &cluster, 0, NULL);
    struct message_source *reader = open_reader(&v, 0, 0);
    commit("readers:1:orders", 1, 3);
    assert_lag("readers:1:orders", 0, 10);
    assert_lag("readers%3A1:orders", 0, 7);
    source_close(reader, NULL, NULL);
    assert_int_equal(exported("flotilla_consumer_lag_records{"), 1);
}

static void coordinate_on_one_node(struct node_config *config)
{
    config->offsets_partitions = 1;
}

TEST_WITH(test_slowest_reader_of_each_node_has_a_metric_an_alert_a_history_and_a_trace, NULL,
          local_nodes_tear_down)
{
    enum { STEPS = 10, RECORDS_PER_STEP = 200, RECORDS = STEPS * RECORDS_PER_STEP + 1 };
    struct visitor visitors[NODES];
    struct message_source *fast[NODES], *slow[NODES];
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, NODES, coordinate_on_one_node);
    create_orders(1, 1);
    local_nodes_connect(&cluster, 0, &admin);
    for (unsigned i = 0; i < NODES; i++) {
        struct visitor *v = &visitors[i];
        visitor_init(v, &cluster, i, NULL);
        fast[i] = open_reader(v, 0, 2 * RECORDS);
        slow[i] = open_reader(v, i == 0 ? visitor_declare(v, "s", "stream=true topic=orders") : 0, i);
    }
    for (int i = 0; i < STEPS; i++) {
        produce_records(0, RECORDS_PER_STEP);
        sim_run_for(cluster.sim, 10 * NS_PER_S);
    }
    assert_int_equal(client_run(&admin, NULL, "produceRecord",
                                "{'topic': 'orders', 'value': 'v', 'headers': {'correlation-id': 'last'}}"),
                     0);
    sim_run_for(cluster.sim, 15 * NS_PER_S);
    assert_int_equal(exported("flotilla_consumer_lag_records{"), NODES);
    for (unsigned i = 0; i < NODES; i++) {
        char name[32], passed[64];
        snprintf(name, sizeof(name), "readers:%u:orders", i + 1);
        assert_monitored(&(struct test_group){.name = name}, RECORDS - i);
        source_close(slow[i], NULL, NULL);
        assert_lag(name, 0, 0);
        snprintf(passed, sizeof(passed), "'%s','passed':true", name);
        assert_true(result_has("getTrace", "{'id': 'last'}", passed));
        source_close(fast[i], NULL, NULL);
    }
    sim_run_for(cluster.sim, 30 * NS_PER_S);
    assert_int_equal(exported("flotilla_consumer_lag_records{"), 0);
    assert_false(result_has("listAlerts", "{}", "group_backlog"));
    client_close(&admin);
}
