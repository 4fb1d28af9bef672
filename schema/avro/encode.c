/* Checks a JSON value against a type and writes it in binary. */
#include "proto/security/base64.h"
#include "schema/avro/avro.h"
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

/* How well a type suits the JSON type of a value. A union tries its branches in this order. */
enum fit { FIT_EXACT, FIT_CONVERTED, FIT_ROUNDED, FIT_NONE };

static enum fit fit_of(const struct avro_type *type, const json_t *value)
{
    switch (type->kind) {
    case AVRO_NULL:
        return json_is_null(value) ? FIT_EXACT : FIT_NONE;
    case AVRO_BOOLEAN:
        return json_is_boolean(value) ? FIT_EXACT : FIT_NONE;
    case AVRO_INT:
        return json_is_integer(value) ? FIT_EXACT : json_is_real(value) ? FIT_ROUNDED : FIT_NONE;
    case AVRO_LONG:
        return json_is_integer(value)                         ? FIT_EXACT
               : json_is_real(value) || json_is_string(value) ? FIT_ROUNDED
                                                              : FIT_NONE;
    case AVRO_FLOAT:
        return json_is_real(value)                               ? FIT_CONVERTED
               : json_is_integer(value) || json_is_string(value) ? FIT_ROUNDED
                                                                 : FIT_NONE;
    case AVRO_DOUBLE:
        return json_is_real(value)                               ? FIT_EXACT
               : json_is_integer(value) || json_is_string(value) ? FIT_CONVERTED
                                                                 : FIT_NONE;
    case AVRO_STRING:
    case AVRO_ENUM:
        return json_is_string(value) ? FIT_EXACT : FIT_NONE;
    case AVRO_BYTES:
    case AVRO_FIXED:
        return json_is_string(value)                          ? FIT_CONVERTED
               : json_is_number(value) && type->precision > 0 ? FIT_ROUNDED
                                                              : FIT_NONE;
    case AVRO_RECORD:
    case AVRO_MAP:
        return json_is_object(value) ? FIT_EXACT : FIT_NONE;
    case AVRO_ARRAY:
        return json_is_array(value) ? FIT_EXACT : FIT_NONE;
    case AVRO_UNION:
        return FIT_EXACT;
    }
    abort();
}

static bool reject_type(struct avro_walk *w, const char *expected, const json_t *value)
{
    static const char *const found[] = {
        [JSON_OBJECT] = "an object", [JSON_ARRAY] = "an array", [JSON_STRING] = "a string",
        [JSON_INTEGER] = "a number", [JSON_REAL] = "a number",  [JSON_TRUE] = "true",
        [JSON_FALSE] = "false",      [JSON_NULL] = "null"};
    return avro_reject(w, "expected %s, but found %s", expected, found[json_typeof(value)]);
}

static bool write_long(struct avro_walk *w, int64_t value)
{
    unsigned char data[VARINT_MAX_SIZE];
    return avro_write(w, data, (size_t)(varint_store(data, value) - data));
}

static bool write_string(struct avro_walk *w, const char *text, size_t size)
{
    return write_long(w, (int64_t)size) && avro_write(w, text, size);
}

static bool encode_integer(struct avro_walk *w, const struct avro_type *type, const json_t *value)
{
    double real = json_number_value(value);
    if (json_is_real(value) && (real != trunc(real) || fabs(real) >= 0x1p53))
        return avro_reject(w, "expected %s, but %.15g is not an exact integer", type->name, real);
    if (type->kind == AVRO_INT && (real < INT32_MIN || real > INT32_MAX))
        return avro_reject(w, "%.15g is outside the range of an int", real);
    return write_long(w, json_is_real(value) ? (int64_t)real : json_integer_value(value));
}

static bool is_word(const json_t *value, const char *word)
{
    return json_string_length(value) == strlen(word) && strcmp(json_string_value(value), word) == 0;
}

/* Protobuf's JSON has 64-bit integers as strings, and so do programs that compute with doubles. */
static bool encode_quoted_long(struct avro_walk *w, const struct avro_type *type, const json_t *value)
{
    char printed[sizeof("-9223372036854775808")];
    int64_t number = strtoll(json_string_value(value), NULL, 10);
    snprintf(printed, sizeof(printed), "%" PRId64, number);
    return is_word(value, printed) ? write_long(w, number) : reject_type(w, type->name, value);
}

static bool encode_real(struct avro_walk *w, const struct avro_type *type, const json_t *value)
{
    double real = is_word(value, "NaN")         ? NAN
                  : is_word(value, "Infinity")  ? INFINITY
                  : is_word(value, "-Infinity") ? -INFINITY
                                                : json_number_value(value);
    if (json_is_string(value) && isfinite(real))
        return reject_type(w, type->name, value);
    unsigned char data[sizeof(double)];
    if (type->kind == AVRO_DOUBLE) {
        store_le64(data, (union avro_real){.as_double = real}.double_bits);
        return avro_write(w, data, sizeof(double));
    }
    if (isfinite(real) && isinf((float)real))
        return avro_reject(w, "%g is outside the range of a float", real);
    store_le32(data, (union avro_real){.as_float = (float)real}.float_bits);
    return avro_write(w, data, sizeof(float));
}

/* Returns the number of bytes, one per code point, or -1. The text is valid UTF-8, in which U+0080 to U+00FF
 * start with C2 or C3. */
static ssize_t latin1_decode(const unsigned char *text, size_t length, unsigned char *out)
{
    ssize_t size = 0;
    for (size_t i = 0; i < length; i++) {
        unsigned char byte = text[i];
        if (byte > 0xc3)
            return -1;
        if (byte >= 0x80)
            byte = (unsigned char)(byte << 6 | (text[++i] & 0x3f));
        out[size++] = byte;
    }
    return size;
}

static bool write_bytes(struct avro_walk *w, const struct avro_type *type, const void *data, size_t size)
{
    if (type->kind == AVRO_FIXED && size != type->fixed_size)
        return avro_reject(w, "%s has %zu bytes, not %zu", type->name, type->fixed_size, size);
    return type->kind == AVRO_FIXED || type->is_unframed ? avro_write(w, data, size)
                                                         : write_string(w, data, size);
}

/* Data is in base64, as in Protobuf's JSON, so that it survives a translation. The specification defines the
 * form of a default. */
static bool encode_bytes(struct avro_walk *w, const struct avro_type *type, const json_t *value,
                         bool is_default)
{
    const char *text = json_string_value(value);
    size_t length = json_string_length(value);
    if (!avro_spend(w, length / 8))
        return false;
    unsigned char *data = malloc(length + 1);
    if (data == NULL)
        return avro_check_memory(w, false);
    ssize_t size = is_default ? latin1_decode((const unsigned char *)text, length, data)
                              : base64_decode(text, length, data, length);
    bool ok = size >= 0 ? write_bytes(w, type, data, (size_t)size)
                        : avro_reject(w, "expected %s in %s", type->name,
                                      is_default ? "characters up to U+00FF" : "base64");
    free(data);
    return ok;
}

static bool encode_decimal(struct avro_walk *w, const struct avro_type *type, const json_t *value)
{
    unsigned char data[AVRO_DECIMAL_SIZE_MAX];
    size_t size;
    return avro_decimal_encode(w, type, value, data, &size) && write_bytes(w, type, data, size);
}

static bool encode_enum(struct avro_walk *w, const struct avro_type *type, const json_t *value)
{
    const char *name = json_string_value(value);
    const struct avro_member *symbol = avro_member_find(type, name, json_string_length(value));
    return symbol != NULL ? write_long(w, symbol - type->members)
                          : avro_reject(w, "\"%.100s\" is not a symbol of %s", name, type->name);
}

static bool encode_field(struct avro_walk *w, const struct avro_member *field, json_t *record,
                         bool is_default)
{
    json_t *value = json_object_get(record, field->name);
    if (value != NULL)
        return avro_encode(w, field->type, value, is_default);
    value = json_object_get(field->definition, "default");
    return value != NULL ? avro_encode(w, field->type, value, true)
                         : avro_reject(w, "the field is missing and has no default");
}

static bool encode_record(struct avro_walk *w, const struct avro_type *type, json_t *record, bool is_default)
{
    const char *key;
    json_t *value;
    json_object_foreach (record, key, value) {
        if (!avro_enter(w, AVRO_FIELD(key)))
            return false;
        if (!avro_leave(w, avro_member_find(type, key, strlen(key)) != NULL ||
                               avro_reject(w, "%s has no such field", type->name))) {
            w->problem_depth--; /* In a union, another record is more likely to be the intended one. */
            return false;
        }
    }
    bool ok = true;
    for (size_t i = 0; ok && i < type->member_count; i++)
        ok = avro_enter(w, AVRO_FIELD(type->members[i].name)) &&
             avro_leave(w, encode_field(w, &type->members[i], record, is_default));
    return ok;
}

static bool encode_array(struct avro_walk *w, const struct avro_type *type, json_t *array, bool is_default)
{
    size_t count = json_array_size(array);
    bool ok = count == 0 || write_long(w, (int64_t)count);
    for (size_t i = 0; ok && i < count; i++)
        ok = avro_enter(w, (struct avro_segment){NULL, i}) &&
             avro_leave(w, avro_encode(w, type->element, json_array_get(array, i), is_default));
    return ok && write_long(w, 0);
}

static bool encode_map(struct avro_walk *w, const struct avro_type *type, json_t *map, bool is_default)
{
    if (json_object_size(map) > 0 && !write_long(w, (int64_t)json_object_size(map)))
        return false;
    const char *key;
    json_t *value;
    json_object_foreach (map, key, value)
        if (!avro_enter(w, AVRO_FIELD(key)) ||
            !avro_leave(w, write_string(w, key, strlen(key)) &&
                               avro_encode(w, type->element, value, is_default)))
            return false;
    return write_long(w, 0);
}

/* The search for the branch of a union. If all fail, the deepest problem is the most likely to help. */
struct search {
    const struct avro_type *type;
    bool is_default;
    bool has_problem;
    size_t problem_depth;
    struct schema_problem problem;
};

/* Returns true if the search is over, because the value is written or the walk has reached a limit. */
static bool try_branch(struct avro_walk *w, struct search *s, const struct avro_member *branch, json_t *value)
{
    size_t start = w->out != NULL ? w->out->size : 0;
    if (write_long(w, branch - s->type->members))
        avro_encode(w, branch->type, value, s->is_default);
    if (w->status != ERR_INVALID_ARGUMENT)
        return true;
    if (!s->has_problem || w->problem_depth > s->problem_depth) {
        s->has_problem = true;
        s->problem = w->work->problem;
        s->problem_depth = w->problem_depth;
    }
    if (w->out != NULL)
        w->out->size = start;
    w->status = 0;
    return false;
}

/* Fails the walk if a later branch also accepts an object, since a guess could change the type of an event.
 */
static void check_unique(struct avro_walk *w, struct search *s, const struct avro_member *chosen,
                         json_t *value)
{
    if (w->status != 0 || s->is_default || !s->type->is_ambiguous || !json_is_object(value))
        return;
    const struct avro_member *other = chosen + 1, *end = s->type->members + s->type->member_count;
    while (other < end && !try_branch(w, s, other, value))
        other++;
    if (other < end && w->status == 0)
        avro_reject(w, "the value fits both %s and %s; name the branch, as in {\"%s\": ...}", chosen->name,
                    other->name, chosen->name);
}

static bool try_plain(struct avro_walk *w, struct search *s, json_t *value)
{
    for (enum fit wanted = FIT_EXACT; wanted < FIT_NONE; wanted++) {
        for (size_t i = 0; i < s->type->member_count; i++) {
            const struct avro_member *branch = &s->type->members[i];
            enum fit fit = fit_of(branch->type, value);
            if (s->is_default && fit != FIT_NONE)
                fit = FIT_EXACT;
            if (!avro_spend(w, 1) || (fit == wanted && try_branch(w, s, branch, value))) {
                check_unique(w, s, branch, value);
                return true;
            }
        }
    }
    return false;
}

static bool try_wrapped(struct avro_walk *w, struct search *s, json_t *value)
{
    if (s->is_default || json_object_size(value) != 1)
        return false;
    void *entry = json_object_iter(value);
    size_t size = json_object_iter_key_len(entry);
    if (!avro_spend(w, size / AVRO_BYTES_PER_STEP))
        return true;
    const struct avro_member *branch = avro_member_find(s->type, json_object_iter_key(entry), size);
    if (branch == NULL)
        return false;
    s->has_problem = false;
    return try_branch(w, s, branch, json_object_iter_value(entry));
}

static bool encode_union(struct avro_walk *w, const struct avro_type *type, json_t *value, bool is_default)
{
    struct search s; /* Zeroing its problem would take longer than encoding most values. */
    s.type = type;
    s.is_default = is_default;
    s.has_problem = false;
    s.problem_depth = 0;

    /* The form that the decoder writes comes first, because a wrapper can also be a valid map. */
    if (type->is_ambiguous ? try_wrapped(w, &s, value) || try_plain(w, &s, value)
                           : try_plain(w, &s, value) || try_wrapped(w, &s, value))
        return w->status == 0;
    if (!s.has_problem)
        return reject_type(w, "one of the union's types", value);
    w->work->problem = s.problem;
    w->problem_depth = s.problem_depth;
    w->status = ERR_INVALID_ARGUMENT;
    return false;
}

bool avro_encode(struct avro_walk *w, const struct avro_type *type, json_t *value, bool is_default)
{
    if (!avro_spend(w, json_string_length(value) / AVRO_BYTES_PER_STEP))
        return false;
    if (fit_of(type, value) == FIT_NONE)
        return reject_type(w, type->name, value);
    switch (type->kind) {
    case AVRO_NULL:
        return true;
    case AVRO_BOOLEAN:
        return avro_write(w, &(uint8_t){json_is_true(value)}, 1);
    case AVRO_INT:
    case AVRO_LONG:
        if (!json_is_string(value))
            return encode_integer(w, type, value);
        return is_default ? reject_type(w, type->name, value) : encode_quoted_long(w, type, value);
    case AVRO_FLOAT:
    case AVRO_DOUBLE:
        return encode_real(w, type, value);
    case AVRO_BYTES:
    case AVRO_FIXED:
        if (type->precision > 0 && !is_default)
            return encode_decimal(w, type, value);
        return json_is_string(value) ? encode_bytes(w, type, value, is_default)
                                     : reject_type(w, type->name, value);
    case AVRO_STRING:
        return write_string(w, json_string_value(value), json_string_length(value));
    case AVRO_RECORD:
        return encode_record(w, type, value, is_default);
    case AVRO_ENUM:
        return encode_enum(w, type, value);
    case AVRO_ARRAY:
        return encode_array(w, type, value, is_default);
    case AVRO_MAP:
        return encode_map(w, type, value, is_default);
    case AVRO_UNION:
        return encode_union(w, type, value, is_default);
    }
    abort();
}
