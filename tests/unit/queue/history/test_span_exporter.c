/* Tests what a slow, absent or rejecting collector costs, and the limit on the messages that are followed. */
#include "node/base/metrics_read.h"
#include "node/cluster/metadata/queues/metadata_queues.h"
#include "node/queue/history/span_exporter.h"
#include "node/queue/history/span_tracker.h"
#include "proto/util/units.h"
#include "tests/sim/env/env_sim.h"
#include "tests/sim/env/sim_bucket.h"
#include <stdio.h>
#include <unistd.h>

#include "tests/runner/c_test.h"

static struct {
    struct sim *sim;
    struct metrics metrics;
    struct logger *logger;
    struct node_config config;
    struct span_exporter *exporter;
    unsigned status, requests;
} f;

static unsigned collect(void *data, const void *body, size_t size)
{
    (void)data;
    (void)body;
    assert_true(size < 1024 * 1024);
    f.requests++;
    return f.status;
}

static void run(uint64_t ms)
{
    sim_run_for(f.sim, ms * NS_PER_MS);
}

static uint64_t metric(const char *name)
{
    double value;
    assert_true(metrics_read(&f.metrics, name, NULL, &value));
    return (uint64_t)value;
}

static void add(size_t count)
{
    static char error[400];
    memset(error, 'e', sizeof error);
    while (count-- > 0)
        span_exporter_add(f.exporter,
                          &(struct span){.name = "s", .has_failed = true, .error = {error, sizeof error}});
}

static void on_closed(void *data)
{
    (void)data;
    f.exporter = NULL;
}

static int64_t wall_ms(void *data)
{
    (void)data;
    return 0;
}

static int set_up(void **)
{
    struct error error;
    f.sim = sim_create(1);
    f.status = 200;
    f.requests = 0;
    f.logger = logger_create(STDERR_FILENO, 1, LOG_ERROR, wall_ms, NULL);
    metrics_init(&f.metrics);
    sim_set_collector(f.sim, collect, NULL);
    snprintf(f.config.otlp_endpoint, sizeof f.config.otlp_endpoint, SIM_COLLECTOR_URL);
    return span_exporter_create(sim_host_env(sim_host_create(f.sim, "n1")), &f.config, f.logger, &f.metrics,
                                &f.exporter, &error);
}

static int tear_down(void **)
{
    if (f.exporter != NULL)
        span_exporter_close(f.exporter, on_closed, NULL);
    run(2000);
    assert_null(f.exporter);
    metrics_close(&f.metrics);
    logger_destroy(f.logger);
    sim_destroy(f.sim);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_absent_collector_costs_a_bounded_buffer_and_every_span_is_counted)
{
    enum { SPANS = 50000 };
    f.status = 0;
    add(SPANS);
    run(200000);
    assert_in_range(metric("flotilla_spans_buffered_bytes"), 1, 8 * 1024 * 1024);
    assert_in_range(f.requests, 8, 16);
    f.status = 200;
    run(200000);
    assert_int_equal(metric("flotilla_spans_buffered_bytes"), 0);
    assert_in_range(metric("flotilla_spans_exported_total"), SPANS / 4, SPANS / 2);
    assert_int_equal(metric("flotilla_spans_exported_total") + metric("flotilla_spans_dropped_total"), SPANS);
}

TEST(test_permanent_rejection_is_not_repeated)
{
    f.status = 400;
    add(3);
    run(60000);
    assert_int_equal(f.requests, 1);
    assert_int_equal(metric("flotilla_spans_dropped_total"), 3);
}

TEST(test_close_sends_the_remaining_spans)
{
    add(1);
    span_exporter_close(f.exporter, on_closed, NULL);
    run(2000);
    assert_int_equal(f.requests, 1);
}

static void apply(struct span_tracker *t, struct message_event e, bool leads)
{
    static const struct span_ids ids;
    struct bytes encoded = {0};
    e.parent = (struct event_text){(const char *)&ids, sizeof ids};
    message_event_encode(&e, &encoded);
    span_tracker_apply(t, &(struct queue_meta){.vhost = "/", .name = "q"},
                       &(struct stored_event){.data = encoded.data, .size = encoded.size}, leads);
    bytes_close(&encoded);
}

TEST(test_new_leader_exports_a_delivery_unless_it_has_missed_events)
{
    struct span_tracker *t = span_tracker_create(f.exporter);
    for (int64_t offset = 0; offset < 2; offset++)
        apply(t, (struct message_event){MESSAGE_SAMPLED, offset, offset + 1, .other_ms = 1}, false);
    apply(t, (struct message_event){MESSAGE_DELIVERED, 0, 2, 10, .deliveries = 1}, false);
    apply(t, (struct message_event){MESSAGE_ENDED, 0, 1, 20, .deliveries = 1}, true);
    apply(t, (struct message_event){MESSAGE_ENDED, 1, 2, 20, .deliveries = 2}, true);
    run(1000);
    assert_int_equal(metric("flotilla_spans_exported_total"), 1);
    span_tracker_destroy(t);
}

TEST(test_messages_beyond_the_limit_are_counted_as_drops)
{
    enum { MESSAGES = 40000 };
    struct span_tracker *t = span_tracker_create(f.exporter);
    for (int64_t offset = 0; offset < MESSAGES; offset++)
        apply(t, (struct message_event){MESSAGE_SAMPLED, offset, offset + 1, .other_ms = 1}, true);
    assert_in_range(metric("flotilla_spans_dropped_total"), 1, MESSAGES / 2);
    apply(t, (struct message_event){MESSAGE_ENDED, 0, INT64_MAX, .time_ms = 20}, true);
    run(60000);
    assert_int_equal(metric("flotilla_spans_exported_total") + metric("flotilla_spans_dropped_total"),
                     MESSAGES);
    span_tracker_destroy(t);
}
