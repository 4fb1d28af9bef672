/* Tests publishes, dead letters and redrives to queues with contracts, on three simulated nodes. */
#include "node/cluster/cluster.h"
#include "node/service/schemas/registry.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 110 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct call_outcome outcome;
static struct inspect_req scan_req;
static struct error scan_error;
static unsigned node;         /* The publisher's node. */
static struct visitor *admin; /* At the controller, which is another node. */
static uint64_t checked, plain;
static int32_t schema_id;
static char listed[RECORDED_MAX];

static void on_registered(struct registry_call *req, const struct registry_result *result)
{
    (void)req;
    assert_int_equal(result->status, 0);
    schema_id = result->entries[0].id;
    outcome = (struct call_outcome){true, 0};
}

static void register_schema(const char *subject, const char *text)
{
    const struct registry_request request = {REGISTRY_REGISTER, subject,
                                             .schema = {"JSON", text, .size = strlen(text)}};
    struct registry_call call = {0};
    registry_submit(&admin->session, &call, &request, on_registered);
    await_call(cluster, &outcome);
}

/* The queue "checked" accepts digits, and no letters. Both queues are bound to amq.fanout. */
static int set_up(void **state)
{
    router_fixture_open(&f, SEED, false);
    const struct cluster *first = f.at[0].session.service->cluster;
    AWAIT(cluster_controller(first) != 0);
    unsigned controller = cluster_controller(first) - 1;
    admin = &f.at[controller];
    node = (controller + 1) % LOCAL_NODES_MAX;
    register_schema("checked-value", "{\"type\":\"integer\"}");
    checked = visitor_declare(admin, "checked", "schema-validation=payload");
    plain = visitor_declare(admin, "plain", "");
    visitor_bind(&f.at[node], "amq.fanout", "plain", "");
    visitor_bind(&f.at[node], "amq.fanout", "checked", "");
    test_publisher_open(p, &f.at[node], (struct publisher_options){0});
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static void close_publisher(void)
{
    publisher_destroy(p->publisher);
    p->publisher = NULL;
}

static void reopen_publisher(struct publisher_options options)
{
    close_publisher();
    test_publisher_open(p, &f.at[node], options);
}

#define FANOUT ""

static void publish_body(const char *queue, const void *body, size_t size)
{
    p->sent++;
    publisher_send(p->publisher, &(struct publication){strcmp(queue, FANOUT) == 0 ? "amq.fanout" : "", queue,
                                                       .record = {.value = body, .value_size = size}});
}

/* Sends each character as a message. */
static void publish(const char *queue, const char *bodies)
{
    for (; *bodies != '\0'; bodies++)
        publish_body(queue, bodies, 1);
}

static void on_listed(struct inspect_req *req, const struct scanned_message *m)
{
    (void)req;
    strncat(listed, (const char *)m->record.value + m->record.value_size - 1, 1);
}

static void on_scanned(struct inspect_req *req, int status)
{
    error_copy(&scan_error, req->error);
    on_inspected(req, status);
}

static void start_scan(uint64_t queue_id, const struct scan *scan)
{
    scan_req.data = &outcome;
    queue_scan(&f.at[node].session, &scan_req, queue_id, scan, on_scanned);
}

static int scan_all(uint64_t queue_id, struct scan scan)
{
    for (;; scan.cursor = scan_req.cursor) {
        start_scan(queue_id, &scan);
        int status = await_call(cluster, &outcome);
        if (status != 0 || scan_req.is_complete)
            return status;
    }
}

/* Returns the last byte of each message. */
static const char *content(uint64_t queue_id)
{
    router_fixture_run(&f, SETTLE_MS);
    listed[0] = '\0';
    assert_int_equal(scan_all(queue_id, (struct scan){SCAN_LIST, .each = on_listed}), 0);
    return listed;
}

static double held_bytes(void)
{
    return local_nodes_metric(cluster, node, "flotilla_queue_publish_bytes");
}

TEST(test_violation_is_declined_and_others_keep_their_order)
{
    publish(FANOUT, "1x2");
    publish("missing", "3");
    publish("plain", "y");
    publish(FANOUT, "4");
    publish_body("checked", NULL, 0);
    test_publisher_await(p);
    const int expected[] = {0, 0, 0, 0, 0, 0, ERR_CONTRACT_VIOLATED};
    assert_memory_equal(p->status, expected, sizeof expected);
    assert_string_equal(content(checked), "124");
    assert_string_equal(content(plain), "1x2y4");
    assert_int_equal(visitor_describe(admin, checked).dead_lettered, 1);
    const struct metadata *m = cluster_metadata(f.at[node].session.service->cluster);
    assert_string_equal(content(metadata_queue(m, VHOST_DEFAULT, "checked.dead")->id), "x");

    reopen_publisher((struct publisher_options){.stops_at_error = true});
    publish("checked", "5x6");
    assert_int_equal(test_publisher_await(p), ERR_CANCELED);
    assert_string_equal(content(checked), "1245");
    assert_true(held_bytes() == 0);
}

TEST(test_level_id_checks_only_the_prefix)
{
    uint64_t ids = visitor_declare(admin, "ids", "schema-validation=id schema-subject=checked-value");
    const unsigned char known[] = {0, 0, 0, 0, (unsigned char)schema_id, 'x'},
                        unknown[] = {0, 0, 0, 1, 0, '1'};
    publish_body("ids", unknown, sizeof unknown);
    publish("ids", "2");
    publish_body("ids", known, sizeof known);
    assert_int_equal(test_publisher_await(p), 0);
    publish_body("ids", known, sizeof known);
    publish_body("checked", known, sizeof known);
    assert_int_equal(test_publisher_await(p), ERR_CONTRACT_VIOLATED);
    assert_string_equal(content(ids), "xx");
}

TEST(test_destroyed_publisher_stores_more_messages_than_fit_one_check)
{
    char bodies[1501] = "";
    for (size_t i = 0; i < sizeof bodies - 1; i++)
        bodies[i] = (char)('0' + i % 7);
    publish(FANOUT, bodies);
    publish(FANOUT, "x");
    close_publisher();
    AWAIT(held_bytes() == 0);
    assert_string_equal(content(checked), bodies);
}

static void on_bound(struct definition_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

/* In the next four tests, a violation on an isolated node keeps its check waiting for the controller. */

TEST(test_message_is_checked_for_a_queue_that_was_bound_during_its_check)
{
    register_schema("small-value", "{\"type\":\"integer\",\"maximum\":5}");
    uint64_t small = visitor_declare(&f.at[node], "small", "schema-validation=payload");
    sim_host_isolate(cluster->hosts[node]);
    publish(FANOUT, "x91");
    struct definition_req req = {0};
    const struct binding_meta binding = {.source = "amq.fanout", .destination = "small", .routing_key = ""};
    binding_add(&admin->session, &req, VHOST_DEFAULT, &binding, on_bound);
    router_fixture_run(&f, 100);
    sim_host_rejoin(cluster->hosts[node]);
    assert_int_equal(await_call(cluster, &outcome), 0);
    assert_int_equal(test_publisher_await(p), 0);
    assert_string_equal(content(small), "1");
}

TEST(test_message_times_out_during_its_check)
{
    reopen_publisher((struct publisher_options){.timeout_ms = 100});
    sim_host_isolate(cluster->hosts[node]);
    publish(FANOUT, "x1");
    assert_int_equal(test_publisher_await(p), ERR_TIMED_OUT);
    assert_true(held_bytes() > 0);
    publish(FANOUT, "2");
    sim_host_rejoin(cluster->hosts[node]);
    assert_int_equal(test_publisher_await(p), 0);
    assert_string_equal(content(checked), "2");
    assert_true(held_bytes() == 0);
}

TEST(test_undecided_message_does_not_stop_its_publisher)
{
    reopen_publisher((struct publisher_options){.stops_at_error = true});
    sim_host_isolate(cluster->hosts[node]);
    publish_body(FANOUT, "\0\0\0\1\0", SCHEMA_PREFIX_SIZE);
    assert_int_equal(test_publisher_await(p), ERR_NOT_ENOUGH_REPLICAS);
    sim_host_rejoin(cluster->hosts[node]);
    publish(FANOUT, "1");
    assert_int_equal(test_publisher_await(p), 0);
}

TEST(test_node_stops_during_a_check)
{
    sim_host_isolate(cluster->hosts[node]);
    publish(FANOUT, "x");
    router_fixture_run(&f, 20);
    publish(FANOUT, "1");
    assert_int_equal(p->completed, 0);
    close_publisher();
    local_nodes_stop_node(cluster, node, false);
}

TEST(test_dead_letter_is_not_checked)
{
    visitor_declare(admin, "expiring", "ttl=0 dead-letter-queue=checked");
    publish("expiring", "x");
    test_publisher_confirm(p);
    assert_string_equal(content(checked), "x");
}

TEST(test_redrive_stops_at_a_violation_unless_it_is_leased)
{
    const struct scan redrive = {SCAN_REDRIVE, .max_messages = 2, .target_queue_id = checked};
    publish("plain", "123");
    publish_body("plain", "xxxx", 4); /* The test receiver reads four bytes. */
    publish("plain", "456");
    test_publisher_confirm(p);
    assert_int_equal(scan_all(plain, redrive), ERR_CONTRACT_VIOLATED);
    assert_non_null(strstr(scan_error.message, "message 0:3"));
    assert_string_equal(content(checked), "123");
    assert_string_equal(content(plain), "x456");

    for (unsigned ms = 0; ms < 8; ms++) {
        start_scan(plain, &redrive);
        router_fixture_run(&f, ms);
        async_cancel(&scan_req.async);
        assert_int_not_equal(await_call(cluster, &outcome), 0);
    }

    test_consume(&f.receivers[0], admin, plain, 1);
    test_receiver_expect(&f.receivers[0], 1);
    assert_int_equal(scan_all(plain, redrive), 0);
    assert_string_equal(content(checked), "123456");
}
