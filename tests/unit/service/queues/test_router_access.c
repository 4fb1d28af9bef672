/* Tests the rights and quotas that the queue router applies. */
#include "node/service/access/access_admin.h"
#include "node/service/data/partition_query.h"
#include "node/service/removal/stream_query.h"
#include "proto/queue/import.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_fixture.h"

#include "tests/runner/c_test.h"

enum { SEED = 11 };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct test_receiver *const r = &f.receivers[0], *const second = &f.receivers[1];

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, true);
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static struct visitor alice;
static struct call_outcome outcome;

static void on_changed(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void add_rule(struct acl rule)
{
    struct admin_req req = {0};
    admin_create_acls(&f.at[f.follower].session, &req, &rule, 1, on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static void allow(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    add_rule(alice_may(operation, resource, name));
}

static void deny(enum acl_operation operation, enum acl_resource resource, const char *name)
{
    struct acl rule = alice_may(operation, resource, name);
    rule.permission = ACL_DENY;
    add_rule(rule);
}

static void declare_for_alice(const char *settings)
{
    router_fixture_declare(&f, settings);
    visitor_init(&alice, cluster, f.follower, "alice");
    publisher_destroy(p->publisher);
    test_publisher_open(p, &alice, (struct publisher_options){0});
}

static int publish(const char *exchange, const char *routing_key)
{
    test_publish_one(p, (struct publication){.exchange = exchange, .routing_key = routing_key});
    return test_publisher_await(p);
}

TEST(test_publish_needs_write_on_exchange_or_queue)
{
    declare_for_alice("");
    visitor_bind(&f.at[0], "amq.direct", "q", "rk");
    assert_int_equal(publish("", "q"), ERR_QUEUE_DENIED);
    assert_int_equal(publish("absent", "rk"), ERR_EXCHANGE_DENIED);
    assert_int_equal(publish("", REPLY_ADDRESS_PREFIX "1.token"), 0);
    allow(ACL_WRITE, ACL_EXCHANGE, "amq.direct");
    assert_int_equal(publish("amq.direct", "rk"), 0);
    allow(ACL_WRITE, ACL_QUEUE, "q");
    assert_int_equal(publish("", "q"), 0);
    test_publish_one(p, (struct publication){.routing_key = "q",
                                             .hidden_keys = (const char *[]){"other"},
                                             .hidden_key_count = 1});
    assert_int_equal(test_publisher_await(p), ERR_QUEUE_DENIED);
    deny(ACL_WRITE, ACL_QUEUE, "q");
    assert_int_equal(publish("", "q"), ERR_QUEUE_DENIED);
    assert_int_equal(visitor_describe(&f.at[0], f.queue_id).ready, 2);
}

static int import(const char *exchange, const char *routing_key)
{
#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)value, sizeof(value) - 1                              \
    }
    static const struct record_header headers[] = {
        HEADER(HEADER_EXCHANGE, "amq.direct"), HEADER(HEADER_ROUTING_KEY, "rk"), HEADER(HEADER_CC, "other"),
        HEADER(HEADER_USER, "bob"), HEADER(HEADER_IMPORT, "")};
#undef HEADER
    test_publish_one(p, (struct publication){.exchange = exchange,
                                             .routing_key = routing_key,
                                             .record = {.headers = headers, .header_count = 5}});
    return test_publisher_await(p);
}

TEST(test_import_needs_alter_on_cluster_and_reaches_one_queue_with_its_origin)
{
    declare_for_alice("");
    uint64_t other = visitor_declare(&f.at[0], "other", "");
    visitor_bind(&f.at[0], "amq.direct", "other", "rk");
    allow(ACL_WRITE, ACL_QUEUE, "other");
    allow(ACL_WRITE, ACL_EXCHANGE, "amq.direct");
    assert_int_equal(import("", "other"), ERR_CLUSTER_DENIED);
    allow(ACL_ALTER, ACL_CLUSTER, ACL_CLUSTER_NAME);
    assert_int_equal(import("", "q"), ERR_QUEUE_DENIED);
    assert_int_equal(import("amq.direct", "rk"), ERR_INVALID_ARGUMENT);
    allow(ACL_WRITE, ACL_QUEUE, "q");
    assert_int_equal(import("", "q"), 0);
    test_consume(r, &f.at[0], f.queue_id, 0);
    test_receiver_expect(r, 1);
    assert_string_equal(
        r->last_record,
        ";flotilla-exchange=amq.direct;flotilla-routing-key=rk;flotilla-cc=other;flotilla-user=bob");
    assert_int_equal(visitor_describe(&f.at[0], other).ready, 0);
}

TEST(test_publish_to_attached_queue_needs_no_right_on_topic)
{
    struct client c;
    uint8_t id[TOPIC_ID_SIZE];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", 1, 3, id);
    client_close(&c);
    declare_for_alice("topic=t");
    allow(ACL_WRITE, ACL_QUEUE, "q");
    assert_int_equal(publish("", "q"), 0);
}

static void on_queried(struct partition_query *query, int status)
{
    (void)query;
    outcome = (struct call_outcome){true, status};
}

TEST(test_topic_publish_and_queries_need_their_rights)
{
    static const enum acl_operation operations[] = {ACL_DESCRIBE, ACL_WRITE, ACL_READ, ACL_DELETE};
    struct partition_query query = {.topic = "t"};
    struct admin_req req = {0};
    declare_for_alice("");
    const struct topic_config_entry limit = {.name = "retention.messages", .value = "100"};
    const struct stream_request purge = stream_request_of(STREAM_PURGE, NULL);
    admin_create_topic(&f.at[f.follower].session, &req,
                       &(struct topic_spec){.name = "t", .config = &limit, .config_count = 1}, on_changed);
    assert_int_equal(await_call(cluster, &outcome), 0);
    for (unsigned granted = 0; granted <= 4; granted++) {
        if (granted > 0)
            allow(operations[granted - 1], ACL_TOPIC, "t");
        router_fixture_run(&f, SETTLE_MS);
        partition_query_describe(&alice.session, &query, on_queried);
        assert_int_equal(await_call(cluster, &outcome), granted > 0 ? 0 : ERR_TOPIC_DENIED);
        test_publish_one(p, (struct publication){.routing_key = "", .topic.name = "t"});
        assert_int_equal(test_publisher_await(p), granted > 1 ? 0 : ERR_TOPIC_DENIED);
        partition_query_read(&alice.session, &query, 0, on_queried);
        assert_int_equal(await_call(cluster, &outcome), granted > 2 ? 0 : ERR_TOPIC_DENIED);
        stream_query_start(&alice.session, &query, &purge, on_queried);
        assert_int_equal(await_call(cluster, &outcome), granted > 3 ? 0 : ERR_TOPIC_DENIED);
    }
    for (unsigned node = 0; node < LOCAL_NODES_MAX; node++) {
        struct session internal;
        session_init_internal(&internal, f.at[node].session.sessions);
        partition_query_describe(&internal, &query, on_queried);
        assert_int_equal(await_call(cluster, &outcome), 0);
    }
}

TEST(test_receiver_ends_when_read_is_revoked)
{
    declare_for_alice("");
    test_receiver_open(r, &alice, (struct receiver_options){.queue_id = f.queue_id});
    assert_int_equal(r->end_status, ERR_QUEUE_DENIED);
    test_receiver_close(r);
    allow(ACL_ALL, ACL_QUEUE, "q");
    test_consume(r, &alice, f.queue_id, 0);
    assert_int_equal(publish("", "q"), 0);
    test_receiver_expect(r, 1);
    deny(ACL_READ, ACL_QUEUE, "q");
    AWAIT(r->end_status == ERR_QUEUE_DENIED);
    assert_int_equal(publish("", "q"), 0);
    test_consume(second, &f.at[0], f.queue_id, 0);
    test_receiver_expect(second, 2);
    assert_int_equal(r->count, 1);
}

static int scan(enum scan_action action, uint64_t target_queue_id)
{
    struct inspect_req req = {.data = &outcome};
    queue_scan(&alice.session, &req, f.queue_id,
               &(struct scan){.action = action, .max_messages = 1, .target_queue_id = target_queue_id},
               on_inspected);
    return await_call(cluster, &outcome);
}

static int purge(void)
{
    struct inspect_req req = {.data = &outcome};
    queue_purge(&alice.session, &req, f.queue_id, on_inspected);
    return await_call(cluster, &outcome);
}

static int seek(void)
{
    struct inspect_req req = {.data = &outcome};
    queue_seek(&alice.session, &req, f.queue_id, 0, 0, on_inspected);
    return await_call(cluster, &outcome);
}

TEST(test_seek_needs_read_on_queue_and_topic)
{
    struct client c;
    uint8_t id[TOPIC_ID_SIZE];
    local_nodes_connect(cluster, 0, &c);
    create_topic(&c, "t", 1, 3, id);
    client_close(&c);
    declare_for_alice("topic=t");
    assert_int_equal(seek(), ERR_QUEUE_DENIED);
    allow(ACL_READ, ACL_QUEUE, "q");
    assert_int_equal(seek(), ERR_TOPIC_DENIED);
    allow(ACL_READ, ACL_TOPIC, "t");
    assert_int_equal(seek(), 0);
}

TEST(test_inspection_needs_the_right_of_its_action)
{
    declare_for_alice("");
    uint64_t target = visitor_declare(&f.at[0], "target", "");
    assert_int_equal(scan(SCAN_COUNT, 0), ERR_QUEUE_DENIED);
    allow(ACL_READ, ACL_QUEUE, "q");
    assert_int_equal(scan(SCAN_COUNT, 0), 0);
    assert_int_equal(scan(SCAN_DISCARD, 0), ERR_QUEUE_DENIED);
    assert_int_equal(purge(), ERR_QUEUE_DENIED);
    assert_int_equal(scan(SCAN_REDRIVE, target), ERR_QUEUE_DENIED);
    allow(ACL_DELETE, ACL_QUEUE, "q");
    allow(ACL_WRITE, ACL_QUEUE, "target");
    assert_int_equal(scan(SCAN_DISCARD, 0), 0);
    assert_int_equal(purge(), 0);
    assert_int_equal(scan(SCAN_REDRIVE, target), 0);
}

enum { QUOTA_BYTES_PER_S = 100000 };

TEST(test_publisher_over_quota_is_full_for_a_while)
{
    router_fixture_declare(&f, "");
    f.at[f.follower].session.service->sessions.quotas[QUOTA_PRODUCE].default_bytes_per_s = QUOTA_BYTES_PER_S;
    p->padding = 4 * QUOTA_BYTES_PER_S;
    test_publish(p, "q", 1);
    test_publisher_confirm(p);
    assert_true(publisher_is_full(p->publisher));
    AWAIT(p->writable_calls == 1);
}

TEST(test_consumer_over_quota_is_slowed)
{
    router_fixture_declare(&f, "");
    f.at[f.follower].session.service->sessions.quotas[QUOTA_FETCH].default_bytes_per_s = QUOTA_BYTES_PER_S;
    p->padding = QUOTA_BYTES_PER_S / 10;
    test_publish(p, "q", 100);
    test_consume(r, &f.at[f.follower], f.queue_id, 0);
    router_fixture_run(&f, 4000);
    assert_in_range(r->count, 30, 70);
    test_receiver_expect_in_order(r, 100);
}
