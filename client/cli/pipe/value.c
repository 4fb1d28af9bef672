#include "client/cli/pipe/value.h"

#include "client/cli/pipe/number.h"
#include "proto/util/utf8.h"
#include <string.h>

bool value_is_utf8(const void *text, size_t size)
{
    return utf8_span(text, size) == size;
}

/* ---- parsing ---- */

/* Checks the tokens of RFC 8259. libjq checks their order and the escapes. */
struct scanner {
    const unsigned char *at, *end;
};

static bool skip(struct scanner *s, const char *word)
{
    size_t size = strlen(word);
    if ((size_t)(s->end - s->at) < size || memcmp(s->at, word, size) != 0)
        return false;
    s->at += size;
    return true;
}

static bool skip_number(struct scanner *s)
{
    size_t size = number_span((const char *)s->at, (size_t)(s->end - s->at));
    s->at += size;
    return size > 0;
}

static bool skip_rest_of_string(struct scanner *s)
{
    for (bool is_escaped = false; s->at < s->end && *s->at >= ' ';) {
        unsigned char c = *s->at++;
        if (c == '"' && !is_escaped)
            return true;
        is_escaped = c == '\\' && !is_escaped;
    }
    return false;
}

static bool skip_token(struct scanner *s)
{
    if (*s->at != 0 && strchr(":,{}[] \t\r\n", *s->at) != NULL) {
        s->at++;
        return true;
    }
    if (skip(s, "\""))
        return skip_rest_of_string(s);
    return skip(s, "true") || skip(s, "false") || skip(s, "null") || skip_number(s);
}

/* Consumes the result of a failed parse. jq appends the whole input to its message, which is cut off here. */
static jv describe_parse_error(jv invalid)
{
    jv cause = jv_invalid_get_msg(invalid);
    const char *reason = jv_string_value(cause), *quotation = strstr(reason, " (while parsing");
    int length = (int)(quotation != NULL ? (size_t)(quotation - reason) : strlen(reason));

    jv result = jv_invalid_with_msg(jv_string_fmt("the value is not JSON: %.*s", length, reason));
    jv_free(cause);
    return result;
}

jv value_parse(const void *text, size_t size)
{
    if (size > VALUE_BYTES_MAX)
        return jv_invalid_with_msg(jv_string_fmt("the value is larger than %d MiB", VALUE_BYTES_MAX >> 20));
    if (!value_is_utf8(text, size))
        return jv_invalid_with_msg(jv_string("the value is not JSON: it is not UTF-8"));
    const unsigned char *start = text;
    struct scanner s = {.at = start, .end = start + size};
    while (s.at < s.end)
        if (!skip_token(&s))
            return jv_invalid_with_msg(
                jv_string_fmt("the value is not JSON: invalid token at byte %td", s.at - start));

    /* After an error, jv_parse_sized reads its input up to a zero byte, so it needs a terminated copy. */
    jv copy = jv_string_sized(text, (int)size);
    jv value = jv_parse_sized(jv_string_value(copy), (int)size);
    jv_free(copy);
    if (jv_is_valid(value))
        return value;
    return describe_parse_error(value);
}

/* ---- printing ---- */

/* Consumes `value`. Stops at the size limit, because values that share members can be exponentially large. */
static const char *check(jv value, int depth, size_t *size)
{
    const char *problem = NULL;
    jv_kind kind = jv_get_kind(value);
    *size += kind == JV_KIND_STRING ? (size_t)jv_string_length_bytes(jv_copy(value)) + 2 : 1;
    if (*size > VALUE_BYTES_MAX) {
        problem = "the result is larger than 16 MiB";
    } else if (depth > VALUE_DEPTH_MAX) {
        problem = "the result is nested more than 128 levels deep";
    } else if (kind == JV_KIND_NUMBER) {
        problem = number_check(value);
    } else if (kind == JV_KIND_ARRAY) {
        for (int i = 0, count = jv_array_length(jv_copy(value)); problem == NULL && i < count; i++)
            problem = check(jv_array_get(jv_copy(value), i), depth + 1, size);
    } else if (kind == JV_KIND_OBJECT) {
        for (int i = jv_object_iter(value); problem == NULL && jv_object_iter_valid(value, i);
             i = jv_object_iter_next(value, i)) {
            *size += (size_t)jv_string_length_bytes(jv_object_iter_key(value, i)) + strlen("\"\":");
            problem = check(jv_object_iter_value(value, i), depth + 1, size);
        }
    }
    jv_free(value);
    return problem;
}

const char *value_check(jv value, size_t *size)
{
    *size = 0;
    return check(jv_copy(value), 0, size);
}
