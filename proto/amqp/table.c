/* Validates, reads and writes field tables; see table.h. */
#include "proto/amqp/table.h"

enum { LENGTH_SIZE = 4, SIZE_VARIABLE = -1, SIZE_UNKNOWN_TYPE = -2 };

static int size_of_type(int type)
{
    switch (type) {
    case AMQP_VOID:
        return 0;
    case AMQP_BOOLEAN:
    case AMQP_INT8:
    case AMQP_UINT8:
        return 1;
    case AMQP_INT16:
    case AMQP_UINT16:
        return 2;
    case AMQP_INT32:
    case AMQP_UINT32:
    case AMQP_FLOAT:
        return 4;
    case AMQP_DECIMAL:
        return 5;
    case AMQP_INT64:
    case AMQP_INT64_ALIAS:
    case AMQP_DOUBLE:
    case AMQP_TIMESTAMP:
        return 8;
    case AMQP_STRING:
    case AMQP_BYTES:
    case AMQP_ARRAY:
    case AMQP_TABLE:
        return SIZE_VARIABLE;
    default:
        return SIZE_UNKNOWN_TYPE;
    }
}

static bool is_signed(int type)
{
    return type == AMQP_INT8 || type == AMQP_INT16 || type == AMQP_INT32 || type == AMQP_INT64 ||
           type == AMQP_INT64_ALIAS;
}

static bool is_integer(int type)
{
    return is_signed(type) || type == AMQP_UINT8 || type == AMQP_UINT16 || type == AMQP_UINT32;
}

/* ---- reading ---- */

struct reader amqp_iterate(struct amqp_text table)
{
    struct reader r;
    reader_init(&r, table.data, table.size);
    return r;
}

static bool read_value(struct reader *r, struct amqp_value *value)
{
    int type = reader_u8(r), size = size_of_type(type);
    if (size == SIZE_UNKNOWN_TYPE) {
        r->failed = true;
        return false;
    }
    value->type = (enum amqp_type)type;
    value->bytes = amqp_read_text(r, size == SIZE_VARIABLE ? reader_u32(r) : (size_t)size);
    return !r->failed;
}

bool amqp_array_next(struct reader *r, struct amqp_value *value)
{
    return reader_left(r) > 0 && read_value(r, value);
}

bool amqp_table_next(struct reader *r, struct amqp_text *name, struct amqp_value *value)
{
    if (reader_left(r) == 0)
        return false;
    *name = amqp_read_text(r, reader_u8(r));
    return read_value(r, value);
}

/* `depth` is the number of tables and arrays around the value. */
static bool content_is_valid(struct amqp_value value, unsigned depth)
{
    if (value.type != AMQP_TABLE && value.type != AMQP_ARRAY)
        return true;
    if (depth == AMQP_NESTING_MAX)
        return false;
    struct reader r = amqp_iterate(value.bytes);
    struct amqp_text name;
    struct amqp_value item;
    while (value.type == AMQP_TABLE ? amqp_table_next(&r, &name, &item) : amqp_array_next(&r, &item))
        if (!content_is_valid(item, depth + 1))
            return false;
    return !r.failed;
}

bool amqp_table_is_valid(struct amqp_text table)
{
    return content_is_valid((struct amqp_value){AMQP_TABLE, table}, 0);
}

bool amqp_table_find(struct amqp_text table, const char *name, struct amqp_value *value)
{
    struct reader r = amqp_iterate(table);
    struct amqp_text field, wanted = amqp_text_of(name);
    while (amqp_table_next(&r, &field, value))
        if (amqp_text_equals(field, wanted))
            return true;
    return false;
}

/* Returns an integer or a timestamp, extended to 64 bits. */
static uint64_t load_number(struct amqp_value value)
{
    const unsigned char *p = (const unsigned char *)value.bytes.data;
    uint64_t bits = is_signed(value.type) && p[0] >= 0x80 ? UINT64_MAX : 0;
    for (size_t i = 0; i < value.bytes.size; i++)
        bits = bits << 8 | p[i];
    return bits;
}

bool amqp_value_integer(struct amqp_value value, int64_t *number)
{
    if (!is_integer(value.type))
        return false;
    *number = (int64_t)load_number(value);
    return true;
}

bool amqp_value_real(struct amqp_value value, double *number)
{
    const unsigned char *wire = (const unsigned char *)value.bytes.data;
    if (value.type == AMQP_FLOAT) {
        float single;
        memcpy(&single, &(uint32_t){load_be32(wire)}, sizeof single);
        *number = single;
    } else if (value.type == AMQP_DOUBLE) {
        memcpy(number, &(uint64_t){load_be64(wire)}, sizeof *number);
    }
    return value.type == AMQP_FLOAT || value.type == AMQP_DOUBLE;
}

bool amqp_value_is_true(struct amqp_value value)
{
    return value.type == AMQP_BOOLEAN && value.bytes.data[0] != 0;
}

/* ---- the text form ---- */

struct amqp_text amqp_value_to_text(struct amqp_value value, char buffer[AMQP_NUMBER_TEXT_SIZE])
{
    if (value.type == AMQP_BOOLEAN)
        return amqp_text_of(amqp_value_is_true(value) ? "true" : "false");
    if (!is_integer(value.type) && value.type != AMQP_TIMESTAMP)
        return value.bytes;
    uint64_t bits = load_number(value);
    bool is_negative = is_signed(value.type) && (int64_t)bits < 0;
    uint64_t rest = is_negative ? 0 - bits : bits;
    char *end = buffer + AMQP_NUMBER_TEXT_SIZE, *at = end;
    do {
        *--at = (char)('0' + rest % 10);
    } while ((rest /= 10) > 0);
    if (is_negative)
        *--at = '-';
    return (struct amqp_text){at, (size_t)(end - at)};
}

/* Parses a decimal number that fits into the type. */
static bool parse_number(int type, struct amqp_text text, uint64_t *bits)
{
    bool is_negative = is_signed(type) && text.size > 0 && text.data[0] == '-';
    uint64_t max = UINT64_MAX >> (64 - 8 * size_of_type(type)), magnitude = 0;
    if (is_signed(type))
        max = max / 2 + is_negative;
    if (text.size == is_negative)
        return false;
    for (size_t i = is_negative; i < text.size; i++) {
        unsigned digit = (unsigned)(text.data[i] - '0');
        if (digit > 9 || magnitude > (max - digit) / 10)
            return false;
        magnitude = magnitude * 10 + digit;
    }
    *bits = is_negative ? 0 - magnitude : magnitude;
    return true;
}

bool amqp_value_from_text(int type, struct amqp_text text, unsigned char buffer[8], struct amqp_value *value)
{
    int size = size_of_type(type);
    uint64_t bits;
    if (size == SIZE_UNKNOWN_TYPE)
        return false;
    *value = (struct amqp_value){(enum amqp_type)type, text};
    if (type == AMQP_BOOLEAN) {
        bits = amqp_text_is(text, "true");
        if (bits == 0 && !amqp_text_is(text, "false"))
            return false;
    } else if (is_integer(type) || type == AMQP_TIMESTAMP) {
        if (!parse_number(type, text, &bits))
            return false;
    } else {
        return size == SIZE_VARIABLE ? content_is_valid(*value, 1) : text.size == (size_t)size;
    }
    store_be64(buffer, bits);
    value->bytes = (struct amqp_text){(const char *)buffer + 8 - size, (size_t)size};
    return true;
}

/* ---- writing ---- */

void amqp_put_value(struct bytes *out, struct amqp_value value)
{
    bytes_put_u8(out, (uint8_t)value.type);
    if (size_of_type(value.type) == SIZE_VARIABLE)
        bytes_put_u32(out, (uint32_t)value.bytes.size);
    bytes_append(out, value.bytes.data, value.bytes.size);
}

void amqp_put_field(struct bytes *out, struct amqp_text name, struct amqp_value value)
{
    amqp_put_short_string(out, name);
    amqp_put_value(out, value);
}

void amqp_put_string_field(struct bytes *out, const char *name, const char *string)
{
    amqp_put_field(out, amqp_text_of(name), (struct amqp_value){AMQP_STRING, amqp_text_of(string)});
}

void amqp_put_boolean_field(struct bytes *out, const char *name, bool flag)
{
    const char byte = flag;
    amqp_put_field(out, amqp_text_of(name), (struct amqp_value){AMQP_BOOLEAN, {&byte, 1}});
}

void amqp_put_number_field(struct bytes *out, const char *name, enum amqp_type type, int64_t number)
{
    char bytes[8];
    store_be64(bytes, (uint64_t)number);
    amqp_put_field(out, amqp_text_of(name), (struct amqp_value){type, {bytes, sizeof(bytes)}});
}

size_t amqp_nested_begin(struct bytes *out, const char *name, enum amqp_type type)
{
    if (name != NULL)
        amqp_put_short_string(out, amqp_text_of(name));
    amqp_put_value(out, (struct amqp_value){.type = type});
    return out->size;
}

void amqp_nested_end(struct bytes *out, size_t start)
{
    store_be32(out->data + start - LENGTH_SIZE, (uint32_t)(out->size - start));
}
