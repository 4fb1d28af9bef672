/* Implements trace_context.h. The sections are those of W3C Trace Context, Level 1. */
#include "node/frontend/common/http/trace_context.h"
#include "proto/queue/message.h"
#include "proto/span_context.h"
#include "proto/trace_id.h"
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum {
    STATE_MEMBERS_MAX = 32,
    STATE_PART_MAX = 256, /* Limit on a member's key, and on its value. */
};
enum {
    KIND_TRACESTATE = 2 * TRACE_HEADER_B3_TRACE_ID,
    KINDS_OF_PARENT = TRACE_HEADER_TRACEPARENT | TRACE_HEADER_B3 | TRACE_HEADER_B3_TRACE_ID,
};
enum { B3_SIZE = sizeof("0123456789abcdef0123456789abcdef-0123456789abcdef-1-0123456789abcdef") };

#define KEY_START "abcdefghijklmnopqrstuvwxyz0123456789"
#define SPACES    " \t"

unsigned trace_context_kind_of(const char *name, size_t size)
{
    return size == strlen("tracestate") && strncasecmp(name, "tracestate", size) == 0
               ? KIND_TRACESTATE
               : trace_header_of(name, size);
}

static size_t trimmed_size(const char *text, size_t size)
{
    while (size > 0 && (text[size - 1] == ' ' || text[size - 1] == '\t'))
        size--;
    return size;
}

/* Copies the first value of a kind that is not empty to `out`. Returns the number of such values. */
static unsigned find_value(const struct http_request *request, unsigned kind, struct bytes *out)
{
    unsigned count = 0;
    bytes_clear(out);
    for (unsigned i = 0; i < request->header_count; i++) {
        const struct http_parameter *h = &request->headers[i];
        if (trace_context_kind_of(h->name, strlen(h->name)) != kind)
            continue;
        const char *value = h->value + strspn(h->value, SPACES);
        if (value[0] != '\0' && count++ == 0)
            bytes_append(out, value, trimmed_size(value, strlen(value)));
    }
    bytes_put_u8(out, 0);
    return count;
}

/* Section 3.3.1.3. */
static bool is_state_member(const char *text, size_t size)
{
    size_t key_size = strspn(text, KEY_START "_-*/@");
    if (strspn(text, KEY_START) == 0 || key_size > STATE_PART_MAX || text[key_size] != '=' ||
        size < key_size + 2 || size - key_size - 1 > STATE_PART_MAX)
        return false;
    for (size_t i = key_size + 1; i < size; i++)
        if (text[i] < ' ' || text[i] > '~' || text[i] == '=')
            return false;
    return true;
}

/* Joins the members of all tracestate headers in `out`. Returns false if there are none, or if the list is
 * invalid (section 3.3.1.1). */
static bool join_state(const struct http_request *request, struct bytes *out)
{
    unsigned members = 0;
    bytes_clear(out);
    for (unsigned i = 0; i < request->header_count; i++) {
        const char *at =
            strcasecmp(request->headers[i].name, "tracestate") == 0 ? request->headers[i].value : "";
        while (*(at += strspn(at, SPACES ",")) != '\0') {
            size_t size = trimmed_size(at, strcspn(at, ","));
            if (++members > STATE_MEMBERS_MAX || !is_state_member(at, size))
                return false;
            if (members > 1)
                bytes_put_u8(out, ',');
            bytes_append(out, at, size);
            at += size;
        }
    }
    bytes_put_u8(out, 0);
    return members > 0;
}

/* Copies the first value of a header, which is empty if the request lacks it. A value that is cut is still
 * too long for any field of b3. */
static void copy_value(const struct http_request *request, const char *name, char out[B3_SIZE + 1])
{
    const char *value = "";
    for (unsigned i = request->header_count; i-- > 0;)
        if (strcasecmp(request->headers[i].name, name) == 0)
            value = request->headers[i].value + strspn(request->headers[i].value, SPACES);
    snprintf(out, B3_SIZE + 1, "%.*s", (int)trimmed_size(value, strlen(value)), value);
}

/* Writes the request's B3 context as the single header, which takes precedence and is the form for messages.
 * Returns false if the request has none that is valid. */
static bool find_b3(const struct http_request *request, char out[B3_SIZE + 1])
{
    char trace_id[B3_SIZE + 1], span_id[B3_SIZE + 1], flags[B3_SIZE + 1], sampled[B3_SIZE + 1];
    struct span_context context;
    copy_value(request, "b3", out);
    if (span_context_of_b3(out, &context))
        return true;
    copy_value(request, "X-B3-TraceId", trace_id);
    copy_value(request, "X-B3-SpanId", span_id);
    copy_value(request, "X-B3-Flags", flags);
    copy_value(request, "X-B3-Sampled", sampled);
    if (strlen(trace_id) > 32 || strlen(span_id) != 16)
        return false;
    snprintf(out, B3_SIZE + 1, "%.32s-%.16s%s", trace_id, span_id, span_context_b3_sampling(flags, sampled));
    return span_context_of_b3(out, &context);
}

void trace_context_inherit(const struct http_request *request, unsigned own_kinds,
                           void (*add)(void *data, const char *name, const char *value), void *data)
{
    struct bytes text;
    char b3[B3_SIZE + 1];
    /* A message with a parent of its own, in either format, must not join a second trace. */
    const bool has_parent = (own_kinds & KINDS_OF_PARENT) != 0;
    bytes_init(&text);
    /* A state belongs to its parent, so it is dropped with an invalid or unused one (section 3.3). */
    if (!has_parent && find_value(request, TRACE_HEADER_TRACEPARENT, &text) == 1 &&
        span_context_of_traceparent((const char *)text.data, &(struct span_context){0})) {
        add(data, "traceparent", (const char *)text.data);
        if (!(own_kinds & KIND_TRACESTATE) && join_state(request, &text))
            add(data, "tracestate", (const char *)text.data);
    }
    if (!has_parent && find_b3(request, b3))
        add(data, "b3", b3);
    if (!(own_kinds & TRACE_HEADER_CORRELATION_ID) &&
        find_value(request, TRACE_HEADER_CORRELATION_ID, &text) > 0)
        add(data, HEADER_CORRELATION_ID, (const char *)text.data);
    if (!(own_kinds & TRACE_HEADER_REQUEST_ID) && find_value(request, TRACE_HEADER_REQUEST_ID, &text) > 0)
        add(data, "request-id", (const char *)text.data);
    bytes_close(&text);
}
