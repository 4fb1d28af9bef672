/* Tests how the metrics of a host's cores are merged. */
#include "node/monitor/metrics/metric_merge.h"
#include "node/monitor/metrics/metric_rules.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define FAMILY(name, type)      "# HELP flotilla_" name " Text.\n# TYPE flotilla_" name " " type "\n"
#define PAGE(name, type, value) FAMILY(name, type) "flotilla_" name " " value "\n"

static struct metric_merge table;
static struct bytes page;

static void update(uint32_t core, const char *text)
{
    metric_merge_update(&table, core, text, strlen(text));
}

static const char *print(void)
{
    bytes_close(&page);
    bytes_init(&page);
    metric_merge_print(&table, &page);
    bytes_append(&page, "", 1);
    return (const char *)page.data;
}

static int tear_down(void **)
{
    metric_merge_close(&table);
    return 0;
}

TEST_FIXTURE(NULL, tear_down);

TEST(test_gauges_follow_their_rules)
{
    update(2, PAGE("clock_trusted", "gauge", "0") PAGE("disk_free_bytes", "gauge", "90")
                  PAGE("disk_slow", "gauge", "1") PAGE("groups", "gauge", "4")
                      PAGE("throttle_rate_bytes_per_second", "gauge", "10"));
    update(0, PAGE("clock_trusted", "gauge", "1") PAGE("disk_free_bytes", "gauge", "100")
                  PAGE("disk_slow", "gauge", "0") PAGE("groups", "gauge", "0.5")
                      PAGE("throttle_rate_bytes_per_second", "gauge", "30"));
    assert_string_equal(print(), PAGE("clock_trusted", "gauge", "0") PAGE("disk_free_bytes", "gauge", "100")
                                     PAGE("disk_slow", "gauge", "1") PAGE("groups", "gauge", "4.5")
                                         PAGE("throttle_rate_bytes_per_second", "gauge", "20"));
}

TEST(test_unknown_value_makes_only_a_sum_unknown)
{
    update(0, PAGE("consumer_lag_records", "gauge", "NaN") PAGE("groups", "gauge", "NaN"));
    update(1, PAGE("consumer_lag_records", "gauge", "7") PAGE("groups", "gauge", "7"));
    assert_string_equal(print(), PAGE("consumer_lag_records", "gauge", "7") PAGE("groups", "gauge", "NaN"));
}

TEST(test_counter_keeps_what_a_core_counted_before_it_restarted_or_left)
{
    update(0, PAGE("fetches_total", "counter", "5") PAGE("groups", "gauge", "1"));
    update(1, PAGE("fetches_total", "counter", "100") PAGE("groups", "gauge", "1"));
    assert_string_equal(print(), PAGE("fetches_total", "counter", "105") PAGE("groups", "gauge", "2"));
    update(1, PAGE("fetches_total", "counter", "2") PAGE("groups", "gauge", "0"));
    assert_string_equal(print(), PAGE("fetches_total", "counter", "107") PAGE("groups", "gauge", "1"));
    update(1, PAGE("fetches_total", "counter", "3") PAGE("groups", "gauge", "9"));
    update(1, "");
    assert_string_equal(print(), PAGE("fetches_total", "counter", "108") PAGE("groups", "gauge", "1"));
}

#define RECORDS(value) FAMILY("in_total", "counter") "flotilla_in_total{topic=\"a b\"} " value "\n"

TEST(test_series_continues_on_another_core_and_ends_with_the_last)
{
    update(0, RECORDS("40"));
    assert_string_equal(print(), RECORDS("40"));
    update(0, "");
    update(1, RECORDS("2"));
    assert_string_equal(print(), RECORDS("42"));
    update(1, "");
    assert_string_equal(print(), "");
}

/* These counters are replicated, so a new leader continues with the value of the old one. */
TEST(test_totals_of_a_queue_do_not_grow_when_its_leader_changes_cores)
{
    static const char *const pages[] = {
        PAGE("queue_acknowledged_total", "counter", "7"), PAGE("queue_dead_lettered_total", "counter", "7"),
        PAGE("queue_dropped_total", "counter", "7"),      PAGE("queue_expired_total", "counter", "7"),
        PAGE("queue_lost_total", "counter", "7"),         PAGE("queue_retried_total", "counter", "7")};
    for (size_t i = 0; i < sizeof(pages) / sizeof(pages[0]); i++) {
        update(0, pages[i]);
        update(1, pages[i]);
        assert_string_equal(print(), pages[i]);
        update(0, "");
        assert_string_equal(print(), pages[i]);
        update(1, "");
    }
}

TEST(test_scrub_pass_of_every_core_is_one_pass_of_the_host)
{
    update(0, PAGE("scrub_passes_total", "counter", "1"));
    update(1, PAGE("scrub_passes_total", "counter", "1"));
    assert_string_equal(print(), PAGE("scrub_passes_total", "counter", "1"));
}

#define HISTOGRAM(small, all, sum)                                                                           \
    FAMILY("t", "histogram")                                                                                 \
    "flotilla_t_bucket{le=\"1\"} " small "\nflotilla_t_bucket{le=\"+Inf\"} " all "\nflotilla_t_sum " sum     \
    "\nflotilla_t_count " all "\n"

TEST(test_histograms_are_summed_by_bucket)
{
    update(0, HISTOGRAM("1", "2", "2.25"));
    update(1, HISTOGRAM("0", "3", "9.5"));
    assert_string_equal(print(), HISTOGRAM("1", "5", "11.75"));
}

#define STALLS FAMILY("event_loop_stalls_total", "counter")
#define RATIO                                                                                                \
    FAMILY("event_loop_utilization_ratio", "gauge")                                                          \
    "flotilla_event_loop_utilization_ratio{core=\"1\"} "                                                     \
    "0.5\n"

TEST(test_series_of_a_loop_have_one_core_label)
{
    update(0, STALLS "flotilla_event_loop_stalls_total 1\n");
    update(1, STALLS "flotilla_event_loop_stalls_total{cause=\"x\"} 2\n" RATIO);
    assert_string_equal(print(), STALLS "flotilla_event_loop_stalls_total{core=\"0\"} 1\n"
                                        "flotilla_event_loop_stalls_total{core=\"1\",cause=\"x\"} 2\n" RATIO);
}

static const char *read_metrics_page(void)
{
    static char text[256 * 1024];
    FILE *file = fopen(GOLDEN_DIR "/../../docs/reference/metrics.md", "r");
    assert_non_null(file);
    assert_true(fread(text, 1, sizeof(text) - 1, file) > 0);
    fclose(file);
    return text;
}

TEST(test_no_gauge_of_the_backup_is_summed)
{
    char name[128], type[16];
    for (const char *at = read_metrics_page(); (at = strstr(at + 1, "| `flotilla_backup_")) != NULL;) {
        assert_int_equal(sscanf(at, "| `%127[^`]` | %15s", name, type), 2);
        if (strcmp(type, "gauge") == 0 && metric_rule_of(name) == RULE_SUM)
            fail_msg("%s describes the cluster, and needs a rule", name);
    }
}

/* A metric that is renamed without its rule would be summed. */
TEST(test_every_rule_names_a_documented_metric)
{
    const char *text = read_metrics_page();
    char name[128];
    for (const struct metric_rule_row *row = metric_rule_rows; row->name != NULL; row++) {
        snprintf(name, sizeof(name), "`flotilla_%s`", row->name);
        if (strstr(text, name) == NULL)
            fail_msg("there is no metric %s", name);
    }
}
