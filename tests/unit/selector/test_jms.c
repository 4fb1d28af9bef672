/* Tests selectors with the rules of JMS. */
#include "node/selector/selector.h"
#include "proto/error.h"
#include "proto/queue/message.h"

#include "tests/runner/c_test.h"

#define HEADER(name, value)                                                                                  \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)(value), sizeof(value) - 1                            \
    }

static const struct record_header headers[] = {
    HEADER("type", "own"),
    HEADER("type", "car"),
    HEADER(HEADER_MESSAGE_ID, "m1"),
    HEADER(HEADER_CORRELATION_ID, "17"),
    HEADER("delivery-mode", "1"),
    HEADER(HEADER_PRIORITY, "200"),
    HEADER(HEADER_CREATED, "1700000000000"),
    HEADER(HEADER_USER, "ann"),
    HEADER("n", "31"),
    HEADER("digits", "31"),
    HEADER("key", "true"),
    HEADER("tenth", "\x3d\xcc\xcc\xcd"),
    HEADER(HEADER_TYPES, "SppppIStf"),
};
static const struct record full = {.key = (const unsigned char *)"g",
                                   .key_size = 1,
                                   .headers = headers,
                                   .header_count = sizeof headers / sizeof *headers};

static struct selector *compile(const char *text)
{
    struct selector *selector;
    struct error error;
    if (selector_compile_as(SELECTOR_JMS, text, &selector, &error) != 0)
        fail_msg("%s: %s", text, error.message);
    return selector;
}

static void assert_matches(const struct record *record, const char *text)
{
    struct selector *selector = compile(text);
    if (!selector_matches(selector, record))
        fail_msg("%s", text);
    selector_destroy(selector);
}

TEST(test_header_fields_have_their_jms_values)
{
    assert_matches(&full, "JMSType = 'car' AND type = 'own'");
    assert_matches(&full, "JMSMessageID = 'ID:AMQP_NO_PREFIX:m1' AND JMSMessageID LIKE 'ID:%'");
    assert_matches(&full, "JMSCorrelationID = '17' AND NOT JMSCorrelationID = 17");
    assert_matches(&full, "JMSPriority = 9 AND JMSTimestamp = 1700000000000");
    assert_matches(&full, "JMSDeliveryMode = 'NON_PERSISTENT' AND JMSXGroupID = 'g' AND JMSXUserID = 'ann'");
    assert_matches(&full, "jmstype IS NULL");
    assert_matches(&full, "JMSCorrelationID <> 'ID:AMQP_ULONG:17' AND JMSMessageID IN ('x', 'm1')");
    const struct record empty = {.timestamp_ms = 5};
    assert_matches(&empty, "JMSPriority = 4 AND JMSDeliveryMode = 'PERSISTENT' AND JMSTimestamp = 5");
    assert_matches(&empty, "JMSType IS NULL AND JMSMessageID IS NULL AND JMSXGroupID IS NULL");
    const struct record_header id = HEADER(HEADER_MESSAGE_ID, "ID:a:1");
    assert_matches(&(struct record){.headers = &id, .header_count = 1}, "JMSMessageID = 'ID:a:1'");
    const struct record_header sequences[] = {
        HEADER("JMSXGroupSeq", "3"), HEADER("JMSXGroupSeq", "4294967295"), HEADER("JMSXGroupSeq", "-1")};
    for (size_t i = 0; i < 3; i++)
        assert_matches(&(struct record){.headers = &sequences[i], .header_count = 1},
                       i == 0 ? "JMSXGroupSeq = 3" : "JMSXGroupSeq = -1");
    assert_matches(&empty, "JMSXGroupSeq = 0");
}

TEST(test_properties_keep_their_types_and_literals_are_javas)
{
    assert_matches(&full, "");
    assert_matches(&full, "key AND offset IS NULL AND body IS NULL");
    assert_matches(&full, "NOT digits = 31 AND NOT n = '31' AND digits IN ('30', '31')");
    assert_matches(&full, "n = 31L AND n = 0x1F AND n = 037 AND n = 31. AND n = 3.1E1 AND n = 31d");
    assert_matches(&full, "tenth = 0.1f AND tenth <> 0.1 AND n-n = 0 AND 1f / 2 = .5");
}

TEST(test_invalid_selectors_are_rejected)
{
    const char *const texts[] = {
        "n =", "n = 08", "n = 1.5L", "JMSRedelivered", "AMQPriority > 4", "a MATCHES 'b'", "body.a = 1"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        struct selector *selector;
        assert_int_equal(selector_compile_as(SELECTOR_JMS, texts[i], &selector, NULL), ERR_INVALID_SELECTOR);
    }
}

TEST(test_correlation_id_is_reported_only_if_required)
{
    const char *const texts[] = {"n > 1 AND JMSCorrelationID = 'ab'", "n > 1 OR JMSCorrelationID = 'ab'",
                                 "JMSCorrelationID <> 'ab'", "NOT JMSCorrelationID = 'ab'", "JMSType = 'ab'"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        struct selector *selector = compile(texts[i]);
        size_t size;
        const unsigned char *id = selector_correlation_id(selector, &size);
        assert_true(i == 0 ? size == 2 && memcmp(id, "ab", 2) == 0 : id == NULL);
        selector_destroy(selector);
    }
}
