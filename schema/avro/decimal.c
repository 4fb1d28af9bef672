/* Converts the logical type "decimal", which is an unscaled integer in big-endian two's complement. Its JSON
 * is a string such as "-12.50", because most parsers would round a number. */
#include "schema/avro/avro.h"
#include <float.h>
#include <math.h>
#include <stdio.h>
#include <sys/param.h>

enum { PRECISION_MAX = 1000, DIGITS_PER_BYTE_MAX = 3, NUMBER_SIZE = 48 };

/* Returns the number of bytes that hold this many digits and a sign. */
static size_t size_for(size_t digits)
{
    return (size_t)ceil(((double)digits * log2(10) + 1) / 8);
}

void avro_decimal_parse(struct avro_type *type)
{
    const char *logical = json_string_value(json_object_get(type->definition, "logicalType"));
    json_int_t precision = json_integer_value(json_object_get(type->definition, "precision"));
    const json_t *given_scale = json_object_get(type->definition, "scale");
    json_int_t scale =
        given_scale == NULL || json_is_integer(given_scale) ? json_integer_value(given_scale) : -1;
    if (logical == NULL || strcmp(logical, "decimal") != 0 || scale < 0 || scale > precision ||
        precision > PRECISION_MAX)
        return;
    if (type->kind == AVRO_BYTES ||
        (type->fixed_size >= size_for((size_t)precision) && type->fixed_size <= AVRO_DECIMAL_SIZE_MAX)) {
        type->precision = (size_t)precision;
        type->scale = (size_t)scale;
    }
}

static void multiply_add(unsigned char *number, size_t size, unsigned factor, unsigned carry)
{
    for (size_t i = size; i-- > 0; carry >>= 8) {
        carry += number[i] * factor;
        number[i] = (unsigned char)carry;
    }
}

static void negate(unsigned char *number, size_t size)
{
    for (size_t i = 0; i < size; i++)
        number[i] ^= 0xff;
    multiply_add(number, size, 1, 1);
}

/* Divides by ten, and returns the remainder as a character. */
static char take_digit(unsigned char *number, size_t size)
{
    unsigned rest = 0;
    for (size_t i = 0; i < size; i++, rest %= 10) {
        rest = rest << 8 | number[i];
        number[i] = (unsigned char)(rest / 10);
    }
    return (char)('0' + rest);
}

bool avro_decimal_decode(struct avro_walk *w, const struct avro_type *type, const unsigned char *data,
                         size_t size)
{
    unsigned char number[AVRO_DECIMAL_SIZE_MAX];
    char digits[MAX(sizeof number * DIGITS_PER_BYTE_MAX, PRECISION_MAX + 1)];
    if (size > sizeof number)
        return avro_fail(w, ERR_TOO_LARGE, "the decimal is larger than %zu bytes", sizeof number);
    size_t count = MAX(size * DIGITS_PER_BYTE_MAX, type->scale + 1), point = count - type->scale, first = 0;
    if (!avro_spend(w, count * (size + 1) / AVRO_BYTES_PER_STEP))
        return false;
    bool is_negative = size > 0 && data[0] >= 0x80;
    memcpy(number, data, size);
    if (is_negative)
        negate(number, size);
    for (size_t i = count; i-- > 0;)
        digits[i] = take_digit(number, size);
    while (first + 1 < point && digits[first] == '0')
        first++;
    return avro_write_text(w, is_negative ? "\"-" : "\"") && avro_write(w, digits + first, point - first) &&
           avro_write_text(w, type->scale > 0 ? "." : "") && avro_write(w, digits + point, type->scale) &&
           avro_write_text(w, "\"");
}

/* Stores the unscaled value of terminated text. Returns false unless the type holds it exactly. */
static bool parse_digits(const struct avro_type *type, const char *text, size_t length, unsigned char *number,
                         size_t size)
{
    static const char digits[] = "0123456789";
    const char *start = text + (text[0] == '-'), *point = start + strspn(start, digits);
    const char *first = start + strspn(start, "0"), *fraction = point + (*point == '.');
    size_t kept = MIN(strspn(fraction, digits), type->scale);
    const char *end = fraction + kept + strspn(fraction + kept, "0");
    if (point == start || end != text + length || (size_t)(point - first) > type->precision - type->scale)
        return false;
    memset(number, 0, size);
    for (; first < point; first++)
        multiply_add(number, size, 10, (unsigned)(*first - '0'));
    for (size_t i = 0; i < type->scale; i++)
        multiply_add(number, size, 10, i < kept ? (unsigned)(fraction[i] - '0') : 0);
    if (start != text)
        negate(number, size);
    return true;
}

/* Returns the length of the text, or 0 if the number has more digits than the type. */
static size_t print_number(const struct avro_type *type, const json_t *value, char text[NUMBER_SIZE])
{
    if (json_is_integer(value))
        return (size_t)snprintf(text, NUMBER_SIZE, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
    double real = json_real_value(value), unit = pow(10, (double)type->scale),
           unscaled = round(fabs(real) * unit);
    if (unscaled >= pow(10, DBL_DIG) || unscaled / unit != fabs(real))
        return 0;
    return (size_t)snprintf(text, NUMBER_SIZE, "%.0f.%0*.0f", trunc(real), (int)type->scale,
                            fmod(unscaled, unit));
}

bool avro_decimal_encode(struct avro_walk *w, const struct avro_type *type, const json_t *value,
                         unsigned char data[AVRO_DECIMAL_SIZE_MAX], size_t *size)
{
    if (json_is_real(value) && type->precision > DBL_DIG)
        return avro_reject(
            w, "write a decimal with a precision above %d as a string, so that it is not rounded", DBL_DIG);
    char printed[NUMBER_SIZE] = "";
    const char *text = json_is_string(value) ? json_string_value(value) : printed;
    size_t length = json_is_string(value) ? json_string_length(value) : print_number(type, value, printed);
    *size = type->kind == AVRO_FIXED ? type->fixed_size : size_for(type->precision);
    if (!avro_spend(w, type->precision * *size / AVRO_BYTES_PER_STEP))
        return false;
    if (!parse_digits(type, text, length, data, *size))
        return avro_reject(w, "expected a decimal with at most %zu digits before the point and %zu after it",
                           type->precision - type->scale, type->scale);
    /* Java writes the shortest form, and equal keys need equal bytes. */
    while (type->kind == AVRO_BYTES && *size > 1 && data[0] == (data[1] >= 0x80 ? 0xff : 0))
        memmove(data, data + 1, --*size);
    return true;
}
