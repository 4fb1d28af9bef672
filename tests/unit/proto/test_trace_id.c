/* Tests which headers carry a trace id, and the id's canonical form. */
#include "proto/trace_id.h"

#include "tests/runner/c_test.h"

#define W3C_ID "4bf92f3577b34da6a3ce929d0e0e4736"

/* `expected` is NULL if the header has no id. */
static void check(const char *name, const char *value, const char *expected)
{
    const struct record_header h = {name, strlen(name), (const unsigned char *)value,
                                    value != NULL ? strlen(value) : 0};
    struct trace_id id;
    assert_int_equal(trace_id_of_header(&h, &id), expected != NULL);
    if (expected != NULL) {
        assert_int_equal(id.size, strlen(expected));
        assert_memory_equal(id.data, expected, id.size);
    }
}

TEST(test_names_match_regardless_of_case_and_separators)
{
    check("correlation-id", "A", "A");
    check("correlationId", "A", "A");
    check("X-Correlation-ID", "A", "A");
    check("kafka_correlationId", "A", "A");
    check("JMSCorrelationID", "A", "A");
    check("message-id", "A", "A");
    check("correlation", "A", NULL);
    check("correlation-ids", "A", NULL);
    check("correlation-id-of-another-system", "A", NULL);
    check("", "A", NULL);
}

TEST(test_values_are_normalized)
{
    check("traceparent", "00-" W3C_ID "-00f067aa0ba902b7-01", W3C_ID);
    check("traceparent", "\"01-" W3C_ID "-00f067aa0ba902b7-01-future\"", W3C_ID);
    check("traceparent", "00-" W3C_ID, "00-" W3C_ID);
    check("message-id", "ID:a:1", "ID:a:1");
    check("message-id", "ID:AMQP_NO_PREFIX:m1", "m1");
    check("correlation-id", "ID:AMQP_ULONG:17", "17");
    check("correlation-id", "sixteen-bytes-id", "sixteen-bytes-id");
    check("kafka_correlationId", "\x22\x3e\x45\x67\xe8\x9b\x42\xd3\xa4\x56\x42\x66\x14\x17\x40\x22",
          "223e4567-e89b-42d3-a456-426614174022");
}

#define SHORT_ID "a3ce929d0e0e4736"
#define SPAN_ID  "00f067aa0ba902b7"
#define PADDING  "0000000000000000"

TEST(test_b3_headers_give_their_trace_id)
{
    check("b3", W3C_ID "-" SPAN_ID, W3C_ID);
    check("B3", "\"" W3C_ID "-" SPAN_ID "-1\"", W3C_ID);
    check("b3", SHORT_ID "-" SPAN_ID "-d-" SPAN_ID, SHORT_ID);
    check("b3", SHORT_ID "-" SPAN_ID "-" SPAN_ID, SHORT_ID);
    check("X-B3-TraceId", W3C_ID, W3C_ID);
    check("x_b3_traceid", SHORT_ID, SHORT_ID);
    check("spanTraceId", SHORT_ID, SHORT_ID);
    check("X-B3-SpanId", SPAN_ID, NULL);
    check("b3", "0", NULL);
    check("b3", "d", NULL);
    check("b3", W3C_ID, NULL);
    check("b3", W3C_ID "-" SPAN_ID "0", NULL);
    check("b3", "a" SHORT_ID "-" SPAN_ID, NULL);
}

TEST(test_short_trace_id_equals_its_padded_form)
{
    check("b3", PADDING SHORT_ID "-" SPAN_ID "-0", SHORT_ID);
    check("X-B3-TraceId", PADDING SHORT_ID, SHORT_ID);
    check("traceparent", "00-" PADDING SHORT_ID "-" SPAN_ID "-01", SHORT_ID);
    check("correlation-id", PADDING "order-number-017", PADDING "order-number-017");
}

TEST(test_other_ids_are_taken_for_b3_only_with_a_sampling_state)
{
    check("correlation-id", W3C_ID "-" SPAN_ID "-1", W3C_ID);
    check("message-id", SHORT_ID "-" SPAN_ID, SHORT_ID "-" SPAN_ID);
    check("message-id", SHORT_ID "-" SPAN_ID "-17", SHORT_ID "-" SPAN_ID "-17");
}

TEST(test_empty_and_long_values_are_no_ids)
{
    char value[TRACE_ID_MAX + 2] = "";
    memset(value, 'x', TRACE_ID_MAX + 1);
    check("correlation-id", value, NULL);
    check("correlation-id", value + 1, value + 1);
    check("correlation-id", "\"\"", NULL);
    check("correlation-id", NULL, NULL);
}
