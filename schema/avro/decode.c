/* Validates a binary value and writes it as JSON, in one pass. Validation alone allocates nothing. */
#include "proto/security/base64.h"
#include "schema/avro/avro.h"
#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum { NUMBER_SIZE = 32, REAL_STEPS = 30 };

static bool read_long(struct avro_walk *w, struct reader *in, int64_t *value)
{
    *value = reader_varint(in);
    return !in->failed || avro_reject(w, "the payload ends early, or an integer exceeds 64 bits");
}

static bool read_ranged(struct avro_walk *w, struct reader *in, const char *what, int64_t min, int64_t max,
                        int64_t *value)
{
    return read_long(w, in, value) &&
           ((*value >= min && *value <= max) ||
            avro_reject(w, "the %s %" PRId64 " is not between %" PRId64 " and %" PRId64, what, *value, min,
                        max));
}

static const unsigned char *read_bytes(struct avro_walk *w, struct reader *in, size_t size)
{
    if (size > reader_left(in))
        avro_reject(w, "the value needs %zu bytes, but only %zu are left", size, reader_left(in));
    return reader_bytes(in, size);
}

static bool write_string(struct avro_walk *w, const unsigned char *data, size_t size)
{
    if (w->out == NULL)
        return true;
    bool ok = avro_spend(w, 1 + size / AVRO_BYTES_PER_STEP) && avro_write_text(w, "\"");
    size_t written = 0;
    for (size_t i = 0; ok && i < size; i++) {
        char escape[sizeof "\\u0000"];
        if (data[i] == '"' || data[i] == '\\' || data[i] == '\n')
            snprintf(escape, sizeof escape, "\\%c", data[i] == '\n' ? 'n' : data[i]);
        else if (data[i] < ' ')
            snprintf(escape, sizeof escape, "\\u%04x", data[i]);
        else
            continue;
        ok = avro_spend(w, 1) && avro_write(w, data + written, i - written) && avro_write_text(w, escape);
        written = i + 1;
    }
    return ok && avro_write(w, data + written, size - written) && avro_write_text(w, "\"");
}

static bool write_base64(struct avro_walk *w, const unsigned char *data, size_t size)
{
    enum { CHUNK = 3 * 16 }; /* A multiple of three needs no padding. */
    bool ok = avro_write_text(w, "\"");
    for (size_t at = 0; ok && at < size; at += CHUNK) {
        char text[BASE64_TEXT_SIZE(CHUNK)];
        base64_encode(data + at, size - at < CHUNK ? size - at : CHUNK, text);
        ok = avro_spend(w, 1) && avro_write_text(w, text);
    }
    return ok && avro_write_text(w, "\"");
}

static bool write_name(struct avro_walk *w, const char *name)
{
    return w->out == NULL || write_string(w, (const unsigned char *)name, strlen(name));
}

static bool write_integer(struct avro_walk *w, int64_t value)
{
    char text[NUMBER_SIZE];
    return w->out == NULL || avro_write(w, text, (size_t)snprintf(text, sizeof text, "%" PRId64, value));
}

/* Returns a small number of significant digits that preserves the value. */
static int count_digits(double value, bool is_float)
{
    int digits = is_float ? FLT_DIG : DBL_DIG;
    for (; digits < DBL_DECIMAL_DIG; digits++) {
        char text[NUMBER_SIZE];
        snprintf(text, sizeof text, "%.*g", digits, value);
        double parsed = strtod(text, NULL);
        if ((is_float ? (float)parsed : parsed) == value)
            break;
    }
    return digits;
}

static bool write_real(struct avro_walk *w, double value, bool is_float)
{
    if (!isfinite(value))
        return write_name(w, isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
    /* Unlike printf, jansson writes a decimal point in every locale. */
    char text[NUMBER_SIZE];
    json_t *real = json_real(value);
    size_t digits = (size_t)count_digits(value, is_float);
    size_t size = json_dumpb(real, text, sizeof text, JSON_ENCODE_ANY | JSON_REAL_PRECISION(digits));
    json_decref(real);
    return avro_check_memory(w, size > 0) && avro_spend(w, REAL_STEPS) && avro_write(w, text, size);
}

static bool decode_real(struct avro_walk *w, struct reader *in, bool is_float)
{
    const unsigned char *data = read_bytes(w, in, is_float ? sizeof(float) : sizeof(double));
    if (data == NULL || w->out == NULL)
        return data != NULL;
    if (is_float)
        return write_real(w, (union avro_real){.float_bits = load_le32(data)}.as_float, true);
    return write_real(w, (union avro_real){.double_bits = load_le64(data)}.as_double, false);
}

static bool decode_boolean(struct avro_walk *w, struct reader *in)
{
    const unsigned char *byte = read_bytes(w, in, 1);
    if (byte != NULL && *byte > 1)
        return avro_reject(w, "a boolean must be 0 or 1, not %d", *byte);
    return byte != NULL && avro_write_text(w, *byte ? "true" : "false");
}

static bool decode_bytes(struct avro_walk *w, const struct avro_type *type, struct reader *in, size_t size)
{
    const unsigned char *data = read_bytes(w, in, size);
    if (data == NULL || w->out == NULL)
        return data != NULL;
    return type->precision > 0 ? avro_decimal_decode(w, type, data, size) : write_base64(w, data, size);
}

/* Sets `text` to the string, which stays in the payload. */
static bool decode_string(struct avro_walk *w, struct reader *in, struct avro_segment *text)
{
    int64_t size;
    if (!read_ranged(w, in, "length", 0, INT32_MAX, &size))
        return false;
    const unsigned char *data = read_bytes(w, in, (size_t)size);
    if (data == NULL)
        return false;
    if (utf8_span(data, (size_t)size) != (size_t)size)
        return avro_reject(w, "the string is not valid UTF-8");
    *text = (struct avro_segment){(const char *)data, (size_t)size};
    return write_string(w, data, (size_t)size);
}

static bool decode_record(struct avro_walk *w, const struct avro_type *type, struct reader *in)
{
    bool ok = avro_write_text(w, "{");
    for (size_t i = 0; ok && i < type->member_count; i++) {
        const struct avro_member *field = &type->members[i];
        ok = avro_write_text(w, i > 0 ? "," : "") && write_name(w, field->name) && avro_write_text(w, ":") &&
             avro_enter(w, AVRO_FIELD(field->name)) && avro_leave(w, avro_decode(w, field->type, in));
    }
    return ok && avro_write_text(w, "}");
}

static bool decode_element(struct avro_walk *w, const struct avro_type *type, struct reader *in, size_t index)
{
    struct avro_segment segment = {NULL, index};
    bool ok = avro_write_text(w, index > 0 ? "," : "");
    if (ok && type->kind == AVRO_MAP)
        ok = decode_string(w, in, &segment) && avro_write_text(w, ":");
    return ok && avro_enter(w, segment) && avro_leave(w, avro_decode(w, type->element, in));
}

/* Decodes the elements of an array or a map. An element can be empty, so only the steps limit their number.
 */
static bool decode_blocks(struct avro_walk *w, const struct avro_type *type, struct reader *in)
{
    for (size_t index = 0;;) {
        int64_t count, size = 0;
        if (!read_ranged(w, in, "count", -INT32_MAX, INT32_MAX, &count) ||
            (count < 0 && !read_long(w, in, &size)))
            return false;
        if (count == 0)
            return true;
        const unsigned char *start = in->at;
        for (int64_t left = imaxabs(count); left > 0; left--)
            if (!decode_element(w, type, in, index++))
                return false;
        /* A reader that skips the field trusts the size. */
        if (count < 0 && in->at - start != size)
            return avro_reject(w, "a block declares %" PRId64 " bytes, but has %td", size, in->at - start);
    }
}

static bool decode_branch(struct avro_walk *w, const struct avro_type *type, const struct avro_type *branch,
                          struct reader *in)
{
    if (!type->is_ambiguous || branch->kind == AVRO_NULL)
        return avro_decode(w, branch, in);
    return avro_write_text(w, "{") && write_name(w, branch->name) && avro_write_text(w, ":") &&
           avro_decode(w, branch, in) && avro_write_text(w, "}");
}

bool avro_decode(struct avro_walk *w, const struct avro_type *type, struct reader *in)
{
    int64_t n, last = (int64_t)type->member_count - 1;
    switch (type->kind) {
    case AVRO_NULL:
        return avro_write_text(w, "null");
    case AVRO_BOOLEAN:
        return decode_boolean(w, in);
    case AVRO_INT:
        return read_ranged(w, in, "int", INT32_MIN, INT32_MAX, &n) && write_integer(w, n);
    case AVRO_LONG:
        return read_long(w, in, &n) && write_integer(w, n);
    case AVRO_FLOAT:
    case AVRO_DOUBLE:
        return decode_real(w, in, type->kind == AVRO_FLOAT);
    case AVRO_BYTES:
        if (type->is_unframed)
            return decode_bytes(w, type, in, reader_left(in));
        return read_ranged(w, in, "length", 0, INT32_MAX, &n) && decode_bytes(w, type, in, (size_t)n);
    case AVRO_STRING:
        return decode_string(w, in, &(struct avro_segment){0});
    case AVRO_RECORD:
        return decode_record(w, type, in);
    case AVRO_ENUM:
        return read_ranged(w, in, "enum index", 0, last, &n) && write_name(w, type->members[n].name);
    case AVRO_FIXED:
        return decode_bytes(w, type, in, type->fixed_size);
    case AVRO_ARRAY:
        return avro_write_text(w, "[") && decode_blocks(w, type, in) && avro_write_text(w, "]");
    case AVRO_MAP:
        return avro_write_text(w, "{") && decode_blocks(w, type, in) && avro_write_text(w, "}");
    case AVRO_UNION:
        return read_ranged(w, in, "union index", 0, last, &n) &&
               decode_branch(w, type, type->members[n].type, in);
    }
    abort();
}
