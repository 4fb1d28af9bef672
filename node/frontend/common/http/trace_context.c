/* Implements trace_context.h. The sections are those of W3C Trace Context, Level 1. */
#include "node/frontend/common/http/trace_context.h"
#include "proto/queue/message.h"
#include "proto/trace_id.h"
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum {
    TRACEPARENT_SIZE = 55, /* In version 00. */
    STATE_MEMBERS_MAX = 32,
    STATE_PART_MAX = 256, /* Limit on a member's key, and on its value. */
};
enum {
    KIND_TRACESTATE = 2 * TRACE_HEADER_B3_TRACE_ID,
    KINDS_OF_PARENT = TRACE_HEADER_TRACEPARENT | TRACE_HEADER_B3 | TRACE_HEADER_B3_TRACE_ID,
};
enum { B3_SIZE = sizeof("0123456789abcdef0123456789abcdef-0123456789abcdef-1-0123456789abcdef") };

#define HEX_DIGITS "0123456789abcdef"
#define KEY_START  "abcdefghijklmnopqrstuvwxyz0123456789"
#define SPACES     " \t"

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

/* Returns the text after a number of so many digits, or NULL if there is none, or if it is zero. */
static const char *skip_id(const char *text, size_t digits)
{
    return strspn(text, HEX_DIGITS) == digits && strspn(text, "0") < digits ? text + digits : NULL;
}

static bool is_id(const char *text, size_t digits)
{
    return skip_id(text, digits) != NULL && text[digits] == '-';
}

/* Sections 3.2.2 and 3.2.4. A later version may have more fields. */
static bool is_traceparent(const char *text)
{
    if (strspn(text, HEX_DIGITS) != 2 || text[2] != '-' || strncmp(text, "ff", 2) == 0 ||
        !is_id(text + 3, 32) || !is_id(text + 36, 16) || strspn(text + 53, HEX_DIGITS) != 2)
        return false;
    for (const char *c = text; *c != '\0'; c++)
        if (*c <= ' ' || *c > '~' || *c == ',')
            return false;
    return text[TRACEPARENT_SIZE] == '\0' || (text[TRACEPARENT_SIZE] == '-' && strncmp(text, "00", 2) != 0);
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

/* Checks TRACE_ID-SPAN_ID[-SAMPLING][-PARENT_ID] (openzipkin/b3-propagation). */
static bool is_b3(const char *text)
{
    const char *at = skip_id(text, strcspn(text, "-") == 16 ? 16 : 32);
    if (at == NULL || *at != '-' || (at = skip_id(at + 1, 16)) == NULL)
        return false;
    if (at[0] == '-' && strcspn(at + 1, "-") == 1 && strchr("01d", at[1]) != NULL)
        at += 2;
    if (at[0] == '-')
        at = skip_id(at + 1, 16);
    return at != NULL && *at == '\0';
}

/* Returns the SAMPLING field for the multiple headers, with its separator. */
static const char *b3_sampling(const struct http_request *request)
{
    char value[B3_SIZE + 1];
    copy_value(request, "X-B3-Flags", value);
    if (strcmp(value, "1") == 0)
        return "-d";
    copy_value(request, "X-B3-Sampled", value);
    if (strcmp(value, "1") == 0 || strcmp(value, "true") == 0)
        return "-1";
    return strcmp(value, "0") == 0 || strcmp(value, "false") == 0 ? "-0" : "";
}

/* Writes the request's B3 context as the single header, which takes precedence and is the form for messages.
 * Returns false if the request has none that is valid. */
static bool find_b3(const struct http_request *request, char out[B3_SIZE + 1])
{
    char trace_id[B3_SIZE + 1], span_id[B3_SIZE + 1];
    copy_value(request, "b3", out);
    if (is_b3(out))
        return true;
    copy_value(request, "X-B3-TraceId", trace_id);
    copy_value(request, "X-B3-SpanId", span_id);
    if (strlen(trace_id) > 32 || strlen(span_id) != 16)
        return false;
    snprintf(out, B3_SIZE + 1, "%.32s-%.16s%s", trace_id, span_id, b3_sampling(request));
    return is_b3(out);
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
        is_traceparent((const char *)text.data)) {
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
