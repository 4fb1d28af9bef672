/* Tests policies through the operations of a simulated node with access control. */
#include "node/api/operations.h"
#include "node/api/problem.h"
#include "node/app/node_internal.h"
#include "node/cluster/cluster.h"
#include "node/cluster/common/context.h"
#include "node/cluster/metadata/log/state_machine.h"
#include "node/cluster/metadata/metadata_tables.h"
#include "node/cluster/metadata/queues/policies.h"
#include "node/cluster/metadata/queues/queue_tables.h"
#include "node/cluster/operations/queue_batches.h"
#include "node/env/limit_usage.h"
#include "proto/amqp/json.h"
#include "proto/queue/dependencies.h"
#include "proto/util/units.h"
#include "tests/unit/monitoring_of.h"
#include "tests/unit/support/router_clients.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

static struct local_nodes nodes;
static struct session admin, bob;
static struct call_outcome outcome;
static json_t *body;

static void on_done(void *data, unsigned status, json_t *result)
{
    (void)data;
    outcome = (struct call_outcome){true, status >= 400 ? problem_error(result) : 0};
    body = json_incref(result);
}

static int run(const struct session *session, const char *id, json_t *arguments)
{
    struct error reason;
    json_decref(body);
    body = NULL;
    outcome = (struct call_outcome){0};
    assert_true(operation_accepts(operation_by_id(id), arguments, &reason));
    api_call_start(monitoring_of(session->service), operation_by_id(id), session, arguments, 0, on_done,
                   NULL);
    return await_call(&nodes, &outcome);
}

/* Returns a copy of the text in which double quotes replace single ones. */
static char *requote(const char *text)
{
    char *copy = strdup(text);
    for (char *quote = copy; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    return copy;
}

static int call(const struct session *session, const char *id, const char *arguments)
{
    char *text = requote(arguments);
    json_t *object = json_loads(text, 0, NULL);
    free(text);
    assert_non_null(object);
    return run(session, id, object);
}

/* The result is compact JSON. */
static void assert_has(const char *part)
{
    char *dump = json_dumps(body, JSON_COMPACT), *text = requote(part);
    if (strstr(dump, text) == NULL)
        fail_msg("%s lacks %s", dump, text);
    free(text);
    free(dump);
}

static void expect(const char *id, const char *arguments, const char *part)
{
    assert_int_equal(call(&admin, id, arguments), 0);
    assert_has(part);
}

static void apply(const char *document, bool prunes)
{
    if (run(&admin, "applyDefinitions", json_pack("{ss sb}", "document", document, "prune", prunes)) != 0)
        fail_msg("%s\nis rejected: %s", document, json_dumps(body, JSON_COMPACT));
    assert_has("'remaining':0");
}

static const struct metadata *metadata(void)
{
    return cluster_metadata(nodes.nodes[0]->cluster);
}

static const struct queue_settings *settings_of(const char *queue)
{
    return &metadata_queue(metadata(), "/", queue)->settings;
}

static int set_up(void **state)
{
    static const char *const users[] = {"bob", NULL};
    *state = &nodes;
    local_nodes_open_with_users(&nodes, 1, 1, users, NULL);
    sim_run_for(nodes.sim, 3000 * NS_PER_MS);
    session_init_delegated(&admin, &nodes.nodes[0]->service.sessions, LOCAL_NODES_ADMIN, "", "127.0.0.1:1");
    session_init_delegated(&bob, &nodes.nodes[0]->service.sessions, "bob", "", "127.0.0.1:1");
    return 0;
}

static int tear_down(void **state)
{
    json_decref(body);
    body = NULL;
    return local_nodes_tear_down(state);
}

TEST_FIXTURE(set_up, tear_down);

TEST(test_policy_reaches_present_and_future_queues_until_it_is_deleted)
{
    apply("queues: {a1: {ttl: 1h, max-length: 50}, b: }", false);
    for (int i = 0; i < 3; i++)
        expect("publishToQueue", "{'queue': 'a1', 'value': 'v'}", "'duplicate'");
    expect("putPolicy", "{'policy': 'low', 'pattern': '^a', 'settings': {'max-length': '2', 'ttl': '1d'}}",
           "'queue_count':1");
    sim_run_for(nodes.sim, 2000 * NS_PER_MS);
    expect("getQueue", "{'queue': 'a1'}", "'setting_sources':{'max-length':'policy','ttl':'queue'}");
    assert_has("'ready':2");
    expect("putQueue", "{'queue': 'a1', 'settings': {'max-length': '50'}}", "'created':false");
    expect("putQueue", "{'queue': 'a2'}", "'created':true");
    assert_int_equal(settings_of("a2")->max_length, 2);
    assert_int_equal(settings_of("b")->max_length, QUEUE_NO_LIMIT);

    apply("policies: {high: {pattern: 2$, priority: 1, rate: 9}}\n"
          "operator-policies: {low: {pattern: '', rate: 5}}",
          false);
    expect("getQueue", "{'queue': 'a2'}", "'setting_sources':{'rate':'operator-policy'}");
    assert_int_equal(call(&admin, "deletePolicy", "{'policy': 'high'}"), 0);
    assert_true(settings_of("a2")->max_length == 2 && settings_of("a2")->rate == 5);
    assert_int_equal(call(&admin, "deletePolicy", "{'policy': 'low'}"), 0);
    assert_true(settings_of("a1")->max_length == 50 && settings_of("a1")->rate == 5);
    assert_int_equal(call(&admin, "deletePolicy", "{'policy': 'low'}"), ERR_NOT_FOUND);
}

TEST(test_policy_gives_exchanges_an_alternate_unless_they_have_one)
{
    apply("queues: {q: }\nexchanges: {e1: , e2: {alternate: missing}, rest: {type: fanout, bindings: "
          "[{queue: q}]}}\n"
          "policies: {p: {pattern: '', apply-to: exchanges, alternate: rest}}",
          false);
    assert_int_equal(call(&admin, "publishToExchange", "{'exchange': 'e1'}"), 0);
    assert_int_equal(call(&admin, "publishToExchange", "{'exchange': 'e2'}"), ERR_NO_ROUTE);
    expect("getExchange", "{'exchange': 'e1'}", "'policy':'p','effective_alternate':'rest'");
    expect("putExchange", "{'exchange': 'e1', 'type': 'direct'}", "'created':false");
    assert_int_equal(call(&admin, "deletePolicy", "{'policy': 'p'}"), 0);
    assert_int_equal(call(&admin, "publishToExchange", "{'exchange': 'e1'}"), ERR_NO_ROUTE);
}

TEST(test_conflict_is_reported_and_spares_the_other_values)
{
    apply("topics: {t: }\nqueues: {attached: {topic: t}}", false);
    expect("putPolicy",
           "{'policy': 'p', 'pattern': '', 'settings': {'overflow': 'reject-publish', 'max-length': '7'}}",
           "'warning'");
    assert_true(settings_of("attached")->max_length == 7 &&
                settings_of("attached")->overflow == OVERFLOW_DROP_HEAD);
    expect("getPolicy", "{'policy': 'p'}", "'conflicts':[{'queue':'attached','reason':'overflow of policy");
    expect("putPolicy", "{'policy': 'p', 'operator': true, 'pattern': '', 'settings': {'rate': '7'}}",
           "'conflict_count':0");
    sim_run_for(nodes.sim, 5000 * NS_PER_MS);
    expect("listAlerts", "{}", "policy_conflict");
    assert_int_equal(
        call(&admin, "alterQueue", "{'queue': 'attached', 'settings': {'overflow': 'drop-head'}}"), 0);
    assert_int_equal(metadata_policy_conflicts(metadata()), 0);
    assert_int_equal(
        call(&admin, "putPolicy", "{'policy': 'p', 'pattern': '', 'settings': {'order': 'key'}}"),
        ERR_INVALID_CONFIG);
    assert_int_equal(call(&admin, "putPolicy", "{'policy': 'p', 'pattern': '*'}"), ERR_INVALID_PATTERN);
}

TEST(test_inherited_ttl_creates_no_chain_of_dead_letter_queues)
{
    apply("queues: {q: }\npolicies: {p: {pattern: ^q, ttl: 1s}}", false);
    expect("publishToQueue", "{'queue': 'q'}", "'duplicate'");
    sim_run_for(nodes.sim, 20000 * NS_PER_MS);
    expect("getQueue", "{'queue': 'q.dead'}", "'expired':1");
    assert_null(metadata_queue(metadata(), "/", "q.dead.dead"));
}

TEST(test_ttl_of_a_new_policy_spares_the_backlog_and_an_own_one_does_not)
{
    apply("queues: {q: {ttl: 1h, dead-letter: drop}}", false);
    expect("publishToQueue", "{'queue': 'q'}", "'duplicate'");
    apply("operator-policies: {p: {pattern: ^q, ttl: 1s}}", false);
    expect("publishToQueue", "{'queue': 'q'}", "'duplicate'");
    sim_run_for(nodes.sim, 5000 * NS_PER_MS);
    expect("getQueue", "{'queue': 'q'}", "'ready':2");
    apply("queues: {q: {ttl: 3s, dead-letter: drop}}", false);
    sim_run_for(nodes.sim, 1000 * NS_PER_MS);
    expect("getQueue", "{'queue': 'q'}", "'ready':0");
}

/* ---- previews of removals ---- */

/* Gives the queue 4 messages that are 10 s old, and then 6 new ones. Each has 2 bytes. */
static void fill_queue(void)
{
    for (int i = 0; i < 10; i++) {
        sim_run_for(nodes.sim, i == 4 ? 10000 * NS_PER_MS : 0);
        expect("publishToQueue", "{'queue': 'q', 'value': 'vv'}", "'duplicate'");
    }
}

static void preview(const struct session *session, const char *action, const char *kind, const char *name,
                    const char *settings, const char *part)
{
    char text[400];
    snprintf(text, sizeof text,
             "{'changes': [{'action': '%s', 'kind': '%s', 'name': '%s', 'settings': {%s}}]}", action, kind,
             name, settings);
    assert_int_equal(call(session, "previewRemovals", text), 0);
    assert_has(part);
}

TEST(test_preview_counts_what_the_change_then_removes)
{
    static const struct {
        const char *settings;
        int count;
    } cases[] = {{"'ttl': '8s'", 4},
                 {"'ttl': '1h'", 0},
                 {"'max-length': '3'", 7},
                 {"'max-length': '10'", 0},
                 {"'max-bytes': '5'", 8},
                 {"'ttl': '8s', 'max-length': '5'", 5},
                 {"'max-length': '3', 'overflow': 'reject-publish'", 0},
                 {"'max-attempts': '1'", 0}};
    char text[200];
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        apply("queues: {q: {dead-letter: drop}}", false);
        fill_queue();
        snprintf(text, sizeof text, "'count':%d,'is_upper_limit':false", cases[i].count);
        preview(&admin, "change", "queue", "q", cases[i].settings,
                cases[i].count > 0 ? text : "'items':[],'unknown_queues':0");
        snprintf(text, sizeof text, "{'queue': 'q', 'settings': {%s}}", cases[i].settings);
        assert_int_equal(call(&admin, "alterQueue", text), 0);
        sim_run_for(nodes.sim, 1500 * NS_PER_MS);
        snprintf(text, sizeof text, "'ready':%d,", 10 - cases[i].count);
        expect("getQueue", "{'queue': 'q'}", text);
        assert_int_equal(call(&admin, "deleteQueue", "{'queue': 'q'}"), 0);
    }
}

TEST(test_preview_follows_the_precedence_of_policies)
{
    apply("queues: {q: }\npolicies: {exempt: {pattern: q, priority: 1}, low: {pattern: q, max-length: 3}}",
          false);
    fill_queue();
    preview(&admin, "change", "policy", "low", "'max-length': '1'", "'items':[]");
    preview(&admin, "delete", "policy", "exempt", "",
            "This makes dead letters of 7 messages in queue q (max-length).");
    preview(&admin, "change", "policy", "low", "'priority': '2'", "'count':7");
    preview(&admin, "create", "operator-policy", "cap", "'pattern': '', 'max-bytes': '2'", "'count':9");
    preview(&admin, "create", "operator-policy", "cap", "'pattern': '', 'ttl': '1ms'", "'items':[]");
    preview(&admin, "create", "operator-policy", "cap", "'pattern': '', 'expires': '1h'",
            "deletes up to 10 messages");
}

TEST(test_preview_without_the_right_to_read_gives_an_upper_limit)
{
    apply("queues: {q: }\nacls: [{user: bob, queue: q, allow: [describe]}]", false);
    fill_queue();
    preview(&bob, "change", "queue", "q", "'ttl': '8s'", "'count':10,'is_upper_limit':true");
}

/* ---- what 1.0.0-rc.1 has stored as text ---- */

#define OLD_TEXT                                                                                             \
    "{\"apply-to\":\"queues\",\"definition\":{\"dead-letter-strategy\":\"at-least-once\","                   \
    "\"delayed-retry-type\":\"all\"}}"

static void assert_upgraded(const struct queue_settings *s, bool expected)
{
    assert_int_equal(s->dead_letter_strategy == DEAD_LETTER_AT_LEAST_ONCE, expected);
    assert_int_equal(s->amqp_nack == AMQP_NACK_RELEASED, expected);
}

TEST(test_old_policy_keeps_its_meaning_until_its_settings_are_removed)
{
    apply("queues: {q: }", false);
    assert_int_equal(run(&admin, "putPolicy",
                         json_pack("{ss ss ss}", "policy", "p", "pattern", "q", "rabbitmq", OLD_TEXT)),
                     0);
    assert_has("'dead-letter-strategy':'at-least-once'");
    assert_upgraded(settings_of("q"), true);
    json_t *edit =
        json_pack("{ss ss sO}", "policy", "p", "pattern", "q", "rabbitmq", json_object_get(body, "rabbitmq"));
    apply("policies: {p: {pattern: q, rabbitmq: '" OLD_TEXT "'}}", false);
    assert_has("'unchanged':1");
    assert_int_equal(run(&admin, "putPolicy", edit), 0);
    assert_upgraded(settings_of("q"), false);
}

TEST(test_old_declaration_keeps_its_meaning_until_its_settings_are_removed)
{
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    struct bytes snapshot = {0};
    struct metadata *m = metadata_create(), *restored = metadata_create();
    json_t *queue = json_pack("{s{ss si}}", "arguments", "x-dead-letter-strategy", "at-least-once",
                              "x-delayed-retry-min", 5);
    assert_true(amqp_plan_queue_json(&plan, queue, &error));
    Flotilla__QueueRecord record = FLOTILLA__QUEUE_RECORD__INIT;
    record.id = record.owner_node_id = 1;
    record.vhost = (char *)"/";
    record.name = (char *)"q";
    record.declaration = (ProtobufCBinaryData){plan.declaration.size, plan.declaration.data};
    assert_int_equal(tables_add_queue(m, &record), 0);
    struct queue_entry *q = tables_queue_by_id(m->queues, 1);
    assert_upgraded(&q->meta.settings, true);
    assert_int_equal(q->meta.set_count, 2);

    record = *q->record;
    record.n_settings = 0;
    assert_int_equal(tables_update_queue(m, q, &record), 0);
    metadata_snapshot(m, &snapshot);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), 0);
    assert_upgraded(&metadata_queue(restored, "/", "q")->settings, false);
    metadata_destroy(m);
    metadata_destroy(restored);
    bytes_close(&snapshot);
    json_decref(queue);
    amqp_queue_plan_close(&plan);
}

TEST(test_inherited_expiry_starts_when_it_is_set)
{
    apply("queues: {q: }", false);
    sim_run_for(nodes.sim, 20000 * NS_PER_MS);
    apply("policies: {p: {pattern: ^q, expires: 10s}}", false);
    sim_run_for(nodes.sim, 8000 * NS_PER_MS);
    assert_non_null(metadata_queue(metadata(), "/", "q"));
    sim_run_for(nodes.sim, 8000 * NS_PER_MS);
    expect("getPolicy", "{'policy': 'p'}", "'queue_count':0");
}

TEST(test_only_an_administrator_of_the_vhost_sets_policies)
{
    const char *policy = "{'policy': 'p', 'vhost': 'v', 'pattern': '', 'settings': {'ttl': '1s'}}";
    apply("vhosts: {v: }\nacls: [{user: bob, queue: '@v/', prefix: true, allow: [all]}]", false);
    assert_int_equal(call(&bob, "putPolicy", policy), ERR_CLUSTER_DENIED);
    apply("acls: [{user: bob, exchange: '@v/', prefix: true, allow: [all]}, {user: bob, queue: s, deny: "
          "[all]}]",
          false);
    assert_int_equal(call(&bob, "putPolicy", policy), 0);
    assert_int_equal(call(&bob, "putPolicy", "{'policy': 'p', 'pattern': ''}"), ERR_CLUSTER_DENIED);
    assert_int_equal(
        call(&bob, "putPolicy", "{'policy': 'p', 'vhost': 'v', 'pattern': '', 'operator': true}"),
        ERR_CLUSTER_DENIED);
    apply("acls: [{user: bob, queue: '@v/secret', prefix: true, deny: [read]}]", false);
    assert_int_equal(call(&bob, "putPolicy", policy), ERR_CLUSTER_DENIED);
    assert_int_equal(call(&bob, "deletePolicy", "{'policy': 'p', 'vhost': 'v'}"), ERR_CLUSTER_DENIED);
    assert_int_equal(call(&admin, "deleteVhost", "{'vhost': 'v'}"), 0);
    assert_true(metadata_policy_count(metadata()) == 0 && metadata_definition_counts(metadata()).bytes == 0);
}

TEST(test_destination_of_a_policy_does_not_let_a_user_read_a_queue)
{
    const char *settings = "{'queue': 'q', 'settings': {'ttl': '0ms'}}";
    apply("policies: {p: {pattern: ^q, dead-letter-exchange: e}}\n"
          "acls: [{user: bob, queue: q, prefix: true, allow: [create, alter]}]",
          false);
    assert_int_equal(
        call(&bob, "putQueue",
             "{'queue': 'q', 'settings': {'amqp-type': 'classic', 'dead-letter': 'drop', 'ttl': '0ms'}}"),
        ERR_QUEUE_DENIED);
    assert_int_equal(
        call(&bob, "putQueue", "{'queue': 'q', 'settings': {'amqp-type': 'classic', 'dead-letter': 'drop'}}"),
        0);
    assert_int_equal(settings_of("q")->dead_letter, DEAD_LETTER_EXCHANGE);
    assert_int_equal(call(&bob, "alterQueue", settings), ERR_QUEUE_DENIED);
    assert_int_equal(
        call(&bob, "putQueue", "{'queue': 'q2', 'settings': {'dead-letter': 'drop', 'ttl': '0ms'}}"), 0);
    assert_int_equal(call(&bob, "alterQueue", "{'queue': 'q2', 'settings': {'amqp-type': 'classic'}}"), 0);
    assert_int_equal(settings_of("q2")->dead_letter, DEAD_LETTER_DROP); /* It is no default of AMQP. */
}

TEST(test_export_and_snapshot_keep_inherited_values_apart)
{
    const char *document =
        "queues:\n  q: {}\npolicies:\n  p:\n    pattern: ^q\n    priority: -2\n"
        "    dead-letter-queue: failed\noperator-policies:\n  p:\n    pattern: q\n    ttl: 1h\n";
    struct bytes snapshot = {0};
    apply(document, false);
    assert_int_equal(call(&admin, "exportDefinitions", "{}"), 0);
    assert_string_equal(json_string_value(json_object_get(body, "document")), document);
    apply(document, true);
    assert_has("'unchanged':3");

    struct metadata *restored = metadata_create();
    metadata_snapshot(metadata(), &snapshot);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), 0);
    const struct queue_meta *q = metadata_queue(restored, "/", "q");
    assert_true(q->set_count == 0 && q->settings.ttl_ms == 3600000 && q->policy->queue_count == 1);
    assert_string_equal(q->settings.dead_letter_queue, "failed");
    assert_int_equal(metadata_definition_counts(restored).bytes,
                     metadata_definition_counts(metadata()).bytes);
    metadata_destroy(restored);
    bytes_close(&snapshot);
}

TEST(test_apply_never_exposes_an_exempt_queue_to_a_broad_policy)
{
    apply("queues: {keep: , failed: }", false);
    uint64_t version = metadata_queues_version(metadata());
    apply("policies: {all: {pattern: '', ttl: 0ms, dead-letter-queue: failed}, z: {pattern: ^keep, priority: "
          "1}}",
          false);
    /* The first policy advances the version, and so does the queue's only change. */
    assert_int_equal(metadata_queue(metadata(), "/", "keep")->changed, version + 2);
    apply("queues: {keep: }", true);
    assert_non_null(metadata_queue(metadata(), "/", "failed"));
    apply("policies: {}", true);
    const json_t *first = json_array_get(json_object_get(body, "steps"), 0);
    assert_string_equal(json_string_value(json_object_get(first, "name")), "all");
}

TEST(test_patterns_of_a_vhost_are_limited_by_their_cost)
{
    int status = 0, count = 0;
    while (status == 0)
        status = run(&admin, "putPolicy",
                     json_pack("{so ss}", "policy", json_sprintf("%d", count++), "pattern", "^(\\w+\\.)*$"));
    assert_int_equal(status, ERR_TOO_LARGE);
    assert_in_range(count, 9, 20);
}

TEST(test_policy_cannot_reach_an_internal_queue)
{
    struct session internal = admin;
    internal.is_internal = true;
    assert_int_equal(call(&internal, "putQueue", "{'queue': 'amq.flotilla.x'}"), 0);
    apply("queues: {x: }\nacls: [{user: bob, queue: '*', allow: [all]}, {user: bob, exchange: '*', allow: "
          "[all]}]",
          false);
    assert_int_equal(
        call(&bob, "putPolicy",
             "{'policy': 'p', 'pattern': '^x$', 'settings': {'dead-letter-queue': 'amq.flotilla.x'}}"),
        ERR_QUEUE_DENIED);
    assert_int_equal(call(&bob, "putPolicy",
                          "{'policy': 'p', 'pattern': '^x$', 'settings': {'dead-letter-exchange': '', "
                          "'dead-letter-routing-key': 'amq.flotilla.x'}}"),
                     ERR_QUEUE_DENIED);
    assert_int_equal(call(&bob, "alterQueue", "{'queue': 'x', 'settings': {'dead-letter-exchange': ''}}"), 0);
    assert_int_equal(call(&bob, "putPolicy",
                          "{'policy': 'p', 'pattern': '^x$', 'settings': {'ttl': '0s', "
                          "'dead-letter-routing-key': 'amq.flotilla.x'}}"),
                     0);
    expect("publishToQueue", "{'queue': 'x'}", "'duplicate'");
    sim_run_for(nodes.sim, 5000 * NS_PER_MS);
    expect("getQueue", "{'queue': 'x'}", "'ready':0");
    expect("getQueue", "{'queue': 'amq.flotilla.x'}", "'ready':0");
    apply("exchanges: {e: }\npolicies: {a: {pattern: ^e, apply-to: exchanges, alternate: ''}}", false);
    assert_int_equal(call(&bob, "publishToExchange", "{'exchange': 'e', 'routing_key': 'x'}"), 0);
    assert_int_equal(call(&bob, "publishToExchange", "{'exchange': 'e', 'routing_key': 'amq.flotilla.x'}"),
                     ERR_NO_ROUTE);
}

TEST(test_changing_the_type_does_not_lift_an_operator_policy)
{
    const char *classic = "{'queue': 'q', 'settings': {'amqp-type': 'classic'}}";
    apply("queues: {q: }\noperator-policies: {p: {pattern: '', apply-to: quorum-queues, rate: 5}}\n"
          "acls: [{user: bob, queue: q, allow: [all]}]",
          false);
    assert_int_equal(call(&bob, "alterQueue", classic), ERR_CLUSTER_DENIED);
    assert_int_equal(call(&bob, "alterQueue", "{'queue': 'q', 'settings': {'amqp-type': 'quorum'}}"), 0);
    assert_int_equal(call(&admin, "alterQueue", classic), 0);
}

TEST(test_lowered_expiry_starts_again)
{
    apply("queues: {q: }\npolicies: {p: {pattern: ^q, expires: 1h}}", false);
    sim_run_for(nodes.sim, 20000 * NS_PER_MS);
    apply("policies: {p: {pattern: ^q, expires: 10s}}", false);
    sim_run_for(nodes.sim, 8000 * NS_PER_MS);
    assert_non_null(metadata_queue(metadata(), "/", "q"));
    sim_run_for(nodes.sim, 8000 * NS_PER_MS);
    assert_null(metadata_queue(metadata(), "/", "q"));
}

/* A node that starts from a snapshot must derive the same. */
static void assert_stream(int64_t retention_ms, size_t conflicts)
{
    struct bytes snapshot = {0};
    struct metadata *restored = metadata_create();
    metadata_snapshot(metadata(), &snapshot);
    assert_int_equal(metadata_restore(restored, snapshot.data, snapshot.size), 0);
    const struct metadata *both[] = {metadata(), restored};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(metadata_topic(both[i], "s")->config.retention_ms, retention_ms);
        assert_int_equal(metadata_policy_conflicts(both[i]), conflicts);
    }
    assert_int_equal(metadata_topic(restored, "s")->settings.count,
                     metadata_topic(metadata(), "s")->settings.count);
    metadata_destroy(restored);
    bytes_close(&snapshot);
}

TEST(test_stream_keeps_the_retention_of_its_adopted_topic)
{
    apply("topics: {s: {partitions: 1, retention.ms: 86400000}}", false);
    expect("putQueue", "{'queue': 's', 'settings': {'stream': 'true'}}", "'created':true");
    apply("operator-policies: {p: {pattern: '', apply-to: streams, max-age: 30d}}", false);
    assert_stream(86400000, 0);
    apply("operator-policies: {p: {pattern: '', apply-to: streams, max-age: 1h}}", false);
    assert_stream(3600000, 0);
    assert_int_equal(call(&admin, "deletePolicy", "{'policy': 'p', 'operator': true}"), 0);
    assert_stream(86400000, 0);
}

TEST(test_retention_of_a_compacted_stream_is_a_conflict)
{
    apply("topics: {s: {partitions: 1, cleanup.policy: compact, retention.ms: -1}}\n"
          "policies: {p: {pattern: '', apply-to: streams, max-age: 1h}}",
          false);
    expect("putQueue", "{'queue': 's', 'settings': {'stream': 'true'}}", "'created':true");
    assert_stream(-1, 1);
    expect("getPolicy", "{'policy': 'p'}", "needs delete");
    apply("topics: {s: {partitions: 1, cleanup.policy: 'compact,delete', retention.ms: -1}}", false);
    assert_stream(3600000, 0);
}

static int put_costly_policy(int number, const char *targets)
{
    return run(&admin, "putPolicy",
               json_pack("{so ss ss}", "policy", json_sprintf("%d", number), "pattern", "^(\\w+\\.)*$",
                         "apply_to", targets));
}

TEST(test_matching_time_counts_the_real_names_of_queues)
{
    apply("queues: {orders.eu.created.v1: , gone: }", false);
    assert_int_equal(call(&admin, "deleteQueue", "{'queue': 'gone'}"), 0);
    assert_int_equal(put_costly_policy(0, "queues"), 0);
    for (int i = 1; i < 12; i++)
        assert_int_equal(
            run(&admin, "putPolicy",
                json_pack("{so ss}", "policy", json_sprintf("%d", i), "pattern", "^orders\\..*")),
            0);
    assert_in_range(limit_value(NULL, LIMIT_QUEUES) * metadata_matching_steps(metadata(), "/", NULL),
                    VHOST_MATCHING_STEPS_MAX / 5, VHOST_MATCHING_STEPS_MAX / 3 * 2);
}

enum { EXCHANGES = 4400 };

/* Adds exchanges, and as many costly policies for them as fit. Returns the number of those. */
static int fill_vhost(void)
{
    char *document = malloc(16 * EXCHANGES), *end = stpcpy(document, "exchanges:\n");
    int count = 0;
    for (int i = 0; i < EXCHANGES; i++)
        end += sprintf(end, "  -%d:\n", i);
    while (metadata_exchange(metadata(), "/", "-999") == NULL ||
           json_integer_value(json_object_get(body, "remaining")) > 0)
        assert_int_equal(run(&admin, "applyDefinitions", json_pack("{ss}", "document", document)), 0);
    free(document);
    while (put_costly_policy(count, "exchanges") == 0)
        count++;
    return count;
}

TEST(test_many_names_limit_the_cost_of_patterns)
{
    int count = fill_vhost();
    assert_int_equal(outcome.status, ERR_TOO_LARGE);
    assert_int_equal(put_costly_policy(count, "queues"), 0);
}

static void on_deleted(void *data, unsigned status, json_t *result)
{
    (void)result;
    assert_true(status < 300);
    ++*(int *)data;
}

static void on_pause_over(struct env_timer *timer)
{
    (void)timer;
    cluster_wake(nodes.nodes[0]->cluster);
}

TEST(test_stale_queue_drops_nothing_and_the_response_awaits_its_refresh)
{
    int deleted = 0;
    fill_vhost();
    apply("queues: {q: }\n"
          "policies: {all: {pattern: '', apply-to: exchanges, priority: 1}, ttl: {pattern: q, ttl: 1s}}",
          false);
    assert_int_equal(metadata_policy(metadata(), "/", "all", false)->exchange_count, EXCHANGES + 5);

    /* The refresh begins with the exchanges, and pauses after the slices of the commands. */
    tables_vhost(metadata()->queues, "/")->next_object = 0;
    env_timer_start(nodes.env, &batches_of(nodes.nodes[0]->cluster)->refresh_timer, 3000 * NS_PER_MS,
                    on_pause_over);
    for (int i = 0; i < 2; i++)
        api_call_start(monitoring_of(admin.service), operation_by_id("deletePolicy"), &admin,
                       json_pack("{ss}", "policy", i == 0 ? "all" : "ttl"), 0, on_deleted, &deleted);
    sim_run_for(nodes.sim, 300 * NS_PER_MS);
    expect("publishToQueue", "{'queue': 'q', 'value': 'v'}", "'duplicate'");
    sim_run_for(nodes.sim, 1700 * NS_PER_MS);
    assert_int_equal(settings_of("q")->ttl_ms, 1000);
    expect("putQueue", "{'queue': 'other'}", "'created':true");
    assert_int_equal(deleted, 0);

    sim_run_for(nodes.sim, 2000 * NS_PER_MS);
    assert_int_equal(deleted, 2);
    assert_int_equal(settings_of("q")->ttl_ms, QUEUE_NO_LIMIT);
    expect("getQueue", "{'queue': 'q'}", "'ready':1");
}

TEST(test_streams_have_a_lower_limit_on_matching)
{
    int policies = 0, streams = 0;
    while (put_costly_policy(policies, "streams") == 0)
        policies++;
    while (streams < 200 && run(&admin, "putQueue",
                                json_pack("{so s{ss}}", "queue", json_sprintf("%0240d", streams), "settings",
                                          "stream", "true")) == 0)
        streams++;
    assert_int_equal(outcome.status, ERR_TOO_LARGE);
    assert_has("one more stream");
    assert_in_range(streams, 50, 150);
    expect("putQueue", "{'queue': 'q'}", "'created':true");
}

#define THREE_ATTEMPTS "'on_failure':'3 attempts, 1 s to 5 min apart, then to q.dead; no wait"

static void declare_like_amqp(const char *arguments)
{
    char *text = requote(arguments);
    assert_int_equal(run(&admin, "putQueue", json_pack("{ss ss}", "queue", "q", "amqp", text)), 0);
    free(text);
}

/* Also creates the queue anew from the export, which must then behave the same. */
static void expect_after_export(const char *part)
{
    expect("getQueue", "{'queue': 'q'}", part);
    assert_int_equal(call(&admin, "exportDefinitions", "{}"), 0);
    char *document = strdup(json_string_value(json_object_get(body, "document")));
    const int64_t timeout_ms = settings_of("q")->consumer_timeout_ms;
    apply(document, false);
    assert_has("'done':0");
    assert_int_equal(call(&admin, "deleteQueue", "{'queue': 'q'}"), 0);
    (void)call(&admin, "deletePolicy", "{'policy': 'p'}");
    apply(document, false);
    expect("getQueue", "{'queue': 'q'}", part);
    assert_int_equal(settings_of("q")->consumer_timeout_ms, timeout_ms);
    free(document);
    assert_int_equal(call(&admin, "deleteQueue", "{'queue': 'q'}"), 0);
    (void)call(&admin, "deletePolicy", "{'policy': 'p'}");
}

TEST(test_limit_on_a_declared_queue_makes_dead_letters_in_every_way)
{
    static const char *const declarations[] = {"{'durable': true}",
                                               "{'durable': true, 'arguments': {'x-queue-type': 'quorum'}}"};
    for (size_t i = 0; i < 2 * 3; i++) {
        declare_like_amqp(declarations[i % 2]);
        if (i / 2 == 0) {
            expect("alterQueue", "{'queue': 'q', 'settings': {'max-attempts': '3', 'lease': '1s'}}",
                   THREE_ATTEMPTS);
            assert_int_equal(settings_of("q")->consumer_timeout_ms, 1000);
        } else if (i / 2 == 1) {
            apply("queues: {q: {max-attempts: 3}}", false);
            assert_has(THREE_ATTEMPTS);
        } else {
            expect("putPolicy", "{'policy': 'p', 'pattern': '^q$', 'settings': {'max-attempts': '3'}}", "");
        }
        declare_like_amqp(declarations[i % 2]);
        expect_after_export(THREE_ATTEMPTS);
    }
}

/* Returns the export without the line of this setting, and with the new one. The caller frees it. */
static char *edit_export(const char *name, const char *value)
{
    char key[64], *edited;
    assert_int_equal(call(&admin, "exportDefinitions", "{}"), 0);
    const char *text = json_string_value(json_object_get(body, "document"));
    snprintf(key, sizeof key, "\n    %s:", name);
    const char *old = strstr(text, key), *at = old != NULL ? old : strchr(strstr(text, "\n  q:") + 1, '\n');
    assert_true(asprintf(&edited, "%.*s%s %s%s", (int)(at - text), text, key, value,
                         old != NULL ? strchr(old + 1, '\n') : at) > 0);
    return edited;
}

static const char *behavior(char out[FAILURE_SUMMARY_SIZE + 32])
{
    const struct queue_settings *s = settings_of("q");
    snprintf(out + strlen(queue_failure_summary("q", s, out)), 32, " %lld",
             (long long)s->consumer_timeout_ms);
    return out;
}

TEST(test_edited_export_works_like_the_same_alteration)
{
    static const char *const creators[] = {
        "{'durable': true}",
        "{'durable': true, 'arguments': {'x-queue-type': 'quorum'}}",
        "{'durable': true, 'arguments': {'x-queue-type': 'quorum', 'x-delivery-limit': 1}}",
        "{'durable': true, 'arguments': {'x-dead-letter-exchange': ''}}",
        "queues: {q: {priorities: 10, default-priority: 4, backoff-on: none, consumer-timeout: none}}",
        "queues: {q: {managed-by: sqs, max-attempts: none, backoff-on: none, dead-letter-on: failed}}",
        "queues: {q: {managed-by: share-group, max-attempts: 5, backoff-on: none, dead-letter: drop}}"};
    static const char *const edits[][2] = {{"max-attempts", "3"},
                                           {"max-attempts", "10"},
                                           {"backoff", "linear"},
                                           {"backoff-on", "all"},
                                           {"backoff-min", "1s"},
                                           {"backoff-max", "2h"},
                                           {"jitter", "50"},
                                           {"breaker", "50"},
                                           {"dead-letter-on", "all"},
                                           {"dead-letter-exchange", "x"},
                                           {"lease", "1s"}};
    char expected[FAILURE_SUMMARY_SIZE + 32], actual[sizeof expected], alter[128];
    for (size_t c = 0; c < sizeof creators / sizeof *creators; c++) {
        for (size_t e = 0; e < sizeof edits / sizeof *edits; e++) {
            char *edited = NULL;
            snprintf(alter, sizeof alter, "{'queue': 'q', 'settings': {'%s': '%s'}}", edits[e][0],
                     edits[e][1]);
            enum { ALTERED, EDITED, COPIED };
            for (int way = ALTERED; way <= COPIED; way++) {
                if (way != COPIED)
                    creators[c][0] == '{' ? declare_like_amqp(creators[c]) : apply(creators[c], false);
                if (way == ALTERED) {
                    edited = edit_export(edits[e][0], edits[e][1]);
                    expect("alterQueue", alter, "");
                    (void)behavior(expected);
                } else {
                    apply(edited, false);
                    if (strcmp(behavior(actual), expected) != 0)
                        fail_msg("%s\ngives \"%s\" in way %d, not \"%s\"", edited, actual, way, expected);
                    apply(edited, false);
                    assert_has("'done':0");
                }
                assert_int_equal(call(&admin, "deleteQueue", "{'queue': 'q'}"), 0);
            }
            free(edited);
        }
    }
}

TEST(test_former_export_restores_defaults_as_defaults)
{
    declare_like_amqp("{'durable': true}");
    char *former = edit_export("max-attempts", "none"), *edited = edit_export("max-attempts", "3");
    apply(edited, false);
    apply(former, false);
    assert_has("unlimited attempts without a wait; a rejected message is dropped");
    expect("alterQueue", "{'queue': 'q', 'settings': {'max-attempts': '3'}}", THREE_ATTEMPTS);
    free(former);
    free(edited);
}

TEST(test_limit_drops_only_on_request)
{
    declare_like_amqp("{'durable': true}");
    expect("alterQueue", "{'queue': 'q', 'settings': {'dead-letter': 'drop'}}", "{}");
    expect("alterQueue", "{'queue': 'q', 'settings': {'max-attempts': '3'}}", "apart, then dropped");
    expect_after_export("apart, then dropped");

    declare_like_amqp("{'durable': true}");
    apply("queues: {q: {max-attempts: 3, dead-letter: drop}}", false);
    expect_after_export("apart, then dropped");

    declare_like_amqp("{'durable': true}");
    apply("policies: {p: {pattern: q, max-attempts: 3, implies: false}}", false);
    expect_after_export("3 attempts without a wait, then dropped");

    declare_like_amqp("{'durable': true, 'arguments': {'x-delivery-limit': 1}}");
    expect("alterQueue", "{'queue': 'q', 'settings': {'max-attempts': '3'}}", THREE_ATTEMPTS);
    expect("alterQueue", "{'queue': 'q', 'settings': {'max-attempts': null}}", "2 attempts without a wait");
    expect_after_export("2 attempts without a wait, then dropped");
}

TEST(test_setting_without_effect_is_rejected_and_not_exported)
{
    assert_int_equal(call(&admin, "putQueue", "{'queue': 'q', 'settings': {'overflow': 'reject-publish'}}"),
                     ERR_INVALID_CONFIG);
    assert_has("set max-length or max-bytes too");
    expect("planDefinitions", "{'document': 'queues: {q: {breaker-window: 5}}'}", "set breaker too");
    apply("queues: {q: {overflow: reject-publish, max-length: 5}}", false);
    assert_int_equal(settings_of("q")->consumer_timeout_ms, AMQP_CONSUMER_TIMEOUT_MS);
    assert_int_equal(call(&admin, "alterQueue", "{'queue': 'q', 'settings': {'breaker-window': '5'}}"),
                     ERR_INVALID_CONFIG);
    expect("alterQueue", "{'queue': 'q', 'settings': {'max-length': null, 'consumer-timeout': 'none'}}",
           "{}");
    expect_after_export("'consumer-timeout':'none'");

    declare_like_amqp("{'durable': true}"); /* The value is the default, but the queue has no back-off. */
    assert_int_equal(call(&admin, "putQueue", "{'queue': 'q', 'settings': {'backoff-min': '1s'}}"),
                     ERR_DEFINITION_DIFFERS);
}
