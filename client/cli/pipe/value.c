#include "client/cli/pipe/value.h"

#include <ctype.h>
#include <float.h>
#include <math.h>
#include <string.h>

/* The function is NULL before libjq 1.7. Both versions have the same soname, so the test is made at run time.
 */
extern int jv_number_has_literal(jv number) __attribute__((weak));

static bool has_digits(jv number)
{
    return jv_number_has_literal != NULL && jv_number_has_literal(number);
}

bool value_keeps_digits(void)
{
    jv number = jv_parse("9007199254740993");
    bool keeps = has_digits(number);
    jv_free(number);
    return keeps;
}

/* Follows RFC 3629, section 3. */
bool value_is_utf8(const void *text, size_t size)
{
    static const uint32_t smallest[] = {0, 0x80, 0x800, 0x10000};
    const unsigned char *bytes = text;
    for (size_t i = 0; i < size;) {
        uint32_t code = bytes[i++];
        if (code < 0x80)
            continue;
        size_t more = code >= 0xf0 ? 3 : code >= 0xe0 ? 2 : 1;
        if (code < 0xc0 || code > 0xf4 || more > size - i)
            return false;
        code &= 0x3fu >> more;
        for (size_t end = i + more; i < end; i++) {
            if ((bytes[i] & 0xc0) != 0x80)
                return false;
            code = code << 6 | (bytes[i] & 0x3fu);
        }
        if (code < smallest[more] || code > 0x10ffff || (code >= 0xd800 && code <= 0xdfff))
            return false;
    }
    return true;
}

/* ---- parsing ---- */

/* Checks the tokens of RFC 8259. libjq checks their order and the escapes. */
struct scanner {
    const unsigned char *at, *end;
    bool has_long_number;
};

static bool skip(struct scanner *s, const char *word)
{
    size_t size = strlen(word);
    if ((size_t)(s->end - s->at) < size || memcmp(s->at, word, size) != 0)
        return false;
    s->at += size;
    return true;
}

static size_t skip_digits(struct scanner *s)
{
    size_t count = 0;
    for (; s->at < s->end && isdigit(*s->at); s->at++)
        count++;
    return count;
}

static size_t count_significant_digits(const unsigned char *at, const unsigned char *end)
{
    size_t count = 0;
    for (size_t seen = 0; at < end; at++) {
        if (*at > '0')
            count = ++seen;
        else if (*at == '0' && seen > 0)
            seen++;
    }
    return count;
}

static bool skip_number(struct scanner *s)
{
    static const char exact_max[] = "9007199254740991"; /* 2^53 - 1 */
    skip(s, "-");
    const unsigned char *digits = s->at;
    size_t count = skip_digits(s);
    if (count == 0 || (count > 1 && digits[0] == '0'))
        return false;
    if (count > strlen(exact_max) || (count == strlen(exact_max) && memcmp(digits, exact_max, count) > 0))
        s->has_long_number = true;
    if (skip(s, ".") && skip_digits(s) == 0)
        return false;
    if (count_significant_digits(digits, s->at) > DBL_DECIMAL_DIG)
        s->has_long_number = true;
    if (!skip(s, "e") && !skip(s, "E"))
        return true;
    if (!skip(s, "+"))
        skip(s, "-");
    return skip_digits(s) > 0;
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

jv value_parse(const void *text, size_t size, bool *is_rounded)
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
    *is_rounded = s.has_long_number && !value_keeps_digits();

    /* After an error, jv_parse_sized reads its input up to a zero byte, so it needs a terminated copy. */
    jv copy = jv_string_sized(text, (int)size);
    jv value = jv_parse_sized(jv_string_value(copy), (int)size);
    jv_free(copy);
    if (jv_is_valid(value))
        return value;
    jv cause = jv_invalid_get_msg(value);
    const char *reason = jv_string_value(cause), *quotation = strstr(reason, " (while parsing");
    int length = (int)(quotation != NULL ? (size_t)(quotation - reason) : strlen(reason));
    value = jv_invalid_with_msg(jv_string_fmt("the value is not JSON: %.*s", length, reason));
    jv_free(cause);
    return value;
}

/* Consumes a string of digits, and returns the JSON of its substitute. */
static jv substitute_number(jv digits, enum value_substitute substitute)
{
    if (substitute == VALUE_EXACT_STRING)
        return jv_dump_string(digits, 0);
    jv number = jv_parse(jv_string_value(digits));
    double lower = nextafter(jv_number_value(number), -INFINITY);
    jv_free(number);
    jv_free(digits);
    return jv_dump_string(jv_number(lower), 0);
}

jv value_parse_substituted(const void *text, size_t size, enum value_substitute substitute)
{
    struct scanner s = {.at = text, .end = (const unsigned char *)text + size};
    jv json = jv_string("");
    for (const char *token = text; s.at < s.end && skip_token(&s); token = (const char *)s.at) {
        int length = (int)((const char *)s.at - token);
        json = s.has_long_number
                   ? jv_string_concat(json, substitute_number(jv_string_sized(token, length), substitute))
                   : jv_string_append_buf(json, token, length);
        s.has_long_number = false;
    }
    jv value = jv_parse(jv_string_value(json));
    jv_free(json);
    return value;
}

/* ---- printing ---- */

static const char *check_number(jv number)
{
    double magnitude = fabs(jv_number_value(number));
    if (!isfinite(magnitude))
        return "the result has NaN or an infinite number, which JSON cannot represent";
    /* Numbers beyond the range of 64-bit ids are taken to be floating-point quantities. */
    if (magnitude >= 0x1p53 && magnitude <= 0x1p64 && !has_digits(number))
        return "the result has an integer of 2^53 or more, which jq may have rounded; keep it as a string";
    return NULL;
}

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
        problem = check_number(value);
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
