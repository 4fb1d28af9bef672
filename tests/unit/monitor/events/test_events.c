/* Tests the cluster's log of events on simulated hosts with two cores. */
#include "node/api/operations.h"
#include "node/app/node_internal.h"
#include "node/monitor/events/internal.h"
#include "node/monitor/monitor.h"
#include "node/service/metadata_view.h"
#include "proto/node_id.h"
#include "proto/util/units.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/local_nodes.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

enum { CORES = 2, PARTITIONS = 30, SETTLE_MS = 20000 };

static struct local_nodes cluster;

static void run_ms(uint64_t ms)
{
    sim_run_for(cluster.sim, ms * NS_PER_MS);
}

static json_t *call_result;

static void on_called(void *is_done, unsigned status, json_t *body)
{
    if (status >= 300)
        fail_msg("%s", json_dumps(body, 0));
    json_decref(call_result);
    call_result = json_incref(body);
    *(bool *)is_done = true;
}

/* Takes over `arguments`. The result is valid until the next call. */
static json_t *call(struct node *n, const char *operation, json_t *arguments)
{
    struct session session;
    bool is_done = false;
    session_init_internal(&session, &n->service.sessions);
    api_call_start(monitoring_of(session.service), operation_by_id(operation), &session, arguments, 0,
                   on_called, &is_done);
    while (!is_done)
        run_ms(1);
    return call_result;
}

static json_int_t integer(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static const char *text(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

/* Returns the events of a host's last core, which is no witness. `type` may be NULL. */
static json_t *events(unsigned index, const char *type)
{
    return json_object_get(
        call(cluster.cores[index][CORES - 1], "listEvents", json_pack("{ss*}", "type", type)), "items");
}

/* Returns the types and nodes of the events other than alerts. A transfer, which has several sources, has a
 * 0. */
static const char *story(unsigned index)
{
    static char out[2048];
    const json_t *items = events(index, NULL), *e;
    out[0] = '\0';
    for (size_t i = 0; (e = json_array_get(items, i)) != NULL; i++) {
        bool is_transfer = strstr(text(e, "message"), "handed over") != NULL;
        if (strcmp(text(e, "type"), "alert") != 0)
            snprintf(out + strlen(out), sizeof(out) - strlen(out), "%s %d, ", text(e, "type"),
                     is_transfer ? 0 : (int)integer(e, "node"));
    }
    return out;
}

static void assert_all_agree(void)
{
    json_t *first = json_deep_copy(events(0, NULL));
    for (unsigned i = 1; i < cluster.count; i++)
        assert_true(json_equal(first, events(i, NULL)));
    json_decref(first);
}

static void assert_failover(unsigned host)
{
    char expected[256];
    snprintf(expected, sizeof(expected),
             "node_left %u, leaders_moved %u, node_returned %u, replicas_caught_up %u, leaders_moved 0, ",
             host, host, host, host);
    assert_string_equal(story(host - 1), expected);
    assert_all_agree();
}

static json_int_t leaders_of(unsigned index)
{
    return integer(
        json_array_get(json_object_get(call(cluster.nodes[index], "getCluster", json_object()), "nodes"),
                       index),
        "leaders");
}

static void restart(unsigned index)
{
    sim_host_restart(cluster.hosts[index]);
    local_nodes_start_node(&cluster, index);
}

static void use_cores(struct node_config *config)
{
    config->heartbeat_ms = 100;
    config->election_timeout_ms = 500;
    config->cores = CORES;
}

static void open_cluster(unsigned hosts)
{
    const char *seed = getenv("SEED");
    local_nodes_open_simulated(&cluster, seed != NULL ? strtoull(seed, NULL, 10) : 1, hosts, use_cores);
    local_nodes_await_cores(&cluster);
    call(cluster.nodes[0], "createTopic",
         json_pack("{ss si si}", "name", "t", "partitions", PARTITIONS, "replicas", 3));
    run_ms(SETTLE_MS); /* The partitions become quiescent. */
}

static int set_up(void **)
{
    open_cluster(3);
    return 0;
}

static int tear_down(void **)
{
    local_nodes_close(&cluster);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* ---- failures ---- */

TEST(test_start_of_a_cluster_and_a_new_topic_are_no_events)
{
    assert_int_equal(json_array_size(events(0, NULL)), 0);
}

TEST(test_kill_is_a_few_lines_on_every_node_even_with_a_quick_restart)
{
    const json_int_t leaders = leaders_of(0);
    local_nodes_kill_node(&cluster, 0);
    run_ms(100);
    restart(0);
    run_ms(1000);
    assert_int_equal(json_array_size(events(2, "node_left")), 1);
    local_nodes_await_cores(&cluster);
    run_ms(SETTLE_MS);
    assert_failover(1);
    const json_t *moved = json_array_get(events(0, "leaders_moved"), 0);
    assert_int_equal(integer(moved, "partitions"), leaders);
    assert_in_range(integer(moved, "duration_ms"), 1, 250);
    assert_non_null(strstr(text(moved, "message"), "from node 1 to nodes 2 and 3"));
}

/* libraft keeps the old leader when a follower enters a new term to vote. */
TEST(test_voter_does_not_take_the_dead_node_for_the_new_leader)
{
    call(cluster.nodes[0], "createTopic",
         json_pack("{ss si si}", "name", "u", "partitions", 4 * PARTITIONS, "replicas", 3));
    run_ms(SETTLE_MS);
    local_nodes_kill_node(&cluster, 0);
    for (unsigned step = 0; step < 2000; step++) {
        sim_run_for(cluster.sim, 50000);
        for (unsigned core = 0; core < 2 * CORES; core++) {
            const struct service *s = &cluster.cores[1 + core / CORES][core % CORES]->service;
            const struct topic_meta *topic = metadata_topic(view_metadata(s), "u");
            for (uint32_t i = 0; i < topic->partition_count; i++) {
                uint64_t term;
                if (host_of_node(
                        consensus_leader_of(s->consensus, topic->partitions[i].raft_group_id, &term)) == 1)
                    assert_int_equal(term, 2);
            }
        }
    }
}

TEST(test_thawed_node_does_not_claim_that_the_others_left)
{
    const json_int_t leaders = leaders_of(0);
    sim_host_freeze(cluster.hosts[0]);
    run_ms(8000);
    sim_host_thaw(cluster.hosts[0]);
    run_ms(SETTLE_MS);
    assert_failover(1);
    const json_t *moved = json_array_get(events(0, "leaders_moved"), 0), *alerts, *alert;
    assert_int_equal(integer(moved, "partitions"), leaders);
    assert_in_range(integer(moved, "duration_ms"), 250,
                    1500); /* It includes the time to notice the silence. */
    assert_in_range(integer(json_array_get(events(0, "node_returned"), 0), "duration_ms"), 8000, 9500);
    alerts = events(0, "alert");
    unsigned changes = 0;
    for (size_t i = 0; (alert = json_array_get(alerts, i)) != NULL; i++) {
        if (strcmp(text(alert, "code"), "node_down") != 0)
            continue;
        assert_int_equal(integer(alert, "node"), 1);
        assert_string_equal(text(alert, "state"), changes++ == 0 ? "firing" : "resolved");
    }
    assert_int_equal(changes, 2);
}

TEST(test_short_freeze_is_recorded_once)
{
    sim_host_freeze(cluster.hosts[0]);
    run_ms(900);
    sim_host_thaw(cluster.hosts[0]);
    run_ms(SETTLE_MS);
    assert_failover(1);
}

TEST(test_cut_off_node_reports_only_itself)
{
    sim_host_isolate(cluster.hosts[0]);
    run_ms(8000);
    assert_string_equal(story(0), "node_isolated 1, ");
    assert_string_equal(story(1), "node_left 1, leaders_moved 1, ");
    sim_host_rejoin(cluster.hosts[0]);
    run_ms(SETTLE_MS);
    assert_all_agree();
    assert_int_equal(json_array_size(events(0, "node_left")), 1);
    assert_int_equal(json_array_size(events(0, "node_returned")), 1);
    assert_int_equal(json_array_size(events(0, "leaders_moved")), 2);
}

TEST_WITH(test_two_nodes_that_are_cut_off_together_do_not_blame_the_majority, NULL, tear_down)
{
    open_cluster(5);
    for (unsigned i = 0; i < 6; i++) {
        sim_link_cut(cluster.hosts[i % 2], cluster.hosts[2 + i / 2]);
        sim_link_cut(cluster.hosts[2 + i / 2], cluster.hosts[i % 2]);
    }
    run_ms(8000);
    sim_heal_all(cluster.sim);
    run_ms(SETTLE_MS);
    assert_all_agree();
    const json_t *left = events(0, "node_left");
    assert_int_equal(json_array_size(left), 2);
    assert_int_equal(integer(json_array_get(left, 0), "node") * integer(json_array_get(left, 1), "node"), 2);
}

TEST(test_survivor_of_a_lost_majority_reports_the_exits_and_the_time_without_leaders)
{
    local_nodes_kill_node(&cluster, 0);
    local_nodes_kill_node(&cluster, 1);
    run_ms(10000);
    assert_int_equal(json_array_size(events(2, "node_left")), 2);
    assert_int_equal(json_array_size(events(2, "node_isolated")), 1);
    assert_int_equal(json_array_size(events(2, "leaders_moved")), 0);
    restart(0);
    restart(1);
    local_nodes_await_cores(&cluster);
    run_ms(SETTLE_MS);
    assert_all_agree();
    assert_int_equal(json_array_size(events(0, "node_returned")), 2);
    assert_in_range(integer(json_array_get(events(0, "leaders_moved"), 0), "duration_ms"), 10000, 15000);
}

TEST(test_planned_stop_is_no_warning)
{
    local_nodes_stop_node(&cluster, 0, true);
    run_ms(3000);
    assert_string_equal(story(1), "leaders_moved 0, node_left 1, ");
    for (size_t i = 0; i < 2; i++)
        assert_string_equal(text(json_array_get(events(1, NULL), i), "severity"), "info");
    local_nodes_start_node(&cluster, 0);
}

TEST(test_frozen_core_is_no_departure_of_its_host)
{
    sim_loop_freeze(cluster.cores[1][0]->env);
    run_ms(8000);
    sim_host_thaw(cluster.hosts[1]);
    run_ms(SETTLE_MS);
    assert_int_equal(json_array_size(events(0, "node_left")), 0);
}

TEST(test_poller_gets_only_what_is_new)
{
    local_nodes_kill_node(&cluster, 2);
    run_ms(10000);
    json_int_t now_ms = integer(call(cluster.nodes[0], "listEvents", json_object()), "now_ms");
    restart(2);
    local_nodes_await_cores(&cluster);
    run_ms(SETTLE_MS);
    for (unsigned i = 0; i < cluster.count; i++) {
        const json_t *result = call(cluster.nodes[i], "listEvents", json_pack("{sI}", "since_ms", now_ms));
        assert_string_equal(text(json_array_get(json_object_get(result, "items"), 0), "type"),
                            "node_returned");
    }
    const json_t *newest = json_object_get(
        call(cluster.nodes[0], "listEvents", json_pack("{ss si}", "type", "leaders_moved", "limit", 1)),
        "items");
    assert_int_equal(json_array_size(newest), 1);
    assert_string_equal(text(json_array_get(newest, 0), "severity"), "info");
}

static unsigned count_messages(const char *type, const char *part)
{
    const json_t *items = events(0, type);
    unsigned count = 0;
    for (size_t i = 0; i < json_array_size(items); i++)
        count += strstr(text(json_array_get(items, i), "message"), part) != NULL;
    return count;
}

TEST(test_frozen_majority_is_an_isolation_with_an_end_and_no_failure_of_the_survivor)
{
    sim_host_freeze(cluster.hosts[1]);
    sim_host_freeze(cluster.hosts[2]);
    run_ms(9000);
    sim_host_thaw(cluster.hosts[1]);
    sim_host_thaw(cluster.hosts[2]);
    run_ms(SETTLE_MS);
    assert_all_agree();
    assert_null(strstr(story(0), "leaders_moved 1"));
    assert_int_equal(count_messages("leaders_moved", "had no leader"), 1);
    assert_int_equal(count_messages("node_isolated", "regained"), 1);
    assert_in_range(integer(json_array_get(events(0, "node_isolated"), 0), "duration_ms"), 9000, 11000);
}

TEST(test_restart_of_all_nodes_is_one_event_and_a_late_node_another)
{
    for (unsigned i = 0; i < 3; i++)
        local_nodes_kill_node(&cluster, i);
    restart(0);
    restart(1);
    run_ms(SETTLE_MS);
    restart(2);
    local_nodes_await_cores(&cluster);
    run_ms(SETTLE_MS);
    assert_int_equal(count_messages("node_returned", "nodes 1 and 2 started"), 1);
    assert_int_equal(count_messages("node_returned", "node 3 started"), 1);
    assert_int_equal(json_array_size(events(0, "node_returned")), 2);
    assert_null(json_object_get(json_array_get(events(0, "node_returned"), 0), "duration_ms"));
}

TEST_WITH(test_single_node_reports_only_its_second_start, NULL, tear_down)
{
    local_nodes_open_simulated(&cluster, 1, 1, use_cores);
    run_ms(SETTLE_MS);
    assert_string_equal(story(0), "");
    local_nodes_kill_node(&cluster, 0);
    restart(0);
    run_ms(SETTLE_MS);
    assert_string_equal(story(0), "node_returned 1, ");
}

TEST(test_rolling_restart_has_the_transfers_of_each_node)
{
    for (unsigned i = 0; i < 3; i++) {
        local_nodes_stop_node(&cluster, i, true);
        local_nodes_start_node(&cluster, i);
        local_nodes_await_cores(&cluster);
        run_ms(1000);
    }
    run_ms(SETTLE_MS);
    assert_int_equal(count_messages("leaders_moved", "from node 2 to"), 1);
    assert_int_equal(count_messages("node_returned", ""), 3);
}

static struct cluster_events *events_of_first_node(void)
{
    const struct event_log *log;
    struct session session;
    session_init_internal(&session, &cluster.nodes[0]->service.sessions);
    assert_int_equal(monitor_events(cluster.nodes[0]->monitoring.monitor, &session, &log), 0);
    return container_of((void *)(uintptr_t)log, struct cluster_events, log);
}

TEST(test_final_event_does_not_grow_after_a_stall_of_its_author)
{
    struct cluster_events *e = events_of_first_node();
    for (unsigned i = 1; i <= 2; i++) {
        draft_describe(draft_extend(e, EVENT_TYPE(GROUP_REBALANCED), 0, "g", events_now_ms(e), 5000),
                       "version %u", i);
        if (i == 1)
            run_ms(1000);
    }
    sim_host_freeze(cluster.hosts[0]);
    run_ms(9000);
    sim_host_thaw(cluster.hosts[0]);
    run_ms(SETTLE_MS);
    assert_int_equal(count_messages("group_rebalanced", "version 1"), 1);
    assert_int_equal(count_messages("group_rebalanced", "version 2"), 1);
}

TEST(test_alert_does_not_resolve_when_a_second_node_dies)
{
    local_nodes_kill_node(&cluster, 1);
    run_ms(SETTLE_MS);
    assert_int_equal(count_messages("alert", "under_replicated fires"), 1);
    local_nodes_kill_node(&cluster, 2);
    run_ms(SETTLE_MS);
    assert_int_equal(count_messages("alert", "is resolved"), 0);
    restart(1);
    restart(2);
    local_nodes_await_cores(&cluster);
    run_ms(SETTLE_MS);
    assert_int_equal(count_messages("alert", "under_replicated is resolved"), 1);
}

TEST(test_message_names_no_node_as_both_source_and_target)
{
    struct cluster_events *e = events_of_first_node();
    for (uint32_t i = 0; i < 6; i++)
        cluster_events_note_leader(e, 1000000 + i / 2, 1 + (i + 1) / 2 % 3);
    run_ms(1000);
    assert_int_equal(count_messages("leaders_moved", "handed over among nodes 1, 2 and 3"), 1);
}

/* ---- floods ---- */

TEST(test_storm_of_rebalances_is_summarized)
{
    enum { STORM = 200, GROUPS = 5000 };
    struct cluster_events *e = events_of_first_node();
    const struct event_log *log = &e->log;
    for (unsigned i = 0; i < STORM; i++) {
        rebalances_note(e, "flapping\xff", 3, 10);
        run_ms(100);
    }
    run_ms(6000);
    assert_in_range(log->count, 10, 20);
    for (unsigned i = 0; i < GROUPS; i++)
        rebalances_note(e, phrase_of_count(i, "group").text, 1, 0);
    run_ms(1000);
    assert_in_range(log->count, 10, 30);
    unsigned total = 0;
    for (size_t i = 0; i < log->count; i++)
        total += log->entries[i].event->count;
    assert_int_equal(total, STORM + GROUPS);
    assert_all_agree();
}

/* Event 0 is an old failure. A flapping node, many groups and many alerts follow. */
static void put_flood(struct event_log *log, unsigned number)
{
    static const Flotilla__Monitor__Event__Type types[] = {EVENT_TYPE(NODE_LEFT),
                                                           EVENT_TYPE(GROUP_REBALANCED), EVENT_TYPE(ALERT)};
    struct phrase name = phrase_of_count(number % 3 == 0 ? 0 : number, "name");
    cluster_event e = FLOTILLA__MONITOR__EVENT__INIT;
    e.id = e.version = number + 1;
    e.time_ms = number;
    e.type = types[number % 3];
    e.node = number == 0 ? 1 : 2;
    e.name = name.text;
    event_log_put(log, &e, 0);
}

TEST_WITH(test_log_keeps_a_failure_through_floods_in_any_order, NULL, NULL)
{
    enum { FLOOD = 3000 };
    static struct event_log forward, backward;
    for (unsigned i = 0; i < 2 * FLOOD; i++) {
        put_flood(&forward, i % FLOOD);
        put_flood(&backward, FLOOD - 1 - i % FLOOD);
    }
    assert_int_equal(forward.count, 1 + EVENTS_PER_SUBJECT + 2 * EVENTS_PER_CLASS);
    assert_int_equal(forward.entries[0].event->node, 1);
    assert_int_equal(forward.digest, backward.digest);
    event_log_close(&forward);
    event_log_close(&backward);
}

TEST_WITH(test_log_rejects_invalid_events_of_a_peer, NULL, NULL)
{
    static struct event_log log;
    const cluster_event valid = FLOTILLA__MONITOR__EVENT__INIT;
    cluster_event invalid[] = {valid, valid, valid, valid};
    invalid[0].type = (Flotilla__Monitor__Event__Type)EVENT_TYPES;
    invalid[1].severity = (Flotilla__Monitor__Event__Severity)-1;
    invalid[2].message = (char[]){"\xff"};
    invalid[3].final_ms = INT64_MAX;
    for (size_t i = 0; i < sizeof(invalid) / sizeof(invalid[0]); i++)
        event_log_put(&log, &invalid[i], 0);
    assert_int_equal(log.count, 0);
}

TEST_WITH(test_log_keeps_an_event_of_a_later_version_without_its_unknown_fields, NULL, NULL)
{
    static struct event_log log;
    static const uint8_t packed[] = {0x10, 7, 0xa0, 0x06, 1}; /* The author is 7, and field 100 is 1. */
    cluster_event *event = flotilla__monitor__event__unpack(NULL, sizeof packed, packed);
    event_log_put(&log, event, 0);
    flotilla__monitor__event__free_unpacked(event, NULL);

    assert_int_equal(log.count, 1);
    assert_int_equal(log.entries[0].event->author, 7);
    assert_int_equal(log.entries[0].event->base.n_unknown_fields, 0);
    event_log_close(&log);
}
