/* Tests the consumer lag metrics that group coordinators export for local and remote partitions, and
 * that the alerts, the history and the traces cover every kind of group. */
#include "node/app/node_internal.h"
#include "node/coordinator/offsets.h"
#include "node/env/env_ops.h"
#include "node/env/limit_usage.h"
#include "node/monitor/consumer_lag.h"
#include "node/monitor/monitor.h"
#include "node/service/groups/inspect.h"
#include "node/service/queues/consume/stream_reader.h"
#include "proto/util/units.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/local_nodes.h"
#include "tests/unit/support/message_text.h"
#include "tests/unit/support/protocols/kafka_client.h"
#include "tests/unit/support/router_clients.h"
#include "tests/unit/support/transaction_producer.h"
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { NODES = 3 };

static struct local_nodes cluster;
static uint8_t topic_id[16];

static void coordinate_on_each_node(struct node_config *config)
{
    config->offsets_partitions = NODES;
}

static int set_up(void **state)
{
    *state = &cluster;
    local_nodes_open_simulated(&cluster, 1, NODES, coordinate_on_each_node);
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

static void test_group_name_with_quotes_and_invalid_utf8_is_encoded(void **state)
{
    (void)state;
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

static void test_lag_series_are_limited_in_number_and_removed_with_their_topic(void **state)
{
    struct client c;
    (void)state;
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

/* ---- every kind of group ---- */

enum { SESSION_MS = 900000, COMMITTED = 3 };

static struct client admin, native_member;

/* Runs an operation that must succeed. Returns true if its result, as compact JSON, contains `text`. Both
 * texts have single quotes in place of double ones. */
static bool result_has(const char *operation, const char *arguments, const char *text)
{
    json_t *result;
    assert_int_equal(client_run(&admin, &result, operation, "%s", arguments), 0);
    char *json = json_dumps(result, JSON_COMPACT);
    for (char *quote = json; (quote = strchr(quote, '"')) != NULL;)
        *quote = '\'';
    bool is_found = strstr(json, text) != NULL;
    free(json);
    json_decref(result);
    return is_found;
}

static uint32_t coordinator_index(const char *group)
{
    return find_leader(&admin, OFFSETS_TOPIC,
                       offsets_partition_for(group, cluster.configs[0].offsets_partitions), 0) -
           1;
}

static void join_native_as(struct client *c, const char *group, const char *member)
{
    Flotilla__JoinGroupRequest join = FLOTILLA__JOIN_GROUP_REQUEST__INIT;
    join.group = (char *)(uintptr_t)group;
    join.member_id = (char *)(uintptr_t)member;
    join.topics = (char *[]){(char[]){"orders"}};
    join.n_topics = 1;
    join.session_timeout_ms = SESSION_MS;
    local_nodes_connect(&cluster, coordinator_index(group), c);
    assert_int_equal(client_call_status(c, FRAME_JOIN_GROUP, &join.base), 0);
}

static void join_classic(const char *group)
{
    /* The version, one topic with partition 0, and no user data. */
    static const char assignment[] = "\0\0\0\0\0\1\0\6orders\0\0\0\1\0\0\0\0\0\0\0\0";
    struct kafka_client c;
    struct kafka_sync_group_response synced;
    uint32_t index = coordinator_index(group);
    kafka_client_open(&c, local_nodes_env(&cluster, index), node_kafka_port(cluster.nodes[index]));
    const struct kafka_join_group_response *joined =
        kafka_client_call_text(&c, KAFKA_API_JOIN_GROUP, 3,
                               "group_id=%s session_timeout_ms=%d rebalance_timeout_ms=9000 "
                               "protocol_type=consumer protocols.name=range",
                               group, SESSION_MS);
    const struct text_variable variables[] = {
        {"$GROUP", group, strlen(group)},
        {"$MEMBER", joined->member_id.data, (size_t)joined->member_id.size},
        {"$ASSIGNMENT", assignment, sizeof(assignment) - 1},
        {0}};
    const void *sync =
        kafka_request_from_text(&c.arena, KAFKA_API_SYNC_GROUP, 1,
                                "group_id=$GROUP generation_id=1 member_id=$MEMBER "
                                "assignments.member_id=$MEMBER assignments.assignment=$ASSIGNMENT",
                                variables);
    kafka_client_call(&c, KAFKA_API_SYNC_GROUP, 1, sync, &synced);
    assert_int_equal(synced.error_code, 0);
    kafka_client_close(&c);
}

static void create_share_queue(const char *group)
{
    assert_int_equal(client_run(&admin, NULL, "putQueue",
                                "{'queue': '%s@orders', 'settings': {'topic': 'orders'}}", group),
                     0);
}

/* A new kind does not compile without a case. Give it a row in `groups` too. */
static void start_group(const char *name, enum group_kind kind)
{
    switch (kind) {
    case GROUP_KIND_OFFSETS_ONLY:
        break;
    case GROUP_KIND_NATIVE:
        join_native_as(&native_member, name, name);
        break;
    case GROUP_KIND_CLASSIC:
        join_classic(name);
        break;
    case GROUP_KIND_SHARE:
        create_share_queue(name);
        break;
    }
}

static const struct test_group {
    const char *name;
    enum group_kind kind;
    unsigned committed; /* 0 if it has no offset. */
} groups[] = {
    {"manual", GROUP_KIND_OFFSETS_ONLY, COMMITTED},
    {"native", GROUP_KIND_NATIVE, 0},
    {"classic", GROUP_KIND_CLASSIC, COMMITTED},
    {"new-classic", GROUP_KIND_CLASSIC, 0},
    {"share", GROUP_KIND_SHARE, 0},
};
enum { GROUPS = sizeof(groups) / sizeof(groups[0]) };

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

static void test_every_kind_of_group_has_a_metric_an_alert_a_history_and_a_trace(void **state)
{
    enum { STEPS = 10, RECORDS_PER_STEP = 200, RECORDS = STEPS * RECORDS_PER_STEP + 1 };
    (void)state;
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
    assert_true(result_has("getTopic", "{'topic': 'orders', 'figures': true}",
                           "'groups':['classic','manual','native','new-classic']"));

    /* All of them depend on the one enumeration. */
    for (unsigned i = 0; i < NODES; i++)
        local_nodes_env(&cluster, i)->sabotage = SABOTAGE_CLASSIC_GROUPS_UNLISTED;
    assert_int_equal(exported("classic\",topic="), 0);
    for (const struct test_group *g = groups; g < groups + GROUPS; g++)
        assert_int_equal(is_traced(g), g->kind != GROUP_KIND_CLASSIC);
    client_close(&native_member);
    client_close(&admin);
}

static void test_topic_without_a_subscriber_has_a_lag_only_in_an_empty_group(void **state)
{
    (void)state;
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

/* Joins a new group, whose coordinator is the partition's leader or another node. */
static void join_new_group(char group[16], bool is_on_leader)
{
    static unsigned number;
    uint32_t leader = find_leader(&admin, "orders", 0, 0) - 1;
    do {
        assert_true(number < 1000);
        snprintf(group, 16, "g%u", number++);
    } while ((coordinator_index(group) == leader) != is_on_leader);
    join_classic(group);
}

static void assert_lag_everywhere(const char *group, unsigned lag)
{
    json_t *result;
    assert_lag(group, 0, lag);
    assert_int_equal(client_run(&admin, &result, "getGroup", "{'group': '%s'}", group), 0);
    assert_non_null(json_object_get(result, "lag"));
    assert_int_equal(json_integer_value(json_object_get(result, "lag")), lag);
    json_decref(result);
}

static void test_lag_without_a_commit_counts_from_the_first_fetch(void **state)
{
    static const struct {
        int lookup, offset;
        unsigned lag;
    } cases[] = {{EARLIEST, 0, 100}, {NO_LOOKUP, 100, 100}, {LATEST, 40, 100}, {LATEST, 100, 0}};
    (void)state;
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

static void test_initial_offset_outlasts_the_leader_and_hides_no_earlier_reader(void **state)
{
    struct kafka_client c, namesake;
    char group[16];
    (void)state;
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

static void test_partition_that_is_being_revoked_keeps_its_lag(void **state)
{
    struct client second;
    (void)state;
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

static void test_classic_group_without_an_assignment_has_the_lag_of_its_subscription(void **state)
{
    /* The version, one topic, and no user data. */
    static const char subscription[] = "\0\0\0\0\0\1\0\6orders\0\0\0\0";
    const struct text_variable variables[] = {{"$TOPICS", subscription, sizeof(subscription) - 1}, {0}};
    struct kafka_client c;
    struct kafka_join_group_response joined;
    (void)state;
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

static struct test_producer producer;

static void begin_transaction(void)
{
    assert_int_equal(test_producer_add(&producer, "orders", 0), 0);
    assert_int_equal(test_producer_send(&producer, "orders", 0), 0);
}

static void open_producer(void)
{
    test_producer_open(&producer, &cluster, "payments", TRANSACTION_V1);
    assert_int_equal(test_producer_init(&producer, 900000), 0);
}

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

static void connect_kafka(struct kafka_client *c, const char *group)
{
    uint32_t index = coordinator_index(group);
    kafka_client_open(c, local_nodes_env(&cluster, index), node_kafka_port(cluster.nodes[index]));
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

static void test_lag_of_every_kind_of_group_includes_an_open_transaction(void **state)
{
    (void)state;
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

/* ---- stalls ---- */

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

static void test_only_groups_with_members_and_a_backlog_that_commit_nothing_are_stalled(void **state)
{
    enum { SLOW, REPEATING, CURRENT, MEMBERS, RECORDS = 10 };
    static const char *const names[] = {"slow", "repeating", "current"};
    struct client members[MEMBERS];
    (void)state;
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

static void test_one_partition_stalls_a_group_that_commits_in_another(void **state)
{
    (void)state;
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

static void test_share_group_is_stalled_if_its_subscribers_settle_nothing(void **state)
{
    static const char *const names[] = {"stuck", "working", "elsewhere"};
    (void)state;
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

static void test_markers_stall_no_group_and_an_open_transaction_is_named(void **state)
{
    char near[16], far[16], cause[64];
    (void)state;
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

static void test_stall_stays_one_alert_across_a_failover(void **state)
{
    (void)state;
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

static void test_share_group_lag_counts_unsettled_records_on_other_nodes(void **state)
{
    (void)state;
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

static void test_group_with_the_name_of_readers_has_its_own_series(void **state)
{
    struct visitor v;
    (void)state;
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

static void test_slowest_reader_of_each_node_has_a_metric_an_alert_a_history_and_a_trace(void **state)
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

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, local_nodes_tear_down)
    const struct CMUnitTest tests[] = {
        TEST(test_lag_tracks_produces_and_commits_of_partitions_on_other_nodes),
        TEST(test_new_coordinator_exports_lag_after_failover),
        TEST(test_growing_lag_stays_one_alert_across_a_failover),
        TEST(test_every_kind_of_group_has_a_metric_an_alert_a_history_and_a_trace),
        TEST(test_topic_without_a_subscriber_has_a_lag_only_in_an_empty_group),
        cmocka_unit_test_teardown(
            test_slowest_reader_of_each_node_has_a_metric_an_alert_a_history_and_a_trace,
            local_nodes_tear_down),
        TEST(test_group_with_the_name_of_readers_has_its_own_series),
        TEST(test_lag_without_a_commit_counts_from_the_first_fetch),
        TEST(test_initial_offset_outlasts_the_leader_and_hides_no_earlier_reader),
        TEST(test_partition_that_is_being_revoked_keeps_its_lag),
        TEST(test_classic_group_without_an_assignment_has_the_lag_of_its_subscription),
        TEST(test_lag_of_every_kind_of_group_includes_an_open_transaction),
        TEST(test_only_groups_with_members_and_a_backlog_that_commit_nothing_are_stalled),
        TEST(test_one_partition_stalls_a_group_that_commits_in_another),
        TEST(test_share_group_is_stalled_if_its_subscribers_settle_nothing),
        TEST(test_markers_stall_no_group_and_an_open_transaction_is_named),
        TEST(test_stall_stays_one_alert_across_a_failover),
        TEST(test_share_group_lag_counts_unsettled_records_on_other_nodes),
        TEST(test_group_name_with_quotes_and_invalid_utf8_is_encoded),
        TEST(test_lag_series_are_limited_in_number_and_removed_with_their_topic),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
