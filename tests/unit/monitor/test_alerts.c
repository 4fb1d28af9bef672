/* Tests the rules, the damping and the trends behind the alerts, and the ring of samples. */
#include "node/base/metrics_read.h"
#include "node/cluster/common/problems.h"
#include "node/monitor/alert_metrics.h"
#include "node/monitor/alert_table.h"
#include "node/monitor/history.h"
#include "node/monitor/metric_checks.h"
#include "node/monitor/trend.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

static unsigned fired, resolved;
static uint64_t now_ms;

static void count_change(void *data, const struct alert *alert, bool fires)
{
    (void)data, (void)alert;
    ++*(fires ? &fired : &resolved);
}

static struct alert_table table = {.changed = count_change};

static int reset(void **)
{
    alert_table_close(&table);
    fired = resolved = 0;
    return 0;
}

TEST_FIXTURE(NULL, reset);

/* Evaluates the table twice per second, while the condition `code` holds unless it is NULL. */
static void run(const char *code, unsigned seconds)
{
    for (unsigned i = 0; i < 2 * seconds; i++, now_ms += 500) {
        if (code != NULL)
            alert_table_observe(&table, &(struct alert_condition){code, "", .node_id = 2});
        alert_table_evaluate(&table, now_ms, (int64_t)now_ms);
    }
}

TEST(test_every_problem_has_a_rule)
{
#define X(name, code, severity, advice) assert_non_null(alert_rule_find(code));
    PROBLEM_TABLE(X)
#undef X
}

TEST(test_alert_does_not_fire_for_short_or_unknown_conditions)
{
    for (int i = 0; i < 10; i++) {
        run("leaderless", 2);
        run("from_a_newer_node", 1);
    }
    assert_int_equal(fired, 0);
    run("leaderless", 4);
    assert_int_equal(fired, 1);
}

TEST(test_alert_keeps_firing_during_a_crash_loop)
{
    for (int i = 0; i < 50; i++) {
        run("node_down", 1);
        run(NULL, 5);
    }
    assert_int_equal(fired, ALERT_FLAP_FIRINGS);
    assert_int_equal(resolved, fired - 1);
    run(NULL, 60);
    run("node_down", 1);
    run(NULL, 1);
    assert_int_equal(resolved, ALERT_FLAP_FIRINGS + 1);
}

TEST(test_node_alert_fires_although_queues_exceed_the_limit)
{
    char name[32];
    for (int i = 0; i < 2 * ALERTS_MAX; i++) {
        snprintf(name, sizeof(name), "\xff%d", i);
        alert_table_observe(&table, &(struct alert_condition){"dead_letters", "", 1, "/", .name = name});
    }
    run("node_down", 1);
    assert_int_equal(fired, ALERTS_MAX / 2 + 1);
    assert_string_equal(table.entries->key, "node_down/node 2");
    json_t *alert = alert_to_json(&alert_table_find(&table, "dead_letters/queue \3777")->alert);
    assert_string_equal(json_string_value(json_object_get(alert, "queue")), "%FF7");
    json_decref(alert);
}

static bool advice_has(const char *group, const char *text)
{
    struct alert alert = {.rule = alert_rule_find("group_backlog")};
    strcpy(alert.name, group);
    json_t *object = alert_to_json(&alert);
    bool has_text = strstr(json_string_value(json_object_get(object, "advice")), text) != NULL;
    json_decref(object);
    return has_text;
}

TEST(test_lag_alert_mentions_readers_only_if_it_is_about_them)
{
    assert_true(advice_has("billing", "flotilla group delete billing"));
    assert_false(advice_has("billing", "without a consumer group"));
    assert_true(advice_has("readers:2:orders", "without a consumer group"));
    assert_false(advice_has("readers:2:orders", "group delete"));
}

TEST(test_backlog_grows_only_if_its_minimum_keeps_rising)
{
    struct backlog_trend constant = {0}, sawtooth = {0}, small = {0}, stairs = {0}, growing = {0};
    for (uint64_t i = 1; i <= 100; i++) {
        backlog_trend_add(&constant, 1000000);
        backlog_trend_add(&sawtooth, 5000 + i % 6 * 10000);
        backlog_trend_add(&small, i);
        backlog_trend_add(&growing, i * 200 + i % 2 * 5000);
        backlog_trend_add(&stairs, (i - 1) / 12 * 1000); /* A batch arrives once a minute. */
        assert_int_equal(stairs.has_grown, i >= 4 * 12 + 4);
        assert_false(constant.has_grown || sawtooth.has_grown || small.has_grown);
        assert_int_equal(growing.has_grown, i >= 16);
    }
    backlog_trend_add(&growing, 15000);
    assert_true(growing.has_grown);
    backlog_trend_add(&growing, 9000);
    assert_false(growing.has_grown);
}

TEST(test_disk_fills_only_if_it_is_low_and_shrinks_quickly)
{
    struct disk_trend slow = {0}, spacious = {0}, filling = {0};
    for (uint64_t i = 0; i <= 60; i++) {
        disk_trend_add(&slow, 20000 - i, 100000);
        disk_trend_add(&spacious, 90000 - 100 * i, 100000);
        disk_trend_add(&filling, 18000 - 100 * i, 100000);
    }
    assert_true(filling.is_filling && !slow.is_filling && !spacious.is_filling);
    assert_int_equal(filling.minutes_left, 10);
}

TEST(test_only_an_alert_without_a_prometheus_rule_has_a_gauge)
{
    static const char name[] = "flotilla_alerts_without_rule",
                      labels[] = "code=\"majority_lost\",severity=\"error\"";
    struct metrics registry;
    double value;
    metrics_init(&registry);
    struct alert_metrics *m = alert_metrics_create(&registry);

    alert_metrics_count(m, alert_rule_find("node_down"), true);
    alert_metrics_count(m, alert_rule_find("majority_lost"), true);
    assert_true(metrics_read(&registry, name, labels, &value) && value == 1);
    assert_true(metrics_gauge_sum(&registry, name) == 1);
    assert_true(metrics_gauge_sum(&registry, "flotilla_alerts_firing") == 2);

    alert_metrics_count(m, alert_rule_find("majority_lost"), false);
    assert_true(metrics_gauge_sum(&registry, name) == 0);
    alert_metrics_destroy(m);
    metrics_close(&registry);
}

static double read_value(void *value)
{
    return *(const double *)value;
}

static void append_code(void *codes, const char *code, const char *message)
{
    (void)message;
    assert_non_null(alert_rule_find(code));
    strcat(codes, code);
}

TEST(test_metric_checks_follow_their_metrics)
{
    const struct {
        const char *code, *metric, *total; /* The total is 100. */
        double healthy, faulty;
        bool is_counter;
    } cases[] = {
        {"descriptors_low", "flotilla_open_fds", "flotilla_max_fds", 80, 81, false},
        {"memory_high", "flotilla_memory_resident_bytes", "flotilla_memory_limit_bytes", 80, 81, false},
        {"replica_move_stuck", "flotilla_moves_stuck", "unused", 0, 1, false},
        {"tombstones_held", "flotilla_cleaner_held_partitions", "unused", 0, 1, false},
        {"erasure_overdue", "flotilla_erasure_overdue", "unused", 0, 1, false},
        {"transaction_overdue", "flotilla_transaction_overdue_seconds", "unused", 5, 6, false},
        {"issuer_unreachable", "flotilla_oauth_keys", "unused", 1, 0, false},
        {"issuer_unreachable", "flotilla_oauth_key_fetch_failures_total", "unused", 0, 1, true},
        {"compaction_failing", "flotilla_cleaner_failures_total", "unused", 0, 1, true},
        {"audit_incomplete", "flotilla_audit_write_errors_total", "unused", 0, 1, true},
        {"audit_incomplete", "flotilla_audit_events_dropped_total", "unused", 0, 1, true},
        {"peer_messages_corrupt", "flotilla_raft_messages_corrupt_total", "unused", 0, 1, true},
        {"peer_messages_corrupt", "flotilla_rpc_messages_invalid_total", "unused", 0, 1, true},
    };
    assert_int_equal(sizeof(cases) / sizeof(cases[0]), METRIC_CHECKS);
    for (size_t i = 0; i < METRIC_CHECKS; i++) {
        struct metrics registry;
        struct metric metrics[2];
        struct metric_checks checks = {0};
        double value, total = 100;
        metrics_init(&registry);
        metrics_add_gauge(&registry, &metrics[0], cases[i].metric, "", "", read_value, &value);
        metrics_add_gauge(&registry, &metrics[1], cases[i].total, "", "", read_value, &total);

        /* A counter keeps its value after the fault. */
        const double values[] = {cases[i].healthy, cases[i].faulty,
                                 cases[i].is_counter ? cases[i].faulty : cases[i].healthy};
        for (unsigned step = 0; step < 3; step++) {
            char codes[256] = "";
            value = values[step];
            metric_checks_sample(&checks, &registry, step * 600000);
            metric_checks_each(&checks, append_code, codes);
            assert_string_equal(codes, step == 1 ? cases[i].code : "");
        }

        metrics_remove(&metrics[0]);
        metrics_remove(&metrics[1]);
        metrics_close(&registry);
    }
}

static void check_sample(void *count, const struct sample *sample)
{
    ++*(unsigned *)count;
    assert_int_equal(sample->values[SAMPLE_RECORDS_IN], 14);
    assert_in_range(sample->values[SAMPLE_PRODUCE_P50_US], 100, 113);
    assert_in_range(sample->values[SAMPLE_PRODUCE_P99_US], 9000, 10200);
}

TEST(test_history_merges_shares_and_keeps_an_hour)
{
    static struct history_ring ring;
    struct histogram fast = {0}, slow = {0};
    struct sample share = {1800000000000, {7}};
    unsigned count = 0;
    fast.counts[histogram_bucket_of(100000)] = 90;
    slow.counts[histogram_bucket_of(9000000)] = 10;
    for (int i = 0; i < 2 * HISTORY_SAMPLES; i++) {
        share.time_ms += HISTORY_INTERVAL_MS;
        history_ring_add(&ring, share.time_ms - 1, &share, fast.counts, HISTOGRAM_BUCKETS);
        history_ring_add(&ring, share.time_ms + 1, &share, slow.counts, HISTOGRAM_BUCKETS);
        history_ring_add(&ring, share.time_ms + 60000, &share, slow.counts, HISTOGRAM_BUCKETS);
    }
    history_ring_each(&ring, share.time_ms, share.time_ms - 1, check_sample, &count);
    assert_int_equal(count, 0);
    history_ring_each(&ring, share.time_ms + HISTORY_SETTLE_MS, 0, check_sample, &count);
    assert_int_equal(count, HISTORY_SAMPLES);
}
