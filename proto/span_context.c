/* Implements span_context.h. */
#include "proto/span_context.h"
#include "proto/record.h"
#include "proto/trace_id.h"
#include <stdio.h>
#include <string.h>
#include <strings.h>

#define HEX_DIGITS "0123456789abcdef"

enum { SHORT_ID_SIZE = 8, VALUE_SIZE = 80 };

static unsigned char byte_of(const char *digits)
{
    const char *const all = HEX_DIGITS;
    return (unsigned char)((strchr(all, digits[0]) - all) << 4 | (strchr(all, digits[1]) - all));
}

/* Reads an id of `size` bytes. Returns the text after it, or NULL if there is none, or if it is zero. */
static const char *read_id(const char *text, unsigned char *id, size_t size)
{
    if (strspn(text, HEX_DIGITS) != 2 * size || strspn(text, "0") >= 2 * size)
        return NULL;
    for (size_t i = 0; i < size; i++)
        id[i] = byte_of(text + 2 * i);
    return text + 2 * size;
}

/* Reads TRACE_ID-SPAN_ID, and returns the text after it, or NULL. */
static const char *read_ids(const char *text, size_t trace_size, struct span_context *out)
{
    *out = (struct span_context){0};
    text = read_id(text, out->ids.trace + sizeof out->ids.trace - trace_size, trace_size);
    return text != NULL && *text == '-' ? read_id(text + 1, out->ids.span, sizeof out->ids.span) : NULL;
}

/* VERSION-TRACE_ID-SPAN_ID-FLAGS, by sections 3.2.2 and 3.2.4. A later version may have more fields. */
bool span_context_of_traceparent(const char *text, struct span_context *out)
{
    if (strspn(text, HEX_DIGITS) != 2 || text[2] != '-' || strncmp(text, "ff", 2) == 0)
        return false;
    const char *at = read_ids(text + 3, sizeof out->ids.trace, out);
    if (at == NULL || at[0] != '-' || strspn(at + 1, HEX_DIGITS) != 2)
        return false;
    out->is_sampled = (byte_of(at + 1) & 1) != 0;
    for (const char *c = at + 3; *c != '\0'; c++)
        if (*c <= ' ' || *c > '~' || *c == ',')
            return false;
    return at[3] == '\0' || (at[3] == '-' && strncmp(text, "00", 2) != 0);
}

/* TRACE_ID-SPAN_ID[-SAMPLING][-PARENT_ID] */
bool span_context_of_b3(const char *text, struct span_context *out)
{
    unsigned char parent[SHORT_ID_SIZE];
    const bool is_short = strcspn(text, "-") == 2 * SHORT_ID_SIZE;
    const char *at = read_ids(text, is_short ? SHORT_ID_SIZE : sizeof out->ids.trace, out);
    if (at == NULL)
        return false;
    if (at[0] == '-' && strcspn(at + 1, "-") == 1 && strchr("01d", at[1]) != NULL) {
        out->is_sampled = at[1] != '0';
        at += 2;
    }
    if (at[0] == '-')
        at = read_id(at + 1, parent, sizeof parent);
    return at != NULL && *at == '\0';
}

const char *span_context_b3_sampling(const char *flags, const char *sampled)
{
    return strcmp(flags, "1") == 0                                      ? "-d"
           : strcmp(sampled, "1") == 0 || strcmp(sampled, "true") == 0  ? "-1"
           : strcmp(sampled, "0") == 0 || strcmp(sampled, "false") == 0 ? "-0"
                                                                        : "";
}

/* ---- the headers of a record ---- */

enum part { TRACEPARENT, B3, B3_TRACE_ID, B3_SPAN_ID, B3_SAMPLED, B3_FLAGS, PARTS };

/* Returns PARTS for any other header. */
static enum part part_of(const struct record_header *h)
{
    /* JMS allows no hyphen in a name, and Spring Cloud Sleuth has its own names. */
    static const char *const names[PARTS][3] = {
        [B3_SPAN_ID] = {"X-B3-SpanId", "X_B3_SpanId", "spanId"},
        [B3_SAMPLED] = {"X-B3-Sampled", "X_B3_Sampled", "spanSampled"},
        [B3_FLAGS] = {"X-B3-Flags", "X_B3_Flags", "spanFlags"}};
    const enum trace_header kind = trace_header_of(h->key, h->key_size);
    if (kind != TRACE_HEADER_NONE)
        return kind == TRACE_HEADER_TRACEPARENT   ? TRACEPARENT
               : kind == TRACE_HEADER_B3          ? B3
               : kind == TRACE_HEADER_B3_TRACE_ID ? B3_TRACE_ID
                                                  : PARTS;
    for (enum part part = B3_SPAN_ID; part < PARTS; part++)
        for (size_t i = 0; i < sizeof names[part] / sizeof names[part][0]; i++)
            if (strlen(names[part][i]) == h->key_size &&
                strncasecmp(names[part][i], h->key, h->key_size) == 0)
                return part;
    return PARTS;
}

/* A value that is cut is too long for all formats except a later version of traceparent. */
static void copy_value(const struct record_header *h, char out[VALUE_SIZE])
{
    /* Spring's JSON header mapper quotes strings. */
    const size_t quote = h->value_size >= 2 && h->value[0] == '"' && h->value[h->value_size - 1] == '"';
    const size_t size = h->value_size - 2 * quote < VALUE_SIZE ? h->value_size - 2 * quote : VALUE_SIZE - 1;
    memcpy(out, h->value + quote, size);
    out[size] = '\0';
}

bool span_context_of_headers(struct reader headers, struct span_context *out)
{
    char values[PARTS][VALUE_SIZE], joined[VALUE_SIZE];
    struct record_header h;
    for (enum part part = 0; part < PARTS; part++)
        values[part][0] = '\0';
    while (reader_left(&headers) > 0 && record_header_read(&headers, &h)) {
        const enum part part = part_of(&h);
        if (part != PARTS && h.value != NULL)
            copy_value(&h, values[part]);
    }
    if (span_context_of_traceparent(values[TRACEPARENT], out) || span_context_of_b3(values[B3], out))
        return true;
    if (values[B3_TRACE_ID][0] == '\0')
        return false;
    snprintf(joined, sizeof joined, "%.33s-%.17s%s", values[B3_TRACE_ID], values[B3_SPAN_ID],
             span_context_b3_sampling(values[B3_FLAGS], values[B3_SAMPLED]));
    return span_context_of_b3(joined, out);
}
