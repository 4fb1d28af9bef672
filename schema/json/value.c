/* JSON values, with the types and the equality that JSON Schema defines. */
#include "schema/json/internal.h"
#include "schema/json_text.h"
#include <float.h>
#include <math.h>
#include <stdlib.h>

enum { PARSED_BYTES_MAX = 128 << 20 }; /* Suffices for any document of 1 MiB. */

/* Checks the limits and spends the steps in advance, because jansson's parser cannot be interrupted. */
static bool admit(struct jschema_task *task, const char *text, size_t size)
{
    if (!jschema_spend(task, NULL, 2 + size / 8))
        return false;
    if (json_text_exceeds(text, size, PARSED_BYTES_MAX))
        return jschema_fail(task, ERR_TOO_LARGE, NULL,
                            "the JSON needs more than %d MiB of memory; send fewer values at a time",
                            PARSED_BYTES_MAX >> 20);
    size_t steps = 0, depth = 0;
    for (size_t at = 0; at < size; at = json_text_skip_token(text, size, at)) {
        if (text[at] == '[' || text[at] == '{') {
            steps += 3;
            if (++depth > SCHEMA_DEPTH_MAX)
                return jschema_fail(task, ERR_TOO_LARGE, NULL, "the JSON nests more than %d levels",
                                    SCHEMA_DEPTH_MAX);
        } else if ((text[at] == ']' || text[at] == '}') && depth > 0) {
            depth--;
        } else if (text[at] == ',' || text[at] == ':') {
            steps += 2;
        } else if (text[at] == '\0') { /* jansson overlooks this byte after a number or a literal. */
            return jschema_fail(task, ERR_INVALID_ARGUMENT, NULL, "invalid JSON: byte %zu is zero", at);
        }
    }
    return jschema_spend(task, NULL, steps);
}

json_t *jschema_parse(struct jschema_task *task, const char *text, size_t size)
{
    /* With duplicate names, a consumer's parser could keep the value that was not validated. */
    const size_t flags = JSON_DECODE_ANY | JSON_ALLOW_NUL | JSON_REJECT_DUPLICATES;
    if (!admit(task, text, size))
        return NULL;
    json_error_t error;
    json_t *value = json_loadb(size > 0 ? text : "", size, flags, &error);
    if (value == NULL && json_error_code(&error) == json_error_numeric_overflow && admit(task, text, size))
        value = json_loadb(text, size, flags | JSON_DECODE_INT_AS_REAL, &error);
    if (value == NULL) {
        for (char *c = error.text; *c != '\0'; c++) /* The text quotes input that may not be UTF-8. */
            if (*c & 0x80)
                *c = '?';
        jschema_fail(task, ERR_INVALID_ARGUMENT, NULL, "invalid JSON at line %d, column %d: %s", error.line,
                     error.column, error.text);
    }
    return value;
}

void jschema_minify(const char *text, size_t size, struct bytes *out)
{
    for (size_t at = 0, end; at < size; at = end) {
        end = json_text_skip_token(text, size, at);
        if (text[at] > ' ')
            bytes_append(out, text + at, end - at);
    }
}

unsigned jschema_value_type(const json_t *value)
{
    switch (json_typeof(value)) {
    case JSON_OBJECT:
        return TYPE_OBJECT;
    case JSON_ARRAY:
        return TYPE_ARRAY;
    case JSON_STRING:
        return TYPE_STRING;
    case JSON_INTEGER:
        return TYPE_INTEGER;
    case JSON_REAL:
        return json_real_value(value) == trunc(json_real_value(value)) ? TYPE_INTEGER : TYPE_FRACTION;
    case JSON_NULL:
        return TYPE_NULL;
    default:
        return TYPE_BOOLEAN;
    }
}

const char *jschema_type_name(unsigned types)
{
    static const char *const names[] = {"null", "boolean", "integer", "number", "string", "array", "object"};
    return names[__builtin_ctz(types)];
}

/* Returns a copy in which whole numbers are integers, and adds the cost of printing it to `steps`. */
static json_t *normalize(json_t *value, size_t *steps)
{
    *steps += 3 + json_string_length(value) / 8;
    if (json_is_array(value)) {
        json_t *copy = jschema_allocated(json_array());
        for (size_t i = 0; i < json_array_size(value); i++)
            json_array_append_new(copy, normalize(json_array_get(value, i), steps));
        return copy;
    }
    if (json_is_object(value)) {
        json_t *copy = jschema_allocated(json_object()), *member;
        const char *name;
        json_object_foreach (value, name, member) {
            *steps += 5 + strlen(name) / 8;
            json_object_set_new_nocheck(copy, name, normalize(member, steps));
        }
        return copy;
    }
    if (json_is_real(value) && jschema_value_type(value) == TYPE_INTEGER &&
        fabs(json_real_value(value)) < 0x1p63)
        return jschema_allocated(json_integer((json_int_t)json_real_value(value)));
    return json_incref(value);
}

static int append(const char *text, size_t size, void *buffer)
{
    bytes_append(buffer, text, size);
    return 0;
}

const char *jschema_value_key(struct jschema_task *task, const struct jschema_path *path, json_t *value,
                              struct bytes *buffer)
{
    size_t steps = 0;
    json_t *normal = normalize(value, &steps);
    bytes_clear(buffer);
    if (jschema_spend(task, path, steps))
        json_dump_callback(normal, append, buffer, JSON_ENCODE_ANY | JSON_COMPACT | JSON_SORT_KEYS);
    json_decref(normal);
    bytes_put_u8(buffer, 0);
    return (const char *)buffer->data;
}

bool jschema_is_multiple(const json_t *number, const json_t *divisor)
{
    if (json_is_integer(number) && json_is_integer(divisor))
        return json_integer_value(number) % json_integer_value(divisor) == 0;
    /* Both operands and the quotient are rounded to binary, yet 19.99 is a multiple of 0.01. */
    double quotient = json_number_value(number) / json_number_value(divisor);
    return fabs(quotient - round(quotient)) <= 2 * DBL_EPSILON * fabs(quotient);
}
