/* Tests which span a record's headers name as its parent. */
#include "proto/span_context.h"
#include <stdio.h>
#include <string.h>

#include "tests/runner/c_test.h"

#define TRACE "0af7651916cd43dd8448eb211c80319c"
#define SHORT "8448eb211c80319c"
#define SPAN  "b7ad6b7169203331"
#define OTHER "00f067aa0ba902b7"
#define ZEROS "0000000000000000"

static void put_text(struct bytes *out, const char *text)
{
    const int64_t size = (int64_t)strlen(text);
    varint_store(bytes_extend(out, varint_size(size)), size);
    bytes_append(out, text, strlen(text));
}

TEST(test_headers_name_the_parent_and_its_sampling)
{
    static const struct {
        const char *expected, *headers[8];
    } cases[] = {
        {TRACE SPAN "+", {"traceparent", "00-" TRACE "-" SPAN "-01"}},
        {TRACE SPAN "+", {"Traceparent", "\"00-" TRACE "-" SPAN "-03\""}},
        {TRACE SPAN "-", {"traceparent", "00-" TRACE "-" SPAN "-02"}},
        {TRACE SPAN "+", {"traceparent", "01-" TRACE "-" SPAN "-01-" TRACE TRACE}},
        {TRACE SPAN "+",
         {"traceparent", "00-" TRACE "-" OTHER "-00", "traceparent", "00-" TRACE "-" SPAN "-01"}},
        {TRACE SPAN "-", {"traceparent", "00-" TRACE "-" SPAN "-00", "b3", TRACE "-" OTHER "-1"}},
        {TRACE SPAN "+", {"traceparent", "junk", "b3", TRACE "-" SPAN "-1-" OTHER}},
        {ZEROS SHORT SPAN "+", {"b3", SHORT "-" SPAN "-d"}},
        {TRACE SPAN "-", {"b3", TRACE "-" SPAN "-0"}},
        {TRACE SPAN "-", {"b3", TRACE "-" SPAN}},
        {TRACE SPAN "+", {"x-b3-traceid", TRACE, "x-b3-spanid", SPAN, "x-b3-sampled", "1"}},
        {TRACE SPAN "+", {"X-B3-Flags", "1", "X-B3-SpanId", SPAN, "X-B3-TraceId", TRACE}},
        {TRACE SPAN "-", {"spanTraceId", TRACE, "spanId", SPAN, "spanSampled", "false"}},
        {"", {"X-B3-TraceId", TRACE, "X-B3-Sampled", "1"}},
        {"", {"X-B3-TraceId", TRACE "0", "X-B3-SpanId", SPAN, "X-B3-Sampled", "1"}},
        {"", {"traceparent", "00-" TRACE "-" ZEROS "-01"}},
        {"", {"traceparent", "00-" TRACE "-" SPAN "-01-more"}},
        {"", {"traceparent", "00-" TRACE "-" SPAN "-0"}},
        {"", {"b3", "1", "traceparent", "\""}},
        {"", {"correlation-id", "00-" TRACE "-" SPAN "-01"}},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct bytes encoded = {0};
        struct reader headers;
        struct span_context context;
        char found[2 * sizeof context.ids + 2] = "";
        for (const char *const *text = cases[i].headers; *text != NULL; text++)
            put_text(&encoded, *text);
        reader_init(&headers, encoded.data, encoded.size);
        if (span_context_of_headers(headers, &context)) {
            for (size_t k = 0; k < sizeof context.ids; k++)
                snprintf(found + 2 * k, 3, "%02x", ((unsigned char *)&context.ids)[k]);
            strcat(found, context.is_sampled ? "+" : "-");
        }
        bytes_close(&encoded);
        if (strcmp(found, cases[i].expected) != 0)
            fail_msg("case %zu gives '%s'", i, found);
    }
}
