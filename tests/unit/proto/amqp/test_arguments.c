/* Tests the translation of the flags and arguments of queue.declare. */
#include "proto/amqp/arguments.h"
#include <stdio.h>

#include "tests/runner/c_test.h"

#define TEXT(literal)                                                                                        \
    {                                                                                                        \
        literal, sizeof(literal) - 1                                                                         \
    }
#define ALWAYS   "consumer-timeout=30m backoff-on=none"
#define CLASSIC  "amqp-type=classic "
#define DEFAULTS CLASSIC "max-attempts=none dead-letter=drop " ALWAYS

static struct amqp_queue_plan plan_of(struct amqp_method declare)
{
    struct amqp_queue_plan plan = {0};
    struct amqp_argument_error error;
    assert_true(amqp_plan_queue(&plan, &declare, &error));
    return plan;
}

TEST(test_arguments_become_valid_settings)
{
    static const struct {
        struct amqp_text arguments;
        const char *settings; /* A bar follows the settings that the client gave. */
    } cases[] = {
        {TEXT("\7unknownV"), " | " DEFAULTS},
        {TEXT("\x0Dx-message-ttll\0\0\0\1\0\0\0\0"), " ttl=4294967296ms | " DEFAULTS},
        {TEXT("\x0Ex-max-priorityB\xFF"), " priorities=256 | " DEFAULTS},
        {TEXT("\x0Ex-max-priorityb\5"), " priorities=6 | " DEFAULTS},
        {TEXT("\x0Cx-queue-typeS\0\0\0\6quorum"),
         " | amqp-type=quorum max-attempts=21 dead-letter-on=exhausted " ALWAYS
         " priorities=32 default-priority=4"},
        {TEXT("\x10x-delivery-limitb\2"), " max-attempts=3 | " CLASSIC "dead-letter=drop " ALWAYS},
        {TEXT("\x10x-delivery-limitb\xFF"), " max-attempts=none | " CLASSIC "dead-letter=drop " ALWAYS},
        {TEXT("\x16x-dead-letter-exchangeS\0\0\0\0"),
         " dead-letter-exchange= dead-letter=exchange | " CLASSIC "max-attempts=none " ALWAYS},
        {TEXT("\x13x-delayed-retry-minb\x09"
              "\x14x-delayed-retry-typeS\0\0\0\x08returned"),
         " backoff-min=9ms backoff-on=released | " CLASSIC
         "max-attempts=none dead-letter=drop consumer-timeout=30m "
         "backoff=linear jitter=0 amqp-nack=released backoff-max=9ms"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct amqp_queue_plan plan = plan_of((struct amqp_method){.arguments = cases[i].arguments});
        struct queue_settings settings;
        char text[512];
        int used = 0;
        for (size_t k = 0; k < plan.setting_count; k++)
            used += sprintf(text + used, "%s %s=%s", k == plan.given_count ? " |" : "", plan.settings[k].name,
                            plan.settings[k].value);
        assert_string_equal(text, cases[i].settings);
        assert_int_equal(queue_settings_parse(&settings, plan.settings, plan.setting_count, NULL), 0);
        amqp_queue_plan_close(&plan);
    }
}

TEST(test_queue_is_transient_only_if_it_ends_by_itself)
{
    static const struct {
        struct amqp_method declare;
        bool is_transient;
    } cases[] = {{{.durable = false}, false},
                 {{.durable = true, .exclusive = true}, true},
                 {{.auto_delete = true}, true},
                 {{.durable = true, .auto_delete = true}, false},
                 {{.arguments = TEXT("\x09x-expiresb\1")}, true},
                 {{.auto_delete = true, .arguments = TEXT("\7x-topicS\0\0\0\1t")}, false}};
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct amqp_queue_plan plan = plan_of(cases[i].declare);
        assert_int_equal(plan.is_transient, cases[i].is_transient);
        amqp_queue_plan_close(&plan);
    }
}

/* The metadata log stores these bytes, so they must not change. */
TEST(test_declaration_is_independent_of_order_and_integer_width)
{
    static const struct amqp_text expected = TEXT("\x09"
                                                  "exclusiveS\0\0\0\5false"
                                                  "\7durableS\0\0\0\5false"
                                                  "\x0B"
                                                  "auto_deleteS\0\0\0\5false"
                                                  "\x0Cx-queue-typeS\0\0\0\7classic"
                                                  "\x09x-expiresS\0\0\0\0015"
                                                  "\6x-rateS\0\0\0\0017");
    static const struct amqp_text tables[] = {TEXT("\x09x-expiresb\5"
                                                   "\6x-rateb\7"),
                                              TEXT("\6x-rateI\0\0\0\7"
                                                   "\1aV"
                                                   "\x09x-expiress\0\5")};
    for (size_t i = 0; i < 2; i++) {
        struct amqp_queue_plan plan = plan_of((struct amqp_method){.arguments = tables[i]});
        const struct amqp_text hints =
            i == 0 ? (struct amqp_text)TEXT("") : (struct amqp_text)TEXT("\5hintsF\0\0\0\3\1aV");
        assert_int_equal(plan.declaration.size, expected.size + hints.size);
        assert_memory_equal(plan.declaration.data, expected.data, expected.size);
        assert_memory_equal(plan.declaration.data + expected.size, hints.data, hints.size);
        amqp_queue_plan_close(&plan);
    }
}
