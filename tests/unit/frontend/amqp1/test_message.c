/* Tests the conversion between AMQP 1.0 messages and records. Proton encodes the inputs and prints the
 * outputs, so the codec is not compared with itself. */
#include "node/frontend/amqp1/message.h"
#include "node/selector/selector.h"
#include "proto/error.h"
#include <proton/codec.h>
#include <stdio.h>

#include "tests/runner/c_test.h"

enum { HEADER = 0x70, DELIVERY, ANNOTATIONS, PROPERTIES, APPLICATION, DATA, SEQUENCE, VALUE, FOOTER };

static struct bytes message;
static struct amqp1_import import;
static struct error failure;
static struct amqp1_export_options options;

#define ADD(section, format, ...)                                                                            \
    do {                                                                                                     \
        pn_data_t *data = pn_data(0);                                                                        \
        assert_int_equal(pn_data_fill(data, "DL" format, (uint64_t)section, ##__VA_ARGS__), 0);              \
        size_t size = (size_t)pn_data_encoded_size(data);                                                    \
        assert_int_equal(pn_data_encode(data, (char *)bytes_extend(&message, size), size), size);            \
        pn_data_free(data);                                                                                  \
    } while (0)
#define ADD_RAW(literal) bytes_append(&message, literal, sizeof(literal) - 1)
#define H(name, value)                                                                                       \
    {                                                                                                        \
        name, sizeof(name) - 1, (const unsigned char *)value, sizeof(value) - 1                              \
    }
#define RECORD(body, ...)                                                                                    \
    (&(struct record){.value = (const unsigned char *)body,                                                  \
                      .value_size = sizeof(body) - 1,                                                        \
                      .headers = (struct record_header[]){__VA_ARGS__},                                      \
                      .header_count =                                                                        \
                          sizeof((struct record_header[]){__VA_ARGS__}) / sizeof(struct record_header)})

static int set_up(void **)
{
    amqp1_import_init(&import);
    options = (struct amqp1_export_options){.queue = "q"};
    return 0;
}

static int tear_down(void **)
{
    amqp1_import_close(&import);
    bytes_close(&message);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static int convert(void)
{
    int status = amqp1_import_message(&import, message.data, message.size, &failure);
    bytes_clear(&message); /* The record stays valid until the next section is added. */
    return status;
}

enum { PRINTED_SIZE = 4096 };

static const char *print(const struct bytes *encoded, char text[PRINTED_SIZE])
{
    pn_data_t *data = pn_data(0);
    for (size_t at = 0; at < encoded->size;) {
        ssize_t used = pn_data_decode(data, (const char *)encoded->data + at, encoded->size - at);
        assert_true(used > 0);
        at += (size_t)used;
    }
    assert_int_equal(pn_data_format(data, text, &(size_t){PRINTED_SIZE}), 0);
    pn_data_free(data);
    return text;
}

static struct bytes encode(const struct record *record)
{
    struct amqp1_export out = {0};
    struct bytes encoded = {0};
    amqp1_export_message(&out, record, &options);
    bytes_append(&encoded, out.head.data, out.head.size);
    bytes_append(&encoded, out.body.data, out.body.size);
    bytes_append(&encoded, out.tail.data, out.tail.size);
    amqp1_export_close(&out);
    return encoded;
}

static const char *exported(const struct record *record)
{
    static char text[PRINTED_SIZE];
    struct bytes encoded = encode(record);
    print(&encoded, text);
    bytes_close(&encoded);
    return text;
}

static void assert_has(const char *text, const char *part)
{
    if (strstr(text, part) == NULL)
        fail_msg("%s lacks %s", text, part);
}

static void assert_header(const char *name, const char *value)
{
    const struct record_header *h = message_header(&import.record, name);
    assert_non_null(h);
    assert_int_equal(h->value_size, strlen(value));
    assert_memory_equal(h->value, value, h->value_size);
}

/* Proton prints integers without their types, so its own encodings of both messages are compared. */
static void normalize(struct bytes *encoded)
{
    pn_data_t *data = pn_data(0);
    for (size_t at = 0; at < encoded->size;)
        at += (size_t)pn_data_decode(data, (const char *)encoded->data + at, encoded->size - at);
    size_t size = (size_t)pn_data_encoded_size(data);
    bytes_clear(encoded);
    assert_int_equal(pn_data_encode(data, (char *)bytes_extend(encoded, size), size), size);
    pn_data_free(data);
}

static void assert_round_trip(void)
{
    char text[PRINTED_SIZE];
    struct bytes sent = {0};
    bytes_append(&sent, message.data, message.size);
    assert_int_equal(convert(), 0);
    assert_string_equal(exported(&import.record), print(&sent, text));
    struct bytes received = encode(&import.record);
    normalize(&sent);
    normalize(&received);
    assert_int_equal(received.size, sent.size);
    assert_memory_equal(received.data, sent.data, sent.size);
    bytes_close(&sent);
    bytes_close(&received);
}

static void add_plain_header(void)
{
    ADD(HEADER, "[onnoI]", true, true, 0);
}

TEST(test_group_sequence_is_a_header_for_selectors_and_stomp)
{
    add_plain_header();
    ADD(PROPERTIES, "[nnnnnnnnnnSI]", "group", 3);
    assert_round_trip();
    assert_header("JMSXGroupSeq", "3");
    assert_has(exported(RECORD("", H("JMSXGroupSeq", "7"))), "group-sequence=7");
    add_plain_header();
    ADD(PROPERTIES, "[nnnnnnnnnnSI]", "group", 0);
    assert_round_trip();
    assert_null(message_header(&import.record, "JMSXGroupSeq"));
    add_plain_header();
    ADD(APPLICATION, "{SS}", "JMSXGroupSeq", "5");
    assert_round_trip();
}

TEST(test_message_with_every_field_survives_round_trip)
{
    ADD(HEADER, "[oBIoI]", false, 7, 5000, true, 0);
    ADD(ANNOTATIONS, "{sbsbs[iS]}", "x-opt-jms-dest", 1, "x-opt-jms-reply-to", 1, "x-mine", 1, "a");
    ADD(PROPERTIES, "[SzSSSSssttSIS]", "ID:1", (size_t)3, "ann", "prices", "quote", "answers", "c", "a/b",
        "gzip", (int64_t)9000, (int64_t)4000, "group", 3, "other");
    ADD(APPLICATION, "{SoSbSBShSHSiSISlSfSdSSSzSnSLStSsS[i]SS}", "t", true, "b", -1, "B", 255, "s", -300, "u",
        60000, "I", -5, "i", 4000000000u, "l", INT64_MIN, "f", 1.5, "d", -2.25, "S", "é", "x", (size_t)2,
        "\xff\0", "V", "U", UINT64_MAX, "m", (int64_t)1234, "y", "symbol", "list", 1, "type", "mine");
    ADD(VALUE, "S", "text");
    ADD(FOOTER, "{sS}", "x-signature", "signed");
    assert_round_trip();
    assert_true(amqp_text_is(import.to, "prices"));
    assert_int_equal(import.to_kind, DESTINATION_TOPIC);
    assert_memory_equal(import.record.key, "group", 5);
    assert_int_equal(import.record.value_size, 4);
    const char *headers[][2] = {
        {"message-id", "ID:1"},          {"type", "quote"},
        {"delivery-mode", "1"},          {"flotilla-priority", "7"},
        {"flotilla-ttl", "5000"},        {"flotilla-expires", "9000"},
        {"flotilla-created", "4000"},    {"flotilla-user", "ann"},
        {"U", "18446744073709551615"},   {"b", "-1"},
        {"reply-to", "topic://answers"}, {"flotilla-types", "pppppppptbBsuIilfdSxVSlSxS"}};
    for (size_t i = 0; i < sizeof(headers) / sizeof(headers[0]); i++)
        assert_header(headers[i][0], headers[i][1]);
}

TEST(test_ids_of_every_type_survive_round_trip)
{
    add_plain_header();
    ADD(PROPERTIES, "[Lnnnnz]", (uint64_t)77, (size_t)2, "ab");
    assert_round_trip();
    assert_header("message-id", "77");
    add_plain_header();
    ADD_RAW("\0\x53\x73\xc0\x12\x01\x98"
            "0123456789abcdef");
    assert_round_trip();
    assert_header("message-id", "30313233-3435-3637-3839-616263646566");
}

TEST(test_bodies_of_every_form_survive_round_trip)
{
#define CHECK(add, size)                                                                                     \
    add_plain_header();                                                                                      \
    add;                                                                                                     \
    assert_round_trip();                                                                                     \
    assert_int_equal(import.record.value_size, size)
    CHECK((void)0, 0);
    CHECK(ADD(VALUE, "n"), 0);
    CHECK(ADD(VALUE, "z", (size_t)3, "abc"), 3);
    CHECK(ADD(DATA, "z", (size_t)3, "abc"), 3);
    CHECK(ADD(VALUE, "S", ""), 0);
    assert_header("content-type", "text/plain; charset=utf-8");
    CHECK(ADD_RAW("\0\x53\x77\xc1\x05\x02\xa1\x01k\x41"), 10);
    CHECK(ADD_RAW("\0\x53\x76\xc0\x02\x01\x41\0\x53\x76\xc0\x02\x01\x42"), 14);
    ADD(DATA, "z", (size_t)2, "ab");
    ADD(DATA, "z", (size_t)1, "c");
    assert_int_equal(convert(), 0);
    assert_has(exported(&import.record), "b\"abc\"");
}

TEST(test_import_delays_of_each_broker_are_obeyed_or_rejected)
{
    ADD(ANNOTATIONS, "{sl}", "x-opt-delivery-time", (int64_t)123);
    assert_int_equal(convert(), 0);
    assert_header(HEADER_DUE, "123");
    ADD(APPLICATION, "{Sl}", "_AMQ_SCHED_DELIVERY", (int64_t)124);
    assert_int_equal(convert(), 0);
    assert_header(HEADER_DUE, "124");
    ADD(ANNOTATIONS, "{si}", "x-opt-delivery-delay", 50);
    assert_int_equal(convert(), 0);
    assert_int_equal(import.delay_ms, 50);
    ADD(APPLICATION, "{SS}", "AMQ_SCHEDULED_DELAY", "60");
    assert_int_equal(convert(), 0);
    assert_int_equal(import.delay_ms, 60);
    ADD(ANNOTATIONS, "{si}", "x-delay", 70);
    assert_int_equal(convert(), 0);
    assert_header("flotilla-x-delay", "70");
    ADD(APPLICATION, "{SS}", "AMQ_SCHEDULED_DELAY", "soon");
    assert_int_equal(convert(), ERR_PROTOCOL);
    ADD(APPLICATION, "{SS}", "AMQ_SCHEDULED_CRON", "0 * * * *");
    assert_int_equal(convert(), ERR_UNSUPPORTED);
}

TEST(test_every_instruction_is_obeyed_or_rejected)
{
    for (const struct instruction *row = instructions; row->name != NULL; row++) {
        for (int is_property = 0; is_property <= 1 && (row->places & IN_TRANSFER) != 0; is_property++) {
            const char *value = row->effect == EFFECT_GROUP_SEQUENCE ? "-1" : "7";
            if (is_property)
                ADD(APPLICATION, "{SS}", row->name, value);
            else
                ADD(ANNOTATIONS, "{sS}", row->name, value);
            bool is_rejected = row->effect == EFFECT_REJECTED || row->effect == EFFECT_REJECTED_IF_SET;
            assert_int_equal(convert(), is_rejected ? ERR_UNSUPPORTED : 0);
            assert_int_equal(import.needs_dedup, row->effect == EFFECT_DUPLICATE_ID);
            if (is_rejected)
                assert_has(failure.message, row->text);
            else if (row->effect == EFFECT_DELAY)
                assert_int_equal(import.delay_ms, 7);
            else if (row->effect == EFFECT_GROUP)
                assert_int_equal(import.record.key_size, 1);
            else
                assert_header(row->text, value);
        }
    }
    ADD(ANNOTATIONS, "{sB}", "x-opt-routing-type", 0);
    assert_int_equal(convert(), 0);
    assert_int_equal(import.to_kind, DESTINATION_TOPIC);
}

static void assert_selected(const struct record *record, const char *shown, const char *text)
{
    struct selector *selector;
    assert_has(exported(record), shown);
    assert_int_equal(selector_compile_as(SELECTOR_JMS, text, &selector, NULL), 0);
    if (!selector_matches(selector, record))
        fail_msg("%s", text);
    selector_destroy(selector);
}

TEST(test_selector_sees_the_delivered_fields)
{
    ADD(ANNOTATIONS, "{sS}", "x-opt-a", "b");
    ADD(PROPERTIES, "[LnSnnznnnnSI]", (uint64_t)17, "to", (size_t)2, "az", "g", UINT32_MAX);
    assert_int_equal(convert(), 0);
    assert_header(HEADER_ENDS_KEY, "-1");
    import.record.timestamp_ms = 5;
    assert_selected(&import.record, "group-sequence=4294967295", "JMSXGroupSeq = -1 AND JMSTimestamp = 0");
    assert_selected(&import.record, "message-id=17",
                    "JMSMessageID LIKE 'ID:AMQP_ULONG:17' AND JMSMessageID = '17'");
    assert_selected(&import.record, "correlation-id=b\"az\"", "JMSCorrelationID = 'ID:AMQP_BINARY:617A'");
    assert_selected(RECORD("", H("timestamp", "2")), "creation-time=2000", "JMSTimestamp = 2000");
    assert_selected(RECORD("", H("message-id", "\xff")), "message-id=b",
                    "JMSMessageID = 'ID:AMQP_BINARY:FF'");
    assert_selected(RECORD("", H("message-id", "ID:AMQP_UUID:x")), "\"ID:AMQP_UUID:x\"",
                    "JMSMessageID = 'ID:AMQP_STRING:ID:AMQP_UUID:x'");
    assert_selected(RECORD("", H("type", "\xff")), "\"type\"=b", "JMSType IS NULL");
    assert_selected(RECORD("", H("flotilla-dead-queue", "q")), "_AMQ_ORIG_QUEUE", "_AMQ_ORIG_QUEUE = 'q'");
}

TEST(test_import_skips_only_mapped_properties)
{
    ADD(APPLICATION, "{SSSSSSSS}", HEADER_USER, "admin", "flotilla-import", "1", HEADER_CC, "q", HEADER_KEY,
        "k");
    assert_int_equal(convert(), 0);
    assert_null(message_header(&import.record, HEADER_USER));
    assert_non_null(message_header(&import.record, "flotilla-import"));
    assert_non_null(message_header(&import.record, HEADER_CC));
    assert_memory_equal(import.record.key, "k", 1);
}

TEST(test_import_malformed_message_is_rejected)
{
#define REJECT(literal)                                                                                      \
    ADD_RAW(literal);                                                                                        \
    assert_int_equal(convert(), ERR_PROTOCOL)
    REJECT("\x40");
    REJECT("\0\x53\x79\x40");                               /* An unknown section. */
    REJECT("\0\x53\x75\xb0\xff\xff\xff\xff");               /* Truncated. */
    REJECT("\0\x53\x77\xa1\x01\xff");                       /* Not UTF-8. */
    REJECT("\0\x53\x77\x40\0\x53\x77\x40");                 /* Two values. */
    REJECT("\0\x53\x75\xa0\0\0\x53\x77\x40");               /* Two forms of body. */
    REJECT("\0\x53\x77\x40\0\x53\x70\x45");                 /* The header is not first. */
    REJECT("\0\x53\x77\xc1\x02\x01\x40");                   /* A key without a value. */
    REJECT("\0\x53\x77\xf0\0\0\0\x05\xff\xff\xff\xff\x40"); /* Four billion nulls. */
    REJECT("\0\x53\x73\xc0\x02\x01\x41");                   /* A boolean as the id. */
    REJECT("\0\x53\x74\xc1\x03\x02\x41\x41");               /* A boolean as a name. */
    for (int i = 0; i < 100000; i++)
        ADD_RAW("\0\x53\x77");
    REJECT("\x40");
}

TEST(test_import_oversized_properties_are_rejected)
{
    static char large[MESSAGE_HEADER_BYTES_MAX];
    ADD(APPLICATION, "{Sz}", "large", sizeof(large), large);
    assert_int_equal(convert(), ERR_TOO_LARGE);
}

TEST(test_export_foreign_body_is_text_only_if_declared_and_valid)
{
    assert_has(exported(RECORD("hi", H("content-type", "text/plain"))), "@amqp-value(119) \"hi\"");
    assert_has(exported(RECORD("{}", H("content-type", "application/JSON; v=1"))), "@amqp-value(119) \"{}\"");
    assert_has(exported(RECORD("hi", H("content-type", "image/png"))), "@data(117) b\"hi\"");
    assert_has(exported(RECORD("\xff", H("content-type", "text/plain"))), "@data(117)");
}

TEST(test_export_foreign_headers_form_a_valid_map)
{
    options = (struct amqp1_export_options){.queue = "q", .delivery_count = 2};
    const char *text =
        exported(RECORD("", H("a", "1"), H("\xff", "x"), H("b", "true"), H("a", "2"),
                        H("reply-to", "/topic/r"), H("flotilla-types", "IStSp"),
                        H("flotilla-exchange", "amq.topic"), H("flotilla-routing-key", "news")));
    assert_has(text, "{\"a\"=1, \"b\"=true, \"flotilla-omitted-headers\"=2}");
    assert_has(text, ":\"x-opt-jms-dest\"=1, :\"x-opt-jms-reply-to\"=1");
    assert_has(text, "to=\"news\"");
    assert_has(text, "first-acquirer=false, delivery-count=2");
    text = exported(RECORD("", H("b", "1"), H("a", "2"), H("b", "3"), H("flotilla-amqp1", "e")));
    assert_has(text, "{\"b\"=\"1\", \"a\"=\"2\", \"flotilla-omitted-headers\"=1}");
}

TEST(test_export_dead_letter_has_its_history)
{
    const char *text =
        exported(RECORD("", H("flotilla-dead-queue", "orders"), H("flotilla-dead-reason", "expired"),
                        H("flotilla-death", "queue=orders&reason=expired&count=2&time=5&routing-key=k")));
    assert_has(text, "\"_AMQ_ORIG_QUEUE\"=\"orders\"");
    assert_has(text, "\"flotilla-dead-reason\"=\"expired\"");
    assert_has(text, ":queue=\"orders\", :reason=:expired, :count=2");
}

TEST(test_export_stored_sections_cannot_override_headers)
{
    /* The sections have the id 7 and the user "root", and the body is no longer the encoded one. */
    const char *text = exported(RECORD("edited", H("message-id", "8"),
                                       H("flotilla-amqp1", "e\0\x53\x73\xc0\x09\x02\x53\x07\xa0\x04root")));
    assert_has(text, "[message-id=\"8\"]");
    assert_has(text, "@data(117) b\"edited\"");
}

TEST(test_property_that_jms_takes_for_the_user_is_omitted)
{
    const char *text = exported(RECORD("x", H("JMSXUserID", "root"), H("other", "kept")));
    assert_null(strstr(text, "root"));
    assert_has(text, "kept");
}
