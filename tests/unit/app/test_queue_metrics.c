/* Tests the series that the leaders of queues export (node/queue/runtime_metrics.c), and the alerts that
 * follow from their figures. */
#include "node/app/node_internal.h"
#include "node/env/limit_usage.h"
#include "node/monitor/monitor.h"
#include "node/monitor/trend.h"
#include "node/service/queues/consume/leases.h"
#include "proto/queue/timings.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>
#include <stdlib.h>

#include "tests/runner/c_test.h"

enum { SEED = 5, TWO_REFRESHES_MS = 2000, LINE_SIZE = 1024 };

static struct router_fixture f;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0];

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

struct matches {
    unsigned count;
    unsigned node; /* The index of the node with the last match. */
    double value;  /* The number that follows it. */
};

/* Finds `text` in the metrics of all running nodes. */
static struct matches find(const char *text)
{
    struct matches found = {0};
    for (unsigned i = 0; i < f.cluster.count; i++) {
        struct metrics_printer printer;
        struct bytes page = {0};
        if (f.cluster.nodes[i] == NULL)
            continue;
        metrics_print_start(&f.cluster.nodes[i]->metrics, &printer);
        while (metrics_print_some(&printer, &page))
            ;
        bytes_put_u8(&page, 0);
        for (const char *at = (const char *)page.data; (at = strstr(at, text)) != NULL; at++)
            found = (struct matches){found.count + 1, i, strtod(at + strlen(text), NULL)};
        bytes_close(&page);
    }
    return found;
}

/* Returns the series of a partition, which exactly one node must export. */
static struct matches series(const char *metric, const char *label, unsigned partition)
{
    char line[LINE_SIZE];
    snprintf(line, sizeof(line), "\nflotilla_queue_%s{vhost=\"/\",queue=\"%s\",partition=\"%u\"} ", metric,
             label, partition);
    struct matches found = find(line);
    if (found.count != 1)
        fail_msg("exported %u times: %s", found.count, line);
    return found;
}

static unsigned value(const char *metric, const char *label)
{
    return (unsigned)series(metric, label, 0).value;
}

static void refresh(void)
{
    router_fixture_run(&f, TWO_REFRESHES_MS);
}

static void publish(unsigned count)
{
    test_publish(p, "q", count);
    test_publisher_confirm(p);
}

static void on_deleted(struct definition_req *req, int status)
{
    *(struct call_outcome *)req->data = (struct call_outcome){true, status};
}

static void delete_queue(const char *name)
{
    struct call_outcome outcome = {0};
    struct definition_req req = {.data = &outcome};
    queue_delete(&f.at[0].session, &req, VHOST_DEFAULT, name, on_deleted);
    assert_int_equal(await_call(&f.cluster, &outcome), 0);
}

TEST(test_counts_after_each_outcome_match_the_queue)
{
    router_fixture_declare(&f, "backoff-min=1h backoff-max=1h");
    publish(20);
    test_consume(r, &f.at[f.follower], f.queue_id, 5);
    test_receiver_expect(r, 5);
    test_settle(r, 4, OUTCOME_DONE);
    test_receiver_expect(r, 9);
    for (unsigned i = 0; i < 3; i++) /* -1 selects the queue's back-off. */
        assert_int_equal(receiver_settle(r->receiver, r->messages[r->settled++].ref, OUTCOME_RETRY, -1, NULL),
                         0);
    test_settle(r, 2, OUTCOME_DEAD);
    test_receiver_expect(r, 14);
    router_fixture_run(&f, 10000);

    assert_int_equal(value("ready_messages", "q"), 6);
    assert_int_equal(value("in_flight_messages", "q"), 5);
    assert_int_equal(value("delayed_messages", "q"), 3);
    assert_int_equal(value("moving_messages", "q"), 0);
    assert_int_equal(value("consumers", "q"), 1);
    assert_int_equal(value("acknowledged_total", "q"), 4);
    assert_int_equal(value("retried_total", "q"), 3);
    assert_int_equal(value("dead_lettered_total", "q"), 2);
    assert_in_range(value("oldest_message_age_seconds", "q"), 9, 12);
    assert_int_equal(value("dead_messages", "q"), 0);
    assert_int_equal(value("dead_messages", "q.dead"), 2);
    assert_int_equal(value("oldest_message_age_seconds", "q.dead"), 0);
}

TEST(test_expired_messages_without_a_target_count_as_dropped)
{
    router_fixture_declare(&f, "ttl=10ms dead-letter=drop");
    publish(3);
    refresh();
    assert_int_equal(value("expired_total", "q"), 3);
    assert_int_equal(value("dropped_total", "q"), 3);
    assert_int_equal(value("published_messages", "q"), 3);
    assert_int_equal(find("partition=\"0\",rule=\"ttl\"} ").value, 3);
    assert_int_equal(value("ready_messages", "q"), 0);
}

TEST(test_paused_by_a_user_differs_from_the_breaker)
{
    router_fixture_declare(&f, "breaker=0 breaker-window=1");
    visitor_declare(&f.at[0], "manual", "paused=true");
    publish(1);
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    test_receiver_expect(r, 1);
    refresh();
    assert_int_equal(value("paused", "q"), 0);
    test_settle(r, 1, OUTCOME_DEAD);
    refresh();
    assert_int_equal(value("paused", "q"), 2);
    assert_int_equal(value("paused", "manual"), 1);
}

TEST(test_series_of_a_deleted_queue_disappear_and_start_again)
{
    router_fixture_declare(&f, "partitions=3");
    publish(2);
    refresh();
    double ready = 0;
    for (unsigned i = 0; i < 3; i++)
        ready += series("ready_messages", "q", i).value;
    assert_true(ready == 2);
    delete_queue("q");
    refresh();
    assert_int_equal(find("queue=\"q\"").count, 0);
    visitor_declare(&f.at[0], "q", "");
    refresh();
    assert_int_equal(value("ready_messages", "q"), 0);
}

TEST(test_series_follow_the_leader_and_keep_their_counters)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 10);
    r->acknowledges = true;
    publish(7);
    refresh();
    assert_int_equal(series("acknowledged_total", "q", 0).node, f.leader);

    local_nodes_stop_node(&f.cluster, f.leader, true);
    refresh();
    assert_int_equal(value("acknowledged_total", "q"), 7);

    /* The preferred replica takes the leadership back, so a running node must remove its series. */
    local_nodes_start_node(&f.cluster, f.leader);
    router_fixture_run(&f, 60000);
    assert_int_equal(series("acknowledged_total", "q", 0).node, f.leader);
    assert_int_equal(value("acknowledged_total", "q"), 7);
}

TEST(test_names_with_special_bytes_are_encoded_completely)
{
    char name[QUEUE_NAME_MAX + 1] = {0}, label[3 * QUEUE_NAME_MAX + 1];
    memset(name, 0xff, QUEUE_NAME_MAX);
    for (size_t i = 0; i < QUEUE_NAME_MAX; i++)
        memcpy(label + 3 * i, "%FF", 4);
    visitor_declare(&f.at[0], name, "");
    visitor_declare(&f.at[0], "a\"b\\c\n%22{x}", "");
    refresh();
    assert_int_equal(value("consumers", label), 0);
    assert_int_equal(value("consumers", "a%22b%5Cc%0A%2522{x}"), 0);
}

TEST(test_transient_queue_has_no_series)
{
    router_fixture_declare(&f, "");
    visitor_declare_exclusive(&f.at[0], "mine");
    refresh();
    assert_int_equal(find("flotilla_queue_consumers{").count, 1);
}

/* ---- waiting and handling times ---- */

/* Returns the number of samples of "q" up to a bound in seconds. */
static unsigned samples(const char *histogram, const char *bound)
{
    char line[LINE_SIZE];
    snprintf(line, sizeof(line),
             "\nflotilla_queue_%s_seconds_bucket{vhost=\"/\",queue=\"q\",partition=\"0\",le=\"%s\"} ",
             histogram, bound);
    struct matches found = find(line);
    assert_int_equal(found.count, 1);
    return (unsigned)found.value;
}

static struct queue_timings described;

static void on_described(struct inspect_req *req, int status)
{
    described = req->timings != NULL ? *req->timings : (struct queue_timings){0};
    on_inspected(req, status);
}

static const struct durations *describe(enum queue_timing timing)
{
    struct call_outcome outcome = {0};
    struct inspect_req req = {.data = &outcome};
    queue_describe(&f.at[f.follower].session, &req, f.queue_id, false, on_described);
    assert_int_equal(await_call(&f.cluster, &outcome), 0);
    return &described.of[timing];
}

TEST(test_each_message_of_one_lease_has_its_own_times)
{
    router_fixture_declare(&f, "");
    publish(30);
    router_fixture_run(&f, 50000);
    publish(70);
    router_fixture_run(&f, 5000);
    test_consume(r, &f.at[f.follower], f.queue_id, 100);
    test_receiver_expect(r, 100);
    test_settle(r, 90, OUTCOME_DONE);
    router_fixture_run(&f, 15000);
    test_settle(r, 10, OUTCOME_DONE);
    refresh();

    assert_int_equal(samples("waiting", "3"), 0);
    assert_int_equal(samples("waiting", "30"), 70);
    assert_int_equal(samples("waiting", "100"), 100);
    assert_in_range(value("waiting_seconds_sum", "q"), 30 * 55 + 70 * 5, 30 * 56 + 70 * 6);
    assert_int_equal(samples("handling", "10"), 90);
    assert_int_equal(samples("handling", "30"), 100);
    assert_in_range(durations_percentile_ms(describe(TIMING_WAITING), 50), 5000, 7000);
    assert_in_range(durations_percentile_ms(describe(TIMING_HANDLING), 90), 0, 1000);
    assert_in_range(durations_percentile_ms(describe(TIMING_HANDLING), 99), 15000, 16000);

    router_fixture_run(&f, 10 * 60000); /* Only a description forgets. */
    assert_int_equal(durations_count(describe(TIMING_HANDLING)), 0);
    assert_int_equal(value("handling_seconds_count", "q"), 100);
}

TEST(test_each_attempt_has_a_handling_time_and_only_the_first_a_wait)
{
    static const enum message_outcome outcomes[] = {OUTCOME_RETRY, OUTCOME_RELEASE, OUTCOME_DEAD};
    router_fixture_declare(&f, "dead-letter=drop backoff-min=1ms backoff-max=1ms");
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    publish(1);
    for (unsigned i = 0; i < 3; i++) {
        test_receiver_expect(r, i + 1);
        router_fixture_run(&f, 1000);
        test_settle(r, 1, outcomes[i]);
    }
    refresh();
    assert_int_equal(value("waiting_seconds_count", "q"), 1);
    assert_int_equal(samples("handling", "1"), 0);
    assert_int_equal(samples("handling", "3"), 3);
    assert_int_equal(value("handling_seconds_count", "q"), 3);
}

static void on_received(void *outcome, int status)
{
    *(struct call_outcome *)outcome = (struct call_outcome){true, status};
}

static bool ignore_delivery(void *data, const struct delivery *delivery)
{
    (void)data;
    (void)delivery;
    return true;
}

TEST(test_expired_detached_lease_counts_with_its_whole_length)
{
    struct call_outcome outcome = {0};
    router_fixture_declare(&f, "");
    publish(1);
    struct lease_receive req = {
        f.queue_id,         1, 4096, .lease_ms = 5000, .data = &outcome, .deliver = ignore_delivery,
        .done = on_received};
    assert_int_equal(lease_receive(&f.at[f.follower].session, &req), 0);
    assert_int_equal(await_call(&f.cluster, &outcome), 0);
    router_fixture_run(&f, 8000);
    assert_int_equal(value("waiting_seconds_count", "q"), 1);
    assert_int_equal(value("handling_seconds_count", "q"), 1);
    assert_int_equal(value("handling_seconds_sum", "q"), 5);
}

TEST(test_delay_is_no_waiting_time)
{
    router_fixture_declare(&f, "delay=20s");
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    publish(1);
    router_fixture_run(&f, 25000);
    assert_int_equal(samples("waiting", "1"), 1);
}

TEST(test_delivery_of_an_earlier_leader_has_no_handling_time)
{
    router_fixture_declare(&f, "");
    test_consume(r, &f.at[f.follower], f.queue_id, 10);
    publish(3);
    test_receiver_expect(r, 3);
    local_nodes_stop_node(&f.cluster, f.leader, true);
    refresh();
    publish(2);
    test_receiver_expect(r, 5);
    test_settle(r, 5, OUTCOME_DONE);
    refresh();
    assert_int_equal(value("acknowledged_total", "q"), 5);
    assert_int_equal(value("handling_seconds_count", "q"), 2);
}

TEST(test_histograms_obey_the_limit_and_descriptions_sum_all_partitions)
{
    for (unsigned i = 0; i < f.cluster.count; i++)
        limit_override(f.cluster.nodes[i]->service.env, LIMIT_HISTORY_SERIES, 1);
    router_fixture_declare(&f, "partitions=6");
    test_consume(r, &f.at[f.follower], f.queue_id, 100);
    r->acknowledges = true;
    for (unsigned i = 0; i < 60; i++)
        publish(1);
    refresh();
    assert_int_equal(find("\nflotilla_queue_waiting_seconds_count{").count, f.cluster.count);
    assert_int_equal(durations_count(describe(TIMING_WAITING)), 60);
    assert_int_equal(durations_count(describe(TIMING_HANDLING)), 60);
}

/* ---- alerts ---- */

struct alert_search {
    const char *code, *queue;
    bool is_found;
};

static void match_alert(void *data, const struct alert *alert)
{
    struct alert_search *search = data;
    search->is_found |=
        strcmp(alert->rule->code, search->code) == 0 && strcmp(alert->name, search->queue) == 0;
}

/* Returns true if the alert fires, as `follower` sees it. */
static bool fires(const char *code, const char *queue)
{
    const struct session *session = &f.at[f.follower].session;
    struct alert_search search = {code, queue, false};
    assert_int_equal(
        monitor_each_alert(monitoring_of(session->service)->monitor, session, match_alert, &search), 0);
    return search.is_found;
}

static void expect_alert_to_outlast_leader(const char *code)
{
    local_nodes_stop_node(&f.cluster, f.leader, true);
    for (unsigned seconds = 0; seconds < 60; seconds++) {
        router_fixture_run(&f, 1000);
        assert_true(fires(code, "q"));
    }
}

static void acknowledge(unsigned count)
{
    test_consume(r, &f.at[f.follower], f.queue_id, count);
    test_receiver_expect(r, count);
    test_settle(r, count, OUTCOME_DONE);
}

TEST(test_backlog_on_several_leaders_is_judged_as_a_whole)
{
    enum { PARTITIONS = 3, SECONDS = 100, PER_SECOND = 15 };
    unsigned ready_by_node[LOCAL_NODES_MAX] = {0};
    router_fixture_declare(&f, "partitions=3");
    for (unsigned seconds = 0; seconds < SECONDS; seconds++) {
        assert_true(seconds * PER_SECOND >= BACKLOG_ALERT_MIN || !fires("queue_backlog", "q"));
        publish(PER_SECOND);
        router_fixture_run(&f, 1000);
    }
    router_fixture_run(&f, 20000);
    for (unsigned i = 0; i < PARTITIONS; i++) {
        struct matches ready = series("ready_messages", "q", i);
        ready_by_node[ready.node] += (unsigned)ready.value;
        assert_true(ready_by_node[ready.node] < BACKLOG_ALERT_MIN);
    }
    assert_true(fires("queue_backlog", "q"));
    expect_alert_to_outlast_leader("queue_backlog");
    acknowledge(SECONDS * PER_SECOND);
    router_fixture_run(&f, 40000);
    assert_false(fires("queue_backlog", "q"));
}

TEST(test_old_message_fires_an_alert_unless_it_is_dead_or_not_due)
{
    enum { MINUTE_MS = 60000 };
    router_fixture_declare(&f, "delay=2m");
    publish(1);
    test_consume(r, &f.at[f.follower], f.queue_id, 1);
    router_fixture_run(&f, 2 * MINUTE_MS);
    test_receiver_expect(r, 1);
    test_settle(r, 1, OUTCOME_DEAD);
    publish(2); /* One will be in flight, and one ready. */
    router_fixture_run(&f, 17 * MINUTE_MS);
    assert_false(fires("queue_old_message", "q"));
    router_fixture_run(&f, MINUTE_MS);
    assert_true(fires("queue_old_message", "q"));
    assert_int_equal(value("dead_messages", "q.dead"), 1);
    assert_false(fires("queue_old_message", "q.dead"));
    expect_alert_to_outlast_leader("queue_old_message");
    delete_queue("q");
    router_fixture_run(&f, 30000);
    assert_false(fires("queue_old_message", "q"));
}
