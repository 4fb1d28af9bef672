/* Tests that every setting, key of a policy and part of a message either moves or stops a cutover. The cases
 * come from the tables of settings, so a new setting is covered unless it is listed here as harmless. */
#include "client/cli/migrate/kafka/state.h"
#include "client/cli/migrate/rabbitmq/content.h"
#include "client/cli/migrate/rabbitmq/effective.h"
#include "node/api/definitions/rabbitmq_translate.h"
#include "node/cluster/metadata/topic_config.h"
#include "proto/amqp/policy.h"
#include <stdarg.h>

#include "tests/runner/c_test.h"

static struct migration m;
static struct kafka_migration k;
static struct moving_topic topic = {.name = "t"};

static int set_up(void **)
{
    static const struct cli_command command = {.name = "migrate cutover"};
    m = (struct migration){.command = &command, .source.url = "kafka://source"};
    k = (struct kafka_migration){.m = &m, .noted = json_object()};
    topic.settings = json_object();
    migrate_report_open(&m, &migrate_from_kafka);
    return 0;
}

static int tear_down(void **)
{
    json_decref(m.report);
    json_decref(m.risks);
    json_decref(k.noted);
    json_decref(topic.settings);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Parses JSON with single quotes. */
__attribute__((format(printf, 1, 2))) static json_t *parse(const char *format, ...)
{
    char text[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    for (char *c = text; (c = strchr(c, '\'')) != NULL;)
        *c = '"';
    json_t *value = json_loads(text, 0, NULL);
    assert_non_null(value);
    return value;
}

/* Checks that there is exactly this risk, or none, and deletes it. */
static void expect_risk(bool is_expected, const char *prefix, const char *aspect)
{
    char id[256];
    snprintf(id, sizeof(id), "%s%s", prefix, aspect);
    if (migrate_risk_count(&m) != is_expected || (json_object_get(m.risks, id) != NULL) != is_expected)
        fail_msg("%s, but got %s", id, json_dumps(m.risks, 0));
    json_object_clear(m.risks);
}

static bool is_listed(const char *name, const char *list)
{
    char word[128];
    snprintf(word, sizeof(word), " %s ", name);
    return strstr(list, word) != NULL;
}

TEST(test_gate_opens_only_when_each_risk_is_named)
{
    const char *ids[] = {"queue:a:ttl", "queue:a", "queue:*:ttl"};
    m.accepted = (struct cli_list){.items = ids, .count = CLI_COUNT(ids)};
    assert_true(migrate_risk(&m, "queue", "a", "ttl", "text"));
    assert_int_equal(migrate_gate(&m), CLI_OK);
    assert_false(migrate_risk(&m, "queue", "b", "ttl", "text") ||
                 migrate_risk(&m, "queue", "a", "rate", "text"));
    migrate_flush(&m);
    assert_int_equal(migrate_gate(&m), CLI_FAILED);
}

/* ---- Kafka ---- */

TEST(test_every_topic_setting_moves_or_is_a_risk)
{
    static const char harmless[] =
        " compression.gzip.level compression.lz4.level compression.type compression.zstd.level "
        "follower.replication.throttled.replicas leader.replication.throttled.replicas local.retention.bytes "
        "local.retention.ms min.insync.replicas remote.log.copy.disable remote.log.delete.on.disable "
        "remote.storage.enable segment.bytes segment.ms ";
    size_t count;
    for (const struct topic_config_key *key = topic_config_keys(&count); count-- > 0; key++) {
        if (key->support == TOPIC_CONFIG_NO_EFFECT || key->support == TOPIC_CONFIG_UNLISTED ||
            strstr(key->name, "migration.") != NULL)
            continue;
        const bool matters = !is_listed(key->name, harmless);
        json_t *actual = json_pack("{ss}", key->name, "12345");
        settings_compare_rest(&k, &topic, actual);
        json_decref(actual);
        expect_risk(matters, "topic:t:", key->name);
        assert_int_equal(settings_translate(&k, &topic, key->name, NULL, SETTING_BUILT_IN), !matters);
        expect_risk(matters, "topic:t:", key->name);
        assert_true(settings_translate(&k, &topic, key->name, key->default_value, SETTING_BUILT_IN));
        assert_string_equal(json_string_value(json_object_get(topic.settings, key->name)),
                            key->default_value);
        expect_risk(false, "topic:t:", key->name);
    }
    for (enum setting_origin origin = SETTING_BUILT_IN; origin <= SETTING_OF_TOPIC; origin++) {
        settings_translate(&k, &topic, "future", "1", origin);
        expect_risk(origin != SETTING_BUILT_IN, "topic:t:", "future");
    }
}

TEST(test_topic_with_unknown_cleanup_policy_deletes_nothing)
{
    settings_translate(&k, &topic, "retention.ms", "1000", SETTING_OF_TOPIC);
    settings_keep_records(&k, &topic,
                          settings_translate(&k, &topic, "cleanup.policy", "archive", SETTING_OF_TOPIC));
    assert_string_equal(json_string_value(json_object_get(topic.settings, "retention.ms")), "-1");
    assert_int_equal(migrate_risk_count(&m), 2);
}

/* ---- RabbitMQ ---- */

TEST(test_every_queue_setting_that_differs_is_a_risk)
{
    const struct rabbit_survey s = {.m = &m};
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        json_t *queue = parse("{'name': 'q', 'type': '%s', 'arguments': {}}",
                              queue_setting_fits(key->name, false) ? "quorum" : "stream");
        json_t *actual = effective_settings(&s, queue);
        json_object_set_new(actual, key->name, json_string("12345"));
        effective_compare_queue(&s, queue, actual, &(struct queue_progress){0});
        expect_risk(!is_listed(key->name, " replicas count-backlog require-encryption "),
                    "queue:q:", key->name);
        json_decref(actual);
        json_decref(queue);
    }
}

/* Takes over the definitions, reports their risks, and returns their translation. */
static json_t *survey(json_t *definitions)
{
    struct rabbitmq_translation t = rabbitmq_translate(definitions, NULL);
    json_t *exchanges = json_pack("{sO*}", "first", json_array_get(cli_member(definitions, "exchanges"), 0));
    rabbit_survey_report_risks(&(struct rabbit_survey){&m, .definitions = definitions, .findings = t.report,
                                                       .exchanges_by_key = exchanges,
                                                       .queues = cli_member(definitions, "queues")});
    json_decref(exchanges);
    json_decref(definitions);
    json_decref(t.report);
    return t.document;
}

TEST(test_policy_with_any_key_stays_or_fails_the_import)
{
    static const char *const values[] = {"2000", "2000000",          "-2", "'all'",
                                         "'7D'", "'reject-publish'", "[]", "'at-least-once'"};
    const char *key;
    for (size_t i = 0; (key = rabbitmq_policy_key(i)) != NULL; i++) {
        size_t kept = 0;
        for (size_t v = 0; v < CLI_COUNT(values); v++) {
            json_t *document = survey(
                parse("{'policies': [{'name': 'p', 'pattern': 'q', 'definition': {'%s': %s, 'future': 1}}]}",
                      key, values[v]));
            const bool stays = cli_member(document, "policies.p") != NULL;
            expect_risk(true, "policy:p:", stays ? "future" : "invalid");
            kept += stays;
            json_decref(document);
        }
        if (kept == 0)
            fail_msg("no policy with %s stays", key);
    }
}

TEST(test_unknown_definitions_are_risks)
{
    static const char *const cases[][2] = {
        {"'queues': [{'name': 'q', 'arguments': {'x-future': 1}}]", "queue:q:x-future"},
        {"'queues': [{'name': 'q', 'arguments': {'x-rate': 1}}]", "queue:q:rate"},
        {"'queues': [{'name': 'q', 'arguments': {'x-queue-type': 'future'}}]", "queue:q:unsupported"},
        {"'queues': [{'name': 'q', 'arguments': {'x-message-ttl': 9}, 'messages': 1}]",
         "queue:q:message-age"},
        {"'queues': [{'name': 'q', 'arguments': {'x-queue-mode': 'lazy'}}]", ""},
        {"'queues': [{'name': 'q', 'type': 'quorum', 'arguments': {}}]", "queue:q:priority-order"},
        {"'exchanges': [{'name': 'e', 'type': 'x-consistent-hash'}]", "exchange:e:hash"},
        {"'exchanges': [{'name': 'e', 'type': 'x-delayed-message', 'messages_delayed': 0, "
         "'arguments': {'x-delayed-type': 'topic'}}]",
         "exchange:e:routed-early"},
        {"'exchanges': [{'name': 'e', 'type': 'x-future'}]", "exchange:e:unsupported"},
        {"'policies': [{'name': 'p', 'pattern': 'a++', 'definition': {'max-length': 1}}]",
         "policy:p:invalid"},
        {"'parameters': [{'name': 's', 'component': 'shovel'}]", "parameter:s:unsupported"},
        {"'global_parameters': [{'name': 'cluster_name', 'value': 'a'}]", ""},
        {"'future': [1]", "section:future:unsupported"},
    };
    for (size_t i = 0; i < CLI_COUNT(cases); i++) {
        json_decref(survey(parse("{%s}", cases[i][0])));
        expect_risk(cases[i][1][0] != 0, cases[i][1], "");
    }
}

#define DATA "\0\x53\x75\xa0\1x"
#define CASE(sections, loss)                                                                                 \
    {                                                                                                        \
        sections, sizeof(sections) - 1, loss                                                                 \
    }

TEST(test_message_parts_that_the_conversion_loses_are_found)
{
    static const struct {
        const char *sections;
        size_t size;
        const char *loss;
    } cases[] = {
        CASE("\0\x53\x73\xc0\4\1\xa1\1i" DATA, NULL),
        CASE("\0\x53\x73\xc0\3\1\x53\7" DATA, "message-id"),
        CASE("\0\x53\x73\xc0\7\4\x40\x40\x40\xa1\1s" DATA, "subject"),
        CASE("\0\x53\x72\xc1\5\2\xa3\1k\x41" DATA, "annotations"),
        CASE("\0\x53\x74\xc1\5\2\xa1\1k\x44" DATA, "application-properties"),
        CASE("\0\x53\x77\xa1\1x", "body"),
        CASE(DATA DATA, "body"),
        CASE(DATA "\0\x53\x78\xc1\1\0", "other-sections"),
        CASE(DATA "\xff", "other-sections"),
    };
    for (size_t i = 0; i < CLI_COUNT(cases); i++) {
        struct message_traits traits = {0};
        content_examine(&traits, cases[i].sections, cases[i].size);
        assert_int_equal(traits.loss_count, cases[i].loss != NULL);
        if (cases[i].loss != NULL)
            assert_string_equal(traits.losses[0], cases[i].loss);
    }
}
