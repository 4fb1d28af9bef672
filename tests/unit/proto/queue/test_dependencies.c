/* Tests what the settings of a queue imply, for each setting of the table and each protocol's defaults. */
#include "proto/management.h"
#include "proto/queue/dependencies.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))

static const struct creator {
    const char *settings, *manager;
    uint32_t rules;
} creators[] = {
    {"", NULL, 0},
    {"amqp-type=classic max-attempts=none dead-letter=drop consumer-timeout=30m backoff-on=none", NULL, 0},
    {"amqp-type=quorum max-attempts=21 dead-letter-on=exhausted consumer-timeout=30m backoff-on=none", NULL,
     0},
    {"priorities=10 default-priority=4 backoff-on=none consumer-timeout=none", NULL, 0},
    {"max-attempts=none backoff-on=none dead-letter-on=failed", "sqs", 0},
    {"topic=t max-attempts=none backoff-min=0ms dead-letter=drop", "jetstream", RULE_NUMBERS_DELIVERIES},
    {"topic=t max-attempts=none backoff-on=none consumer-timeout=none", "pulsar", RULE_FORGIVES_DISCONNECTS},
    {"topic=t max-attempts=5 backoff-on=none dead-letter=drop", "share-group", 0},
};

static struct queue_setting set[64];
static struct policy_subject queue;
static struct policy_outcome outcome;

static void store(const char *name, const char *value)
{
    size_t at = 0;
    while (at < queue.set_count && strcmp(set[at].name, name) != 0)
        at++;
    queue.set_count += at == queue.set_count;
    set[at] = value != NULL ? (struct queue_setting){name, value} : set[--queue.set_count];
    queue.chosen &= ~queue_setting_bit(name);
}

static void create(const struct creator *c)
{
    static char text[256];
    queue = (struct policy_subject){"q", set, .rules = c->rules, .manager = c->manager};
    for (char *word = strtok(strcpy(text, c->settings), " "); word != NULL; word = strtok(NULL, " ")) {
        char *value = strchr(word, '=');
        *value++ = '\0';
        store(word, value);
    }
}

static void alter(const char *name, const char *value)
{
    static struct merged_settings merged;
    queue_settings_merge(&merged, &queue, &(struct queue_setting){name, value}, 1, false);
    for (size_t i = 0; i < merged.count; i++)
        store(merged.changes[i].name, merged.changes[i].value);
    queue.chosen |= merged.chosen;
}

static const char *summary(const struct policy *policy)
{
    static char text[FAILURE_SUMMARY_SIZE];
    policy_resolve(&queue, policy, NULL, &outcome);
    return queue_failure_summary("q", &outcome.settings, text);
}

/* Each setting that implies others, with a part of the summary that shows its effect. */
static const struct sample {
    const char *name, *value, *effect;
} samples[] = {{"max-attempts", "3", "3 attempts, 1 s to 5 min apart, then to q.dead"},
               {"backoff", "linear", "1 s to 5 min apart"},
               {"backoff-on", "all", "1 s to 5 min apart"},
               {"backoff-min", "4s", "4 s to 5 min apart"},
               {"backoff-max", "2h", "1 s to 2 h apart"},
               {"jitter", "50", "1 s to 5 min apart"},
               {"dead-letter", "queue", "to q.dead"},
               {"dead-letter-queue", "other", "to other"},
               {"dead-letter-exchange", "x", "to the exchange x"},
               {"dead-letter-on", "failed", "to q.dead"},
               {"breaker", "50", "apart, then to q.dead"},
               {"webhook-url", "http://h/", "apart, then to q.dead"},
               {"lease", "1s", ""}};

TEST(test_each_setting_that_implies_others_has_a_sample)
{
    const struct queue_setting_key *key;
    uint64_t sampled = 0;
    for (size_t i = 0; i < COUNT_OF(samples); i++)
        sampled |= queue_setting_bit(samples[i].name);
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++)
        assert_int_equal(queue_setting_lifts(key->name, "1") != 0, (sampled >> i) & 1);
}

static void assert_effect(const struct creator *c, const struct sample *s, const struct policy *policy)
{
    if (strstr(summary(policy), s->effect) == NULL)
        fail_msg("%s=%s on {%s}: %s", s->name, s->value, c->settings, summary(policy));
    if (strcmp(s->name, "lease") == 0)
        assert_int_equal(outcome.settings.consumer_timeout_ms, 1000);
}

TEST(test_setting_has_its_effect_with_every_creator_until_it_is_reset)
{
    char original[FAILURE_SUMMARY_SIZE];
    for (const struct creator *c = creators; c < creators + COUNT_OF(creators); c++) {
        for (const struct sample *s = samples; s < samples + COUNT_OF(samples); s++) {
            create(c);
            strcpy(original, summary(NULL));
            const int64_t timeout_ms = outcome.settings.consumer_timeout_ms;
            const struct queue_setting setting = {s->name, s->value};
            if (policy_allows_setting(s->name, false))
                assert_effect(
                    c, s,
                    &(struct policy){"/", "p", .settings = &setting, .setting_count = 1, .implies = true});
            alter(s->name, s->value);
            assert_effect(c, s, NULL);
            alter(s->name, NULL);
            if (strcmp(summary(NULL), original) != 0)
                fail_msg("a reset of %s on {%s} leaves: %s", s->name, c->settings, summary(NULL));
            assert_int_equal(outcome.settings.consumer_timeout_ms, timeout_ms);
        }
    }
}

TEST(test_order_of_two_changes_does_not_matter)
{
    char first[FAILURE_SUMMARY_SIZE];
    for (const struct creator *c = creators; c < creators + COUNT_OF(creators); c++) {
        for (const struct sample *s = samples; s < samples + COUNT_OF(samples); s++) {
            if (strncmp(s->name, "dead-letter", strlen("dead-letter")) == 0)
                continue;
            create(c);
            alter("dead-letter", "drop");
            alter(s->name, s->value);
            assert_non_null(strstr(strcpy(first, summary(NULL)), "dropped"));
            create(c);
            const bool was_unlimited = strstr(summary(NULL), "unlimited") != NULL;
            alter(s->name, s->value);
            alter("dead-letter", "drop");
            assert_string_equal(summary(NULL), first);
            assert_int_equal(strstr(first, "unlimited") != NULL, was_unlimited && s != samples);
        }
    }
}

TEST(test_entries_without_marks_imply_nothing)
{
    const struct queue_setting limit = {"max-attempts", "2"};
    create(&creators[1]);
    store("max-attempts", "3");
    store("backoff-min", "4s");
    assert_string_equal(summary(NULL), "3 attempts without a wait, then dropped");
    assert_string_equal(summary(&(struct policy){"/", "p", .settings = &limit, .setting_count = 1}),
                        "2 attempts without a wait, then dropped");
    create(&(struct creator){.settings = "lease=1s"});
    (void)summary(NULL);
    assert_int_equal(outcome.settings.consumer_timeout_ms, QUEUE_NO_LIMIT);
}

TEST(test_only_a_protocols_limit_is_not_native)
{
    const struct queue_setting limit = {"max-attempts", "2"};
    struct policy policy = {"/", "p", .settings = &limit, .setting_count = 1};
    for (const struct creator *c = creators; c < creators + COUNT_OF(creators); c++) {
        create(c);
        policy.implies = false;
        assert_false(queue_limit_is_native(&queue, &policy, NULL));
        policy.implies = true;
        assert_true(queue_limit_is_native(&queue, NULL, &policy));
        store("max-attempts", "2");
        assert_false(queue_limit_is_native(&queue, NULL, NULL));
        alter("max-attempts", "2");
        assert_true(queue_limit_is_native(&queue, NULL, NULL));
    }
    create(&creators[1]);
    alter("breaker", "50");
    assert_true(queue_limit_is_native(&queue, NULL, NULL));
    create(&(struct creator){.settings = "amqp-type=classic max-attempts=2 dead-letter-exchange=x"});
    assert_int_equal(queue_settings_chosen_at_creation(&queue), queue_setting_bit("max-attempts"));
    store("backoff-on", "none");
    assert_int_equal(queue_settings_chosen_at_creation(&queue), 0);
}

TEST(test_summary_covers_each_kind_of_queue)
{
    static const char *const cases[][2] = {
        {"max-attempts=1", "1 attempt, then to q.dead"},
        {"max-attempts=none backoff-min=1500ms backoff-max=1500ms",
         "unlimited attempts, 1500 ms apart; a rejected message goes to q.dead; no wait after a consumer "
         "disconnects"},
        {"max-attempts=none backoff-on=none dead-letter=drop",
         "unlimited attempts without a wait; a rejected message is dropped"},
        {"max-attempts=21 backoff-on=none dead-letter-on=exhausted",
         "21 attempts without a wait, then to q.dead; a rejected message is dropped"},
        {"backoff-on=released dead-letter-exchange= dead-letter-routing-key=r",
         "10 attempts without a wait (releases are 1 s to 5 min apart), then to r"},
        {"max-attempts=1 dead-letter-exchange=x dead-letter-routing-key=r",
         "1 attempt, then to the exchange x with the routing key r"},
        {"stream=true", "no retries; the message stays in the stream, where a consumer can read it again"}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        create(&(struct creator){.settings = cases[i][0]});
        assert_string_equal(summary(NULL), cases[i][1]);
    }
}
