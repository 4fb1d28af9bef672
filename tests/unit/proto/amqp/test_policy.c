/* Tests the translation of RabbitMQ's policies, and their precedence over the arguments of a queue. The
 * targets of each key and the precedence of overflow are those of RabbitMQ 4.2. */
#include "proto/amqp/json.h"
#include "proto/amqp/policy.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define QUORUM          "'x-queue-type': 'quorum'"

static struct error rejection;

/* Parses JSON that has single quotes. */
static json_t *parse(const char *format, const char *part)
{
    char text[1000];
    snprintf(text, sizeof(text), format, part);
    for (char *quote = text; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    json_t *value = json_loads(text, 0, NULL);
    assert_non_null(value);
    return value;
}

static void assert_json(const json_t *actual, const char *expected_text)
{
    json_t *expected = parse("{%s}", expected_text);
    if (!json_equal(actual, expected))
        fail_msg("%s is not %s", json_dumps(actual, 0), expected_text);
    json_decref(expected);
}

static json_t *policy_of(const char *definition)
{
    return parse("{'pattern': '^a', 'priority': -1, 'apply-to': 'all', 'definition': {%s}}", definition);
}

static json_t *import(const char *definition, bool is_operator)
{
    json_t *policy = policy_of(definition), *body = rabbitmq_policy_import(policy, is_operator, &rejection);
    json_decref(policy);
    return body;
}

TEST(test_definitions_are_translated_and_read_back_unchanged)
{
    static const char *const cases[][3] = {
        {"'message-ttl': 5, 'max-length': 0", "queues,exchanges", "'ttl': '5ms', 'max-length': '0'"},
        {"'max-length-bytes': 9, 'alternate-exchange': 'e'", "all", "'max-bytes': '9', 'alternate': 'e'"},
        {"'alternate-exchange': ''", "all", ""},
        {"'flotilla-alternate': ''", "all", "'alternate': ''"},
        {"'overflow': 'reject-publish-dlx'", "queues,exchanges",
         "'overflow': 'reject-publish-dlx', 'quorum-overflow': 'drop-head'"},
        {"'overflow': 'reject-publish-dlx', 'flotilla-quorum-overflow': 'reject-publish-dlx'",
         "queues,exchanges", "'overflow': 'reject-publish-dlx'"},
        {"'delivery-limit': 5", "quorum-queues,exchanges", "'max-attempts': '6'"},
        {"'delivery-limit': -7", "quorum-queues,exchanges", "'max-attempts': 'none'"},
        {"'max-age': '1D'", "streams,exchanges", "'max-age': '86400000ms'"},
        {"'ha-mode': 'nodes', 'ha-params': ['a'], 'expires': 9", "classic-queues,exchanges",
         "'expires': '9ms'"},
        {"'queue-mode': 'lazy', 'delivery-limit': 1", "exchanges", ""},
        {"'dead-letter-routing-key': 'k'", "queues,exchanges", "'dead-letter-routing-key': 'k'"},
        {"'flotilla-rate': '7'", "all", "'rate': '7'"},
        {"'delayed-retry-type': 'returned', 'delayed-retry-min': 9", "quorum-queues,exchanges",
         "'backoff-on': 'released', 'backoff-min': '9ms', 'backoff-max': '9ms', 'backoff': 'linear', "
         "'jitter': '0', 'amqp-nack': 'released'"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        json_t *body = import(cases[i][0], false), *original = policy_of(cases[i][0]);
        assert_non_null(body);
        assert_string_equal(json_string_value(json_object_get(body, "apply_to")), cases[i][1]);
        assert_json(json_object_get(body, "settings"), cases[i][2]);
        json_t *exported = rabbitmq_policy_export(body);
        assert_true(json_equal(exported, original));
        json_decref(exported);
        json_decref(original);
        json_decref(body);
    }
}

TEST(test_edited_policy_shows_its_new_value_and_its_hints)
{
    json_t *body = import("'queue-mode': 'lazy', 'message-ttl': 5", false);
    json_object_set_new(json_object_get(body, "settings"), "ttl", json_string("1s"));
    json_t *exported = rabbitmq_policy_export(body), *cap = import("'message-ttl': 9, 'expires': 3", true);
    json_t *merged = rabbitmq_policy_merge(body, cap);
    assert_json(json_object_get(exported, "definition"), "'queue-mode': 'lazy', 'message-ttl': 1000");
    assert_json(merged, "'queue-mode': 'lazy', 'message-ttl': 9, 'expires': 3");
    json_decref(merged);
    json_decref(cap);
    json_decref(exported);
    json_decref(body);
}

/* Fails unless reading the policy in RabbitMQ's form and writing it back keeps its effect and that form. */
static void assert_survives_round_trip(const json_t *body)
{
    json_t *read = rabbitmq_policy_export(body), *written = rabbitmq_policy_import(read, false, &rejection);
    json_t *read_again = written != NULL ? rabbitmq_policy_export(written) : NULL;
    if (!json_equal(json_object_get(written, "settings"), json_object_get(body, "settings")) ||
        !json_equal(json_object_get(written, "apply_to"), json_object_get(body, "apply_to")) ||
        !json_equal(read, read_again))
        fail_msg("%s reads as %s, and then is %s", json_dumps(body, 0), json_dumps(read, 0),
                 written != NULL ? json_dumps(written, 0) : rejection.message);
    json_decref(read);
    json_decref(written);
    json_decref(read_again);
}

/* Returns a policy with a valid value of the key. */
static json_t *import_key(const char *key)
{
    static const char *const values[] = {"2000",           "2", "'7D'", "'returned'", "'reject-publish'",
                                         "'at-least-once'"};
    for (size_t i = 0; i < COUNT_OF(values); i++) {
        char definition[100];
        snprintf(definition, sizeof(definition), "'%s': %s", key, values[i]);
        json_t *body = import(definition, false);
        if (body != NULL)
            return body;
    }
    fail_msg("%s needs a valid value in this test", key);
    return NULL;
}

/* Flotilla's interfaces edit the settings and the targets, and keep or drop the spelling. */
TEST(test_every_key_keeps_its_effect_through_every_edit)
{
    const char *key, *name;
    json_t *value;
    for (size_t i = 0; (key = rabbitmq_policy_key(i)) != NULL; i++) {
        json_t *body = import_key(key);
        assert_survives_round_trip(body);
        json_object_foreach (json_object_get(body, "settings"), name, value) {
            json_t *edited = json_deep_copy(body);
            json_object_del(json_object_get(edited, "settings"), name);
            assert_survives_round_trip(edited);
            json_decref(edited);
        }
        json_object_set_new(json_object_get(body, "settings"), "max-bytes", json_string("777"));
        assert_survives_round_trip(body);
        json_t *read = rabbitmq_policy_export(body);
        if (json_object_get(json_object_get(read, "definition"), key) == NULL)
            fail_msg("an edit hides %s", key);
        json_decref(read);
        json_object_set_new(body, "apply_to", json_string("all"));
        assert_survives_round_trip(body);
        json_object_del(body, "rabbitmq");
        assert_survives_round_trip(body);
        json_decref(body);
    }
}

TEST(test_written_back_policy_selects_the_same_queues)
{
    static const char *const cases[] = {"'apply_to': 'queues', 'settings': {'max-attempts': '5'}",
                                        "'apply_to': 'queues', 'settings': {'max-bytes': '5'}",
                                        "'apply_to': 'queues', 'settings': {'backoff-min': '5ms'}",
                                        "'apply_to': 'classic-queues,streams', 'settings': {}"};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        json_t *body = parse("{%s}", cases[i]);
        assert_survives_round_trip(body);
        json_decref(body);
    }
}

TEST(test_written_back_policy_implies_as_much_as_before)
{
    static const char *const cases[] = {
        "'settings': {'max-attempts': '5'}", "'settings': {'max-attempts': '5'}, 'implies': false",
        "'settings': {'backoff-min': '5ms'}", "'settings': {'backoff-min': '5ms'}, 'implies': false"};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        json_t *body = parse("{%s}", cases[i]), *read = rabbitmq_policy_export(body);
        json_t *written = rabbitmq_policy_import(read, false, &rejection);
        assert_non_null(written);
        assert_int_equal(json_is_false(json_object_get(written, "implies")), i % 2);
        json_decref(written);
        json_decref(read);
        json_decref(body);
    }
}

TEST(test_every_argument_changes_a_setting)
{
    static const char *const values[] = {
        "17",    "true", "'7D'", "'quorum'", "'returned'", "'reject-publish'", "'at-least-once'",
        "'key'", "'id'"};
    static const char *const others[] = {"", ", 'x-dead-letter-exchange': 'e'", ", 'x-queue-type': 'stream'"};
    const char *name;
    for (size_t i = 0; (name = amqp_queue_argument(i)) != NULL; i++) {
        bool has_effect = strcmp(name, "x-stream-filter-size-bytes") == 0; /* Filters are exact. */
        for (size_t k = 0; !has_effect && k < COUNT_OF(values) * COUNT_OF(others); k++) {
            struct amqp_queue_plan with = {0}, without = {0};
            struct amqp_argument_error error;
            char text[200];
            snprintf(text, sizeof(text), "'%s': %s%s", name, values[k % COUNT_OF(values)],
                     others[k / COUNT_OF(values)]);
            json_t *queue = parse("{'durable': true, 'arguments': {%s}}", text);
            bool is_valid = amqp_plan_queue_json(&with, queue, &error);
            json_object_del(json_object_get(queue, "arguments"), name);
            has_effect = is_valid && amqp_plan_queue_json(&without, queue, &error) &&
                         queue_settings_difference(without.settings, without.setting_count, with.settings,
                                                   with.setting_count) != NULL;
            json_decref(queue);
            amqp_queue_plan_close(&with);
            amqp_queue_plan_close(&without);
        }
        if (!has_effect)
            fail_msg("%s is stored only in the declaration", name);
    }
}

TEST(test_altered_queue_differs_from_its_declaration)
{
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    struct queue_settings own;
    json_t *queue = parse("{'arguments': {%s}}", QUORUM ", 'x-max-length': 5, 'x-delayed-retry-min': 5");
    assert_true(amqp_plan_queue_json(&plan, queue, &error));
    assert_int_equal(queue_settings_parse(&own, plan.settings, plan.setting_count, NULL), 0);
    own.max_length = 6;
    json_t *names = rabbitmq_altered_settings(plan.declaration.data, plan.declaration.size, &own);
    assert_int_equal(json_array_size(names), 1);
    assert_string_equal(json_string_value(json_array_get(names, 0)), "max-length");
    json_decref(names);
    json_decref(queue);
    amqp_queue_plan_close(&plan);
}

TEST(test_definitions_that_cannot_be_honoured_are_rejected)
{
    static const char *const cases[][2] = {{"", "at least one key"},
                                           {"'federation-upstream-set': 'all'", "needs federation"},
                                           {"'max-priority': 3", "not a known key"},
                                           {"'message-ttl': '5'", "wrong type"},
                                           {"'max-length': -1", "invalid"},
                                           {"'overflow': 'block'", "allowed: drop-head"},
                                           {"'target-group-size': 5", "more than three replicas"},
                                           {"'flotilla-partitions': '2'", "is fixed"},
                                           {"'flotilla-webhook-url': 'http://a'", "belongs to one queue"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++)
        if (import(cases[i][0], false) != NULL || strstr(rejection.message, cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], rejection.message);
    assert_null(import("'dead-letter-exchange': 'e'", true));
}

/* ---- precedence ---- */

struct held_policy {
    json_t *body;
    struct queue_setting settings[POLICY_SETTINGS_MAX];
    struct policy policy;
};

/* Returns NULL for an empty definition. */
static const struct policy *hold(struct held_policy *h, const char *definition, bool is_operator)
{
    const char *name;
    json_t *value;
    h->body = import(definition, is_operator);
    h->policy = (struct policy){.name = "p", .is_operator = is_operator, .settings = h->settings};
    json_object_foreach (json_object_get(h->body, "settings"), name, value)
        h->settings[h->policy.setting_count++] = (struct queue_setting){name, json_string_value(value)};
    return h->body != NULL ? &h->policy : NULL;
}

/* `expected` has settings, and may rely on the defaults that they change. */
static void assert_settings(const struct queue_settings *actual, const char *expected, size_t row)
{
    struct queue_setting set[8];
    struct queue_settings settings;
    json_t *object = parse("{%s}", expected), *value;
    const char *name;
    size_t count = 0;
    json_object_foreach (object, name, value)
        set[count++] = (struct queue_setting){name, json_string_value(value)};
    assert_int_equal(queue_settings_parse(&settings, set, count, NULL), 0);
    for (size_t i = 0; i < count; i++)
        if (!queue_settings_agree(actual, &settings, set[i].name))
            fail_msg("row %zu: %s is not %s", row, set[i].name, set[i].value);
    json_decref(object);
}

TEST(test_arguments_and_policies_combine_as_in_rabbitmq)
{
    /* Each row has the arguments, the policy, the operator policy and the result. */
    static const char *const cases[][4] = {
        {"'x-message-ttl': 5, 'x-max-length': 9", "'message-ttl': 9, 'max-length': 5", "",
         "'ttl': '5ms', 'max-length': '5'"},
        {"'x-max-length': 7", "'max-length': 9, 'expires': 1", "'max-length': 3, 'expires': 2",
         "'max-length': '3', 'expires': '1ms'"},
        {"", "'dead-letter-exchange': 'e'", "", "'dead-letter': 'exchange', 'dead-letter-exchange': 'e'"},
        {QUORUM, "'dead-letter-exchange': 'e', 'delivery-limit': 50", "",
         "'dead-letter-exchange': 'e', 'dead-letter': 'exchange', 'dead-letter-on': 'all', 'max-attempts': "
         "'51'"},
        {QUORUM, "'delivery-limit': -1", "", "'max-attempts': 'none'"},
        {QUORUM, "'delivery-limit': -1", "'delivery-limit': 30", "'max-attempts': '31'"},
        {QUORUM ", 'x-delivery-limit': 20", "'delivery-limit': 50", "", "'max-attempts': '21'"},
        {"", "'consumer-timeout': 7200000", "", "'consumer-timeout': '2h'"},
        {"'x-dead-letter-exchange': 'own'", "'dead-letter-exchange': 'e', 'dead-letter-routing-key': 'k'", "",
         "'dead-letter-exchange': 'own', 'dead-letter-routing-key': 'k'"},
        {"", "'dead-letter-routing-key': 'k'", "", "'dead-letter': 'drop'"},
        {"'x-overflow': 'reject-publish'", "", "'overflow': 'drop-head'", "'overflow': 'reject-publish'"},
        {QUORUM ", 'x-overflow': 'reject-publish'", "'overflow': 'drop-head'", "", "'overflow': 'drop-head'"},
        {"", "'overflow': 'drop-head'", "'overflow': 'reject-publish'", "'overflow': 'reject-publish'"},
        {QUORUM, "'delayed-retry-min': 600000", "", "'backoff-on': 'all', 'backoff-max': '10m'"},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct amqp_queue_plan plan = {0};
        struct amqp_argument_error error;
        struct held_policy policy, cap;
        struct policy_outcome outcome;
        json_t *queue = parse("{'arguments': {%s}}", cases[i][0]);
        assert_true(amqp_plan_queue_json(&plan, queue, &error));
        const struct policy_subject subject = {"q",
                                               plan.settings,
                                               plan.setting_count,
                                               false,
                                               plan.declaration.data,
                                               plan.declaration.size,
                                               .is_only_compacted = false};
        policy_resolve(&subject, hold(&policy, cases[i][1], false), hold(&cap, cases[i][2], true), &outcome);
        assert_string_equal(outcome.conflict, "");
        assert_settings(&outcome.settings, cases[i][3], i);
        json_decref(policy.body);
        json_decref(cap.body);
        json_decref(queue);
        amqp_queue_plan_close(&plan);
    }
}
