/* Tests that nothing that a subscriber controls fails a publish (decision 39). Alice subscribes, and an
 * administrator publishes and has the queue "q". */
#include "node/app/node_internal.h"
#include "node/cluster/metadata/queues/routing_budget.h"
#include "node/env/limit_usage.h"
#include "node/partition/internal.h"
#include "node/queue/dedup/id_check.h"
#include "node/service/access/access_admin.h"
#include "node/service/queue_router/router.h"
#include "node/service/queues/transactions/queue_transaction.h"
#include "proto/queue/binding_filter.h"
#include "tests/unit/support/access_node.h"
#include "tests/unit/support/router_fixture.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { SEED = 5, BODY_BYTES = 600 * 1024 /* Each such message has its own batch. */ };

static struct router_fixture f;
static struct local_nodes *const cluster = &f.cluster;
static struct test_publisher *const p = &f.publishers[0];
static struct visitor alice, *admin;
static struct call_outcome outcome;
static struct definition_req definition;
static unsigned char body[BODY_BYTES];
static struct record_header headers[2];
static struct publication message;

static void on_granted(struct admin_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void on_defined(struct definition_req *req, int status)
{
    (void)req;
    outcome = (struct call_outcome){true, status};
}

static void on_committed(void *data, int status, const char *text)
{
    (void)data, (void)text;
    outcome = (struct call_outcome){true, status};
}

static struct record_header header(const char *name, const char *value)
{
    return (struct record_header){name, strlen(name), (const unsigned char *)value, strlen(value)};
}

static void subscribe(struct visitor *v, struct binding_meta binding)
{
    binding_add(&v->session, &definition, VHOST_DEFAULT, &binding, on_defined);
    assert_int_equal(await_call(cluster, &outcome), 0);
}

static int set_up(void **state)
{
    router_fixture_open(&f, SEED, true);
    router_fixture_declare(&f, "");
    admin = &f.at[f.follower];
    visitor_init(&alice, cluster, f.follower, "alice");
    const struct acl rules[] = {alice_may(ACL_ALL, ACL_QUEUE, "*"), alice_may(ACL_ALL, ACL_EXCHANGE, "*"),
                                alice_may(ACL_READ, ACL_SCHEMA, "*")};
    struct admin_req req = {0};
    admin_create_acls(&admin->session, &req, rules, 3, on_granted);
    assert_int_equal(await_call(cluster, &outcome), 0);
    const struct record_header selector = header(BINDING_FILTER, "token LIKE 'a%'");
    subscribe(admin, (struct binding_meta){"amq.topic", "q", false, "a.*.c", &selector, 1});
    headers[0] = header("token", "a");
    headers[1] = header(HEADER_DEDUP_ID, "id");
    message = (struct publication){
        "amq.topic", "a.b.c",
        .record = {.value = body, .value_size = 8, .headers = headers, .header_count = 2}};
    *state = &f;
    return 0;
}

TEST_FIXTURE(set_up, router_fixture_tear_down);

static int publish(struct publication publication)
{
    p->sent++;
    publisher_send(p->publisher, &publication);
    return test_publisher_await(p);
}

static int commit(unsigned count)
{
    struct queue_transaction *t = queue_transaction_create(
        &admin->session, &(struct queue_transaction_options){"/", .committed = on_committed});
    for (unsigned i = 0; i < count; i++)
        assert_int_equal(queue_transaction_send(t, &message), 0);
    queue_transaction_commit(t);
    int status = await_call(cluster, &outcome);
    queue_transaction_destroy(t);
    return status;
}

static uint64_t declined(uint64_t queue_id)
{
    const struct queue_stats stats = visitor_describe(admin, queue_id);
    return stats.removed[QUEUE_RULE_DECLINED] + stats.dead_lettered;
}

static uint64_t all_declined(void)
{
    return (uint64_t)local_nodes_metric(cluster, f.follower, "flotilla_queue_publishes_declined_total");
}

static void assert_delivered(uint64_t count)
{
    assert_int_equal(visitor_describe(admin, f.queue_id).published, count);
    assert_int_equal(declined(f.queue_id), 0);
}

/* ---- settings and errors ---- */

/* A subscriber must decline exactly what it rejects when that is sent directly. Returns false if no queue can
 * have the value. */
static bool check_setting(const char *name, const char *value)
{
    const struct queue_setting setting = {name, value};
    const struct queue_declaration declaration = {VHOST_DEFAULT, "s", &setting, .setting_count = 1};
    queue_declare(&alice.session, &definition, &declaration, on_defined);
    if (await_call(cluster, &outcome) != 0)
        return false;
    uint64_t before = all_declined();
    const struct binding_meta binding = {"amq.topic", "s", .routing_key = "#"};
    binding_add(&alice.session, &definition, VHOST_DEFAULT, &binding, on_defined);
    assert_int_equal(await_call(cluster, &outcome), 0);
    struct publication direct = message;
    direct.exchange = "";
    direct.routing_key = "s";
    bool rejects = publish(direct) != 0;
    if (publish(message) != 0 || commit(1) != 0 || all_declined() != before + 2 * rejects)
        fail_msg("a subscriber with %s=%s fails a publish, or does not count it", name, value);
    queue_delete(&alice.session, &definition, VHOST_DEFAULT, "s", on_defined);
    await_call(cluster, &outcome);
    return true;
}

/* It tries the words that describe a setting's values, which include all choices, and then low values. */
TEST(test_no_setting_of_a_subscriber_fails_a_publish)
{
    const struct queue_setting_key *key;
    unsigned checked = 0;
    message.delay_ms = 1;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        char allowed[256], *rest = allowed;
        queue_setting_allowed(key, allowed, sizeof allowed);
        bool has_choices = strpbrk(allowed, "0123456789") == NULL;
        for (const char *value; has_choices && (value = strtok_r(rest, ", ", &rest)) != NULL;)
            checked += strcmp(value, key->default_value) != 0 && check_setting(key->name, value);
        checked += !has_choices && (check_setting(key->name, "1s") || check_setting(key->name, "1"));
    }
    assert_in_range(checked, 40, 200);
    assert_in_range(all_declined(), 10, 200);
    assert_delivered(2 * checked);
}

TEST(test_policy_of_a_subscriber_fails_only_a_direct_send)
{
    const struct queue_setting policy = {SETTING_ACCESS_POLICY,
                                         "{\"Statement\":{\"Effect\":\"Deny\",\"Principal\":\"*\",\"Action\":"
                                         "\"sqs:SendMessage\",\"Resource\":\"*\"}}"};
    uint64_t id = visitor_declare(&alice, "s", "");
    visitor_bind(&alice, "amq.topic", "s", "#");
    queue_alter(&alice.session, &definition, VHOST_DEFAULT, "s", &policy, 1, on_defined);
    assert_int_equal(await_call(cluster, &outcome), 0);
    publisher_destroy(p->publisher);
    test_publisher_open(p, &alice, (struct publisher_options){0});
    assert_int_equal(publish(message), 0);
    assert_int_equal(publish((struct publication){"", .routing_key = "s"}), ERR_QUEUE_DENIED);
    test_publish_one(p, (struct publication){"amq.topic", "alone", .is_mandatory = true});
    assert_int_equal(test_publisher_await(p), ERR_NO_ROUTE);
    assert_int_equal(declined(id), 1);
    assert_delivered(1);
}

static int rejection;
static uint64_t rejecting_log, other_rejecting_log;

static int reject_batch(void *data, uint64_t log_id, enum batch_purpose purpose, size_t size,
                        struct error *error)
{
    (void)data, (void)purpose, (void)size;
    return log_id == rejecting_log || log_id == other_rejecting_log ? error_set_code(error, rejection) : 0;
}

TEST(test_each_final_error_of_a_leader_is_counted_or_reported)
{
#define X(name, ...) ERR_##name,
    static const int errors[] = {ERROR_TABLE(X)};
#undef X
    uint64_t id = visitor_declare(&alice, "s", ""), count = 0;
    visitor_bind(&alice, "amq.topic", "s", "#");
    const struct metadata *m = cluster_metadata(admin->session.service->cluster);
    rejecting_log = queue_log_id(m, metadata_queue_by_id(m, id), 0);
    for (unsigned i = 0; i < cluster->count; i++)
        cluster->nodes[i]->service.broker->options.admit = reject_batch;
    for (size_t i = 0; i < sizeof errors / sizeof *errors; i++) {
        rejection = errors[i];
        if (error_class_of(rejection) == ERROR_BAD_ARGUMENT && rejection != ERR_UNKNOWN_QUEUE &&
            rejection != ERR_NO_ROUTE)
            count += publish(message) == 0;
        assert_int_equal(declined(id), count);
    }
    rejection = ERR_STORAGE_QUOTA_EXCEEDED;
    message.record.value_size = BODY_BYTES;
    assert_int_equal(publish(message), 0);
    assert_int_equal(commit(3), 0);
    assert_delivered(p->sent + 3);
    assert_int_equal(publish((struct publication){"", .routing_key = "s"}), rejection);
    rejection = ERR_NO_SPACE;
    assert_int_equal(publish(message), ERR_READ_ONLY);
    assert_int_equal(declined(id), count + 4);
    assert_int_equal(visitor_describe(admin, id).published, count + 4);
}

TEST(test_reject_publish_fails_a_commit_whose_declines_then_do_not_count)
{
    visitor_declare(&alice, "small", "max-message-bytes=1");
    visitor_declare(&alice, "full", "max-length=0 overflow=reject-publish");
    visitor_bind(&alice, "amq.topic", "small", "#");
    visitor_bind(&alice, "amq.topic", "full", "#");
    assert_int_equal(commit(1), ERR_QUEUE_FULL);
    assert_int_equal(all_declined(), 0);
    assert_int_equal(publish(message), ERR_QUEUE_FULL);
}

static void assert_result(int status)
{
    assert_int_equal(publish(message), status);
    assert_int_equal(commit(1), status);
}

static void exceed_quotas(uint64_t queue_id, uint64_t other_id)
{
    const struct metadata *m = cluster_metadata(admin->session.service->cluster);
    rejection = ERR_STORAGE_QUOTA_EXCEEDED;
    rejecting_log = queue_log_id(m, metadata_queue_by_id(m, queue_id), 0);
    other_rejecting_log = queue_log_id(m, metadata_queue_by_id(m, other_id), 0);
    for (unsigned i = 0; i < cluster->count; i++)
        cluster->nodes[i]->service.broker->options.admit = reject_batch;
}

TEST(test_direct_exchange_reports_why_no_queue_takes_a_message)
{
    uint64_t small = visitor_declare(&alice, "small", "max-message-bytes=1");
    uint64_t a = visitor_declare(&alice, "a", ""), b = visitor_declare(&alice, "b", "");
    visitor_bind(&alice, "amq.fanout", "small", "");
    message.exchange = "amq.fanout";
    assert_result(0);
    visitor_bind(&alice, "amq.direct", "small", "a.b.c");
    message.exchange = "amq.direct";
    assert_result(ERR_TOO_LARGE);
    assert_int_equal(declined(small), 2);
    exceed_quotas(a, b);
    visitor_bind(&alice, "amq.direct", "a", "a.b.c");
    assert_result(ERR_STORAGE_QUOTA_EXCEEDED);
    visitor_bind(&alice, "amq.direct", "b", "a.b.c");
    assert_result(ERR_STORAGE_QUOTA_EXCEEDED);
    visitor_bind(admin, "amq.direct", "q", "a.b.c");
    assert_result(0);
    assert_delivered(2);
}

TEST(test_own_storage_quota_fails_a_publish)
{
    visitor_declare(&alice, "s", "");
    visitor_bind(&alice, "amq.topic", "s", "#");
    exceed_quotas(f.queue_id, f.queue_id);
    assert_result(ERR_STORAGE_QUOTA_EXCEEDED);
    assert_delivered(0);
}

TEST(test_full_stream_of_another_user_declines_behind_a_topic_exchange)
{
    const struct acl rule = alice_may(ACL_ALL, ACL_TOPIC, "s");
    const struct topic_config_entry entries[] = {{.name = "retention.messages", .value = "1"},
                                                 {.name = "retention.discard", .value = "new"}};
    struct admin_req grant = {0}, change = {0};
    admin_create_acls(&admin->session, &grant, &rule, 1, on_granted);
    assert_int_equal(await_call(cluster, &outcome), 0);
    visitor_declare(&alice, "s", "stream=true");
    admin_alter_topic(&alice.session, &change,
                      &(struct topic_spec){.name = "s", .config = entries, .config_count = 2}, on_granted);
    assert_int_equal(await_call(cluster, &outcome), 0);
    visitor_bind(&alice, "amq.topic", "s", "#");
    message.record.header_count = 1;
    assert_int_equal(publish(message), 0);
    assert_result(0);
    assert_int_equal(all_declined(), 2);
    assert_delivered(3);

    visitor_bind(&alice, "amq.direct", "s", "k");
    visitor_bind(admin, "amq.direct", "q", "k");
    assert_int_equal(publish((struct publication){"amq.direct", .routing_key = "k"}), ERR_QUEUE_FULL);
    publisher_destroy(p->publisher);
    test_publisher_open(p, &alice, (struct publisher_options){0});
    assert_int_equal(publish(message), ERR_QUEUE_FULL);
}

/* ---- attached queues ---- */

/* ---- costs ---- */

TEST_WITH(test_thousands_of_simple_selectors_fit_at_any_rate, NULL, NULL)
{
    enum { SENDER = 1, SUBSCRIBER, SELECTORS = 5000, COST = 3000 };
    struct routing_budget budget = {0};
    for (unsigned i = 0; i < 20 * SELECTORS; i++) {
        if (i % SELECTORS == 0)
            routing_budget_begin(&budget, SENDER, 1);
        assert_true(routing_budget_left(&budget, SUBSCRIBER, ROUTING_FILTERS) >= COST);
        routing_budget_charge(&budget, SUBSCRIBER, ROUTING_FILTERS, COST);
    }
    routing_budget_close(&budget);
}

TEST(test_fan_out_beyond_a_limit_costs_only_its_user)
{
    for (char name[] = "a"; name[0] < 'a' + 6; name[0]++) {
        visitor_declare(&alice, name, "");
        visitor_bind(&alice, "amq.topic", name, "#");
    }
    for (unsigned i = 0; i < cluster->count; i++)
        limit_configure(local_nodes_env(cluster, i), LIMIT_TRANSACTION_PARTITIONS, 4);
    assert_int_equal(commit(1), 0);
    assert_int_equal(all_declined(), 3);
    ((struct node_config *)(uintptr_t)admin->session.service->config)->produce_bytes = 3 * BODY_BYTES;
    message.record.value_size = BODY_BYTES;
    assert_int_equal(publish(message), 0);
    assert_int_equal(all_declined(), 3 + 5);
    assert_delivered(2);
}

enum { FAN_OUT = 10, FAN_OUT_BYTES = 100000, COPIES_LIMIT_BYTES = (FAN_OUT + 1) * FAN_OUT_BYTES };

/* Returns a publisher of Alice. A message of FAN_OUT_BYTES then nearly fills the pool for copies. */
static struct test_publisher *prepare_fan_outs(void)
{
    for (char name[] = "a"; name[0] < 'a' + FAN_OUT - 1; name[0]++) {
        visitor_declare(&alice, name, "");
        visitor_bind(&alice, "amq.topic", name, "#");
    }
    ((struct node_config *)(uintptr_t)admin->session.service->config)->produce_bytes = COPIES_LIMIT_BYTES;
    assert_int_equal(publish(message), 0);
    test_publisher_open(&f.publishers[1], &alice,
                        (struct publisher_options){.blocked = test_publisher_on_blocked});
    return &f.publishers[1];
}

static void send_fan_out(struct test_publisher *publisher, size_t bytes)
{
    message.record.value_size = bytes;
    publisher->sent++;
    publisher_send(publisher->publisher, &message);
}

TEST(test_concurrent_fan_outs_wait_for_memory)
{
    enum { PUBLISHERS = 12 };
    static struct test_publisher publishers[PUBLISHERS];
    const struct service *service = admin->session.service;
    (void)prepare_fan_outs();
    for (unsigned i = 0; i < PUBLISHERS; i++) {
        test_publisher_open(&publishers[i], admin,
                            (struct publisher_options){.timeout_ms = i == PUBLISHERS - 1});
        send_fan_out(&publishers[i], FAN_OUT_BYTES);
    }
    for (unsigned i = 0; i < PUBLISHERS; i++) {
        assert_in_range(service->queue_router->publish_bytes, 0, 4 * COPIES_LIMIT_BYTES);
        assert_int_equal(test_publisher_await(&publishers[i]), i < PUBLISHERS - 1 ? 0 : ERR_TIMED_OUT);
        publisher_destroy(publishers[i].publisher);
    }
    assert_int_equal(service->queue_router->copies.used, 0);
    assert_int_equal(all_declined(), 0);
    assert_delivered(PUBLISHERS);
}

TEST(test_largest_fan_out_of_a_second_user_waits_and_is_reported)
{
    struct test_publisher *second = prepare_fan_outs();
    sim_host_isolate(cluster->hosts[f.follower]);
    send_fan_out(p, FAN_OUT_BYTES);
    send_fan_out(second, FAN_OUT_BYTES);
    router_fixture_run(&f, 4000);
    assert_in_range(admin->session.service->queue_router->copies.used, 1, COPIES_LIMIT_BYTES);
    assert_false(second->is_blocked);
    router_fixture_run(&f, 2000);
    assert_true(second->is_blocked);
    sim_host_rejoin(cluster->hosts[f.follower]);
    test_publisher_confirm(p);
    test_publisher_confirm(second);
    assert_false(second->is_blocked);
}

TEST(test_largest_fan_out_is_not_starved_by_smaller_ones)
{
    enum { MESSAGES = 80 };
    struct test_publisher *large = prepare_fan_outs();
    for (unsigned i = 0; i < MESSAGES; i++)
        send_fan_out(p, FAN_OUT_BYTES / 10);
    const struct queue_router *r = admin->session.service->queue_router;
    while (r->copies.used < COPIES_LIMIT_BYTES / 2 && p->completed < p->sent)
        router_fixture_run(&f, 1);
    send_fan_out(large, FAN_OUT_BYTES);
    test_publisher_confirm(large);
    assert_in_range(p->completed, 1, MESSAGES / 4);
    test_publisher_confirm(p);
    assert_int_equal(r->copies.used, 0);
}

/* The selectors never match. They lead to the queue through a cycle of exchanges. */
TEST(test_costly_selectors_are_counted_for_their_user_alone)
{
    static char token[60000];
    uint64_t id = visitor_declare(&alice, "s", "");
    visitor_bind(&alice, "amq.fanout", "s", "");
    subscribe(&alice, (struct binding_meta){"amq.fanout", "amq.topic", true, .routing_key = ""});
    for (unsigned i = 0; i < 30; i++) {
        char text[600];
        snprintf(text, sizeof text, "absent LIKE '%%_%0480u%%'", i);
        const struct record_header selector = header(BINDING_FILTER, text);
        subscribe(&alice, (struct binding_meta){"amq.topic", "amq.fanout", true, "#", &selector, 1});
    }
    assert_int_equal(publish(message), 0);
    assert_int_equal(declined(id), 0);
    headers[0] = header("token", memset(token, 'a', sizeof token - 1));
    assert_int_equal(publish(message), 0);
    assert_int_equal(declined(id), 1);

    /* One of these messages fits the budget, but a series does not. */
    headers[0].value_size /= 4;
    router_fixture_run(&f, 1000);
    assert_int_equal(publish(message), 0);
    assert_int_equal(declined(id), 1);
    for (; p->sent < 40; p->sent++)
        publisher_send(p->publisher, &message);
    test_publisher_confirm(p);
    assert_in_range(declined(id), 10, 37);
    assert_delivered(40);

    /* The subscriber's own message fails instead. */
    publisher_destroy(p->publisher);
    test_publisher_open(p, &alice, (struct publisher_options){0});
    headers[0] = header("token", token);
    assert_int_equal(publish(message), ERR_TOO_LARGE);
}

TEST(test_costly_patterns_are_counted_for_their_user_alone)
{
    const char *keys[1000];
    uint64_t id = visitor_declare(&alice, "s", ""), other = visitor_declare(admin, "other", "");
    visitor_bind(admin, "amq.topic", "other", "a.*");
    for (unsigned i = 0; i < 20; i++) {
        char pattern[QUEUE_NAME_MAX + 1], *end = pattern;
        for (unsigned word = 0; word < 120; word++)
            end = stpcpy(end, word == i ? "*." : "#.");
        strcpy(end, "z");
        visitor_bind(&alice, "amq.topic", "s", pattern);
    }
    for (unsigned i = 0; i < 1000; i++)
        keys[i] = i < 999 ? "a.b.x" : "a.b.c";
    message.routing_key = "";
    message.hidden_keys = keys;
    message.hidden_key_count = 1000;
    assert_int_equal(publish(message), 0);
    assert_int_equal(declined(id), 1);
    assert_int_equal(visitor_describe(admin, other).published, 0);
    assert_delivered(1);
}

TEST(test_costly_filter_policy_is_counted_for_its_user_alone)
{
    static char json[100000];
    char policy[2048], *end = stpcpy(policy, "{\"k\":[0");
    for (unsigned i = 2; i < 120; i++)
        end += sprintf(end, ",%u", i);
    strcpy(end, "]}");
    for (end = stpcpy(json, "{\"k\":[1"); end < json + sizeof json - 8;)
        end = stpcpy(end, ",1");
    strcpy(end, "]}");
    const struct exchange_meta topic = {VHOST_DEFAULT, "t", .type = EXCHANGE_NOTIFICATION};
    exchange_declare(&admin->session, &definition, &topic, on_defined);
    if (await_call(cluster, &outcome) != 0 && admin->session.service->extensions.notifier == NULL)
        skip();
    uint64_t id = visitor_declare(&alice, "a", "");
    struct record_header arguments[] = {header("FilterPolicy", policy),
                                        header("FilterPolicyScope", "MessageBody")};
    subscribe(&alice, (struct binding_meta){"t", "a", false, "", arguments, 2});
    arguments[0] = header("FilterPolicy", "{\"k\":[1]}");
    subscribe(admin, (struct binding_meta){"t", "q", false, "", arguments, 2});
    assert_int_equal(publish((struct publication){
                         "t", "", .record = {.value = (unsigned char *)json, .value_size = strlen(json)}}),
                     0);
    assert_int_equal(declined(id), 1);
    assert_delivered(1);
}

/* ---- duplicate ids ---- */

TEST(test_ordinary_duplicate_does_not_fail_a_commit_with_a_duplicate_id)
{
    visitor_declare(admin, "w", "dedup-window=1h");
    const struct publication ordinary = {"", "w", .record = message.record};
    assert_int_equal(publish(ordinary), 0);
    struct queue_transaction *t = queue_transaction_create(
        &admin->session, &(struct queue_transaction_options){"/", .committed = on_committed});
    message = (struct publication){"", "q", .record = message.record, .needs_dedup = true};
    assert_int_equal(queue_transaction_send(t, &message), 0);
    assert_int_equal(queue_transaction_send(t, &ordinary), 0);
    queue_transaction_commit(t);
    assert_int_equal(await_call(cluster, &outcome), 0);
    queue_transaction_destroy(t);
    assert_delivered(1);
}

TEST(test_idempotency_key_expires_without_ending_a_duplicate_id)
{
    uint64_t id = visitor_declare(admin, "plain", "");
    const struct publication keyed = {"", "plain", .record = message.record, .has_idempotency_key = true},
                             demanding = {"", "plain", .record = message.record, .needs_dedup = true};
    const uint64_t waits_ms[] = {0, QUEUE_KEY_WINDOW_MS - 10000, 30000}, published[] = {2, 2, 3};
    for (size_t i = 0; i < 3; i++) {
        run_loop_for(cluster->env, waits_ms[i]);
        assert_int_equal(publish(keyed), 0);
        assert_int_equal(publish(demanding), 0);
        assert_int_equal(visitor_describe(admin, id).published, published[i]);
    }
}

TEST(test_duplicate_id_is_obeyed_by_an_attached_queue_and_rejected_by_a_stream)
{
    visitor_declare(admin, "s", "stream=true");
    uint64_t id = visitor_declare(admin, "attached", "topic=s");
    message = (struct publication){"", "attached", .record = message.record, .needs_dedup = true};
    for (int i = 0; i < 2; i++) {
        assert_int_equal(publish(message), 0);
        run_loop_for(cluster->env, 11000); /* The leader sweeps the ids. */
    }
    assert_int_equal(visitor_describe(admin, id).published, 1);
    message.routing_key = "s";
    assert_int_equal(publish(message), ERR_UNSUPPORTED);
}
