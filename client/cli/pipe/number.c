/* libjq 1.6 stores a number as a double and leaves the field `size` of its jv at 0. It copies the whole
 * struct, but builds a new one for the result of a computation. The field can therefore refer to the text
 * that a number was parsed from, for exactly as long as the number is unchanged.
 *
 * This file defines the libjq functions that create, read, compare and print numbers. The dynamic linker
 * binds libjq's own calls to these definitions, so they apply to every operator and builtin. */
#include "client/cli/pipe/number.h"

#include "proto/bytes.h"
#include <ctype.h>
#include <dlfcn.h>
#include <math.h>
#include <stdlib.h>

#define INTERPOSED __attribute__((visibility("default"), used))

#define ROUNDED_OPERAND                                                                                      \
    "the expression computes with an integer of 2^53 or more, which jq would round; copy or compare it, or " \
    "convert it with tostring"
#define ROUNDED_RESULT "the expression computes an integer of 2^53 or more, which jq may have rounded"

enum { EXACT_INTEGER_DIGITS = 15 }; /* libjq prints such an integer as it was written. */

static struct {
    jv (*number)(double value);
    double (*number_value)(jv number);
    jv (*parse_sized)(const char *text, int size);
    jv (*dump_string)(jv value, int flags);
    int (*cmp)(jv a, jv b);
    int (*equal)(jv a, jv b);
    int (*number_has_literal)(jv number); /* NULL before libjq 1.7, which has the same soname. */
} libjq;

static bool is_active;
static struct bytes texts;               /* Terminated strings. A number's `size` is an offset plus 1. */
static size_t constants_size;            /* The part of `texts` that belongs to programs. */
static const char *parse_at, *parse_end; /* The rest of the text that libjq is parsing. */
static bool has_long_operand;            /* libjq has read a long integer as a double. */
static const char *problem;

static void find_original(void *function, const char *name)
{
    void *symbol = dlsym(RTLD_NEXT, name);
    memcpy(function, &symbol, sizeof(symbol));
}

__attribute__((constructor)) static void find_originals(void)
{
    find_original(&libjq.number, "jv_number");
    find_original(&libjq.number_value, "jv_number_value");
    find_original(&libjq.parse_sized, "jv_parse_sized");
    find_original(&libjq.dump_string, "jv_dump_string");
    find_original(&libjq.cmp, "jv_cmp");
    find_original(&libjq.equal, "jv_equal");
    find_original(&libjq.number_has_literal, "jv_number_has_literal");
    is_active = libjq.number_has_literal == NULL;
}

/* Returns NULL for a computed number and for a short integer. */
static const char *text_of(jv number)
{
    return is_active && number.size > 0 ? (const char *)texts.data + number.size - 1 : NULL;
}

/* A number with an exponent is taken to be a floating-point quantity. */
static bool is_long_integer(jv number)
{
    const char *text = text_of(number);
    return text != NULL && fabs(libjq.number_value(number)) >= 0x1p53 && strpbrk(text, "eE") == NULL;
}

/* A computed number beyond the range of 64-bit ids is taken to be a floating-point quantity too. */
static bool may_be_rounded_id(jv number)
{
    double magnitude = fabs(libjq.number_value(number));
    return magnitude >= 0x1p53 && magnitude <= 0x1p64 &&
           (is_active ? text_of(number) == NULL : !libjq.number_has_literal(number));
}

const char *number_check(jv number)
{
    if (text_of(number) == NULL && !isfinite(libjq.number_value(number)))
        return "the result has NaN or an infinite number, which JSON cannot represent";
    return may_be_rounded_id(number) ? ROUNDED_RESULT : NULL;
}

void number_reset(void)
{
    texts.size = constants_size;
    has_long_operand = false;
    problem = NULL;
}

bool number_keep_constants(void)
{
    constants_size = texts.size;
    return !has_long_operand && problem == NULL;
}

const char *number_problem(void)
{
    return problem;
}

/* ---- parsing and computing ---- */

static bool skip_one_of(const char **at, const char *end, const char *characters)
{
    bool matches = *at < end && **at != 0 && strchr(characters, **at) != NULL;
    *at += matches;
    return matches;
}

static bool skip_digits(const char **at, const char *end)
{
    const char *start = *at;
    while (*at < end && isdigit((unsigned char)**at))
        ++*at;
    return *at > start;
}

size_t number_span(const char *text, size_t size)
{
    const char *at = text, *end = text + size;
    skip_one_of(&at, end, "-");
    const char *digits = at;
    if (!skip_digits(&at, end) || (digits[0] == '0' && at > digits + 1))
        return 0;
    if (skip_one_of(&at, end, ".") && !skip_digits(&at, end))
        return 0;
    if (skip_one_of(&at, end, "eE")) {
        skip_one_of(&at, end, "+-");
        if (!skip_digits(&at, end))
            return 0;
    }
    return (size_t)(at - text);
}

/* Moves parse_at past the next token that libjq takes for a number, and returns its start or NULL. */
static const char *next_number_token(void)
{
    while (parse_at < parse_end) {
        const char *token = parse_at;
        if (*parse_at == '"') {
            for (parse_at++; parse_at < parse_end && *parse_at++ != '"';)
                parse_at += parse_at[-1] == '\\' && parse_at < parse_end;
            continue;
        }
        while (parse_at < parse_end && strchr("\":,{}[] \t\r\n", *parse_at) == NULL)
            parse_at++;
        if (parse_at == token)
            parse_at++;
        else if (*token != 't' && *token != 'f' && (parse_at == token + 1 || memcmp(token, "nu", 2) != 0))
            return token;
    }
    return NULL;
}

/* The parser creates the numbers in the order of their tokens. */
static void attach_text(jv *number)
{
    const char *token = next_number_token(), *digits_end = token;
    size_t size = token != NULL ? (size_t)(parse_at - token) : 0;
    if (size == 0 || number_span(token, size) != size) { /* tonumber also accepts "+1" and "01". */
        if (fabs(libjq.number_value(*number)) >= 0x1p53)
            problem =
                "the expression reads an integer of 2^53 or more that is not JSON, which jq would round";
        return;
    }
    if (size <= EXACT_INTEGER_DIGITS && skip_digits(&digits_end, parse_at) && digits_end == parse_at)
        return;
    number->size = (int)texts.size + 1;
    bytes_append(&texts, token, size);
    bytes_put_u8(&texts, 0);
}

INTERPOSED jv jv_parse_sized(const char *text, int size)
{
    if (!is_active)
        return libjq.parse_sized(text, size);
    parse_at = text;
    parse_end = text + size;
    jv value = libjq.parse_sized(text, size);
    /* Tokens remain if libjq was linked with -Bsymbolic, and so has not called jv_number below. */
    for (const char *token; jv_is_valid(value) && (token = next_number_token()) != NULL;)
        if (parse_at - token > EXACT_INTEGER_DIGITS)
            problem = "this build of libjq rounds long numbers; send them as strings, or use libjq 1.7";
    parse_at = NULL;
    return value;
}

/* Reading alone does no harm, because @csv does it to test for NaN. A program's constants are exempt, so that
 * an expression can divide by one. */
INTERPOSED double jv_number_value(jv number)
{
    has_long_operand |= is_long_integer(number) && (size_t)number.size > constants_size;
    return libjq.number_value(number);
}

INTERPOSED jv jv_number(double value)
{
    jv number = libjq.number(value);
    if (parse_at != NULL)
        attach_text(&number);
    else if (has_long_operand)
        problem = ROUNDED_OPERAND;
    return number;
}

/* ---- comparing ---- */

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

/* The value is sign * 0.DIGITS * 10^exponent. The digits may include the point. */
struct decimal {
    int sign;
    const char *digits, *end;
    long double exponent;
};

static struct decimal decimal_parse(const char *text)
{
    struct decimal d = {.digits = text + strspn(text, "-0."), .end = text + strcspn(text, "eE")};
    const char *point = text + strcspn(text, ".eE");
    d.sign = d.digits == d.end ? 0 : text[0] == '-' ? -1 : 1;
    d.exponent = (*d.end != 0 ? strtold(d.end + 1, NULL) : 0) + (point - d.digits) + (point < d.digits);
    return d;
}

static char decimal_next_digit(struct decimal *d)
{
    d->digits += *d->digits == '.';
    return d->digits < d->end ? *d->digits++ : '0';
}

static int compare_texts(const char *a, const char *b)
{
    struct decimal x = decimal_parse(a), y = decimal_parse(b);
    if (x.sign != y.sign)
        return COMPARE(x.sign, y.sign);
    int order = COMPARE(x.exponent, y.exponent);
    while (order == 0 && (x.digits < x.end || y.digits < y.end))
        order = decimal_next_digit(&x) - decimal_next_digit(&y);
    return x.sign * order;
}

/* Rounding keeps the order, so only numbers with the same double need their digits. */
static int compare_numbers(jv a, jv b)
{
    double x = libjq.number_value(a), y = libjq.number_value(b);
    const char *a_text = text_of(a), *b_text = text_of(b);
    if (x != y) /* NaN sorts first, even before itself. */
        return isnan(x) || x < y ? -1 : 1;
    if (a_text != NULL && b_text != NULL)
        return compare_texts(a_text, b_text);
    if (may_be_rounded_id(a) || may_be_rounded_id(b) || is_long_integer(a) || is_long_integer(b))
        problem = ROUNDED_RESULT;
    if (a_text == b_text || x != trunc(x) || fabs(x) >= 0x1p53)
        return 0;
    char integer[32];
    snprintf(integer, sizeof(integer), "%.0f", x);
    return compare_texts(a_text != NULL ? a_text : integer, b_text != NULL ? b_text : integer);
}

static bool is_compared_here(jv a, jv b)
{
    jv_kind kind = jv_get_kind(a);
    return is_active && kind == jv_get_kind(b) &&
           (kind == JV_KIND_NUMBER || kind == JV_KIND_ARRAY || kind == JV_KIND_OBJECT);
}

/* The recursion of libjq's function does not pass through the dynamic linker, so it is repeated here. */
INTERPOSED int jv_cmp(jv a, jv b)
{
    if (!is_compared_here(a, b))
        return libjq.cmp(a, b);
    if (jv_get_kind(a) == JV_KIND_NUMBER)
        return compare_numbers(a, b);
    int order = 0;
    if (jv_get_kind(a) == JV_KIND_ARRAY) {
        int a_count = jv_array_length(jv_copy(a)), b_count = jv_array_length(jv_copy(b));
        for (int i = 0; order == 0 && i < a_count && i < b_count; i++)
            order = jv_cmp(jv_array_get(jv_copy(a), i), jv_array_get(jv_copy(b), i));
        order = order != 0 ? order : COMPARE(a_count, b_count);
    } else {
        jv keys = jv_keys(jv_copy(a));
        order = libjq.cmp(jv_copy(keys), jv_keys(jv_copy(b)));
        for (int i = 0; order == 0 && i < jv_array_length(jv_copy(keys)); i++) {
            jv key = jv_array_get(jv_copy(keys), i), member = jv_object_get(jv_copy(a), jv_copy(key));
            order = jv_cmp(member, jv_object_get(jv_copy(b), key));
        }
        jv_free(keys);
    }
    jv_free(a);
    jv_free(b);
    return order;
}

INTERPOSED int jv_equal(jv a, jv b)
{
    return is_compared_here(a, b) ? jv_cmp(a, b) == 0 : libjq.equal(a, b);
}

/* ---- printing ---- */

/* Consumes `value`. Returns true if it has a number that libjq must not print. */
static bool has_special_number(jv value)
{
    jv_kind kind = jv_get_kind(value);
    bool has = kind == JV_KIND_NUMBER && (text_of(value) != NULL || may_be_rounded_id(value));
    if (kind == JV_KIND_ARRAY)
        for (int i = 0, count = jv_array_length(jv_copy(value)); !has && i < count; i++)
            has = has_special_number(jv_array_get(jv_copy(value), i));
    if (kind == JV_KIND_OBJECT)
        for (int i = jv_object_iter(value); !has && jv_object_iter_valid(value, i);
             i = jv_object_iter_next(value, i))
            has = has_special_number(jv_object_iter_value(value, i));
    jv_free(value);
    return has;
}

/* Consumes both arguments. */
static jv append_json(jv out, jv value)
{
    jv_kind kind = jv_get_kind(value);
    if (kind == JV_KIND_NUMBER && text_of(value) != NULL)
        return jv_string_append_str(out, text_of(value));
    if (kind == JV_KIND_NUMBER && may_be_rounded_id(value) && problem == NULL)
        problem = ROUNDED_RESULT;
    if (kind != JV_KIND_ARRAY && kind != JV_KIND_OBJECT)
        return jv_string_concat(out, libjq.dump_string(value, 0));
    jv keys = jv_keys_unsorted(jv_copy(value));
    out = jv_string_append_str(out, kind == JV_KIND_ARRAY ? "[" : "{");
    for (int i = 0, count = jv_array_length(jv_copy(keys)); i < count; i++) {
        jv key = jv_array_get(jv_copy(keys), i);
        if (i > 0)
            out = jv_string_append_str(out, ",");
        if (kind == JV_KIND_OBJECT)
            out = jv_string_append_str(append_json(out, jv_copy(key)), ":");
        out = append_json(out, jv_get(jv_copy(value), key));
    }
    jv_free(keys);
    jv_free(value);
    return jv_string_append_str(out, kind == JV_KIND_ARRAY ? "]" : "}");
}

INTERPOSED jv jv_dump_string(jv value, int flags)
{
    if (!is_active || flags != 0 || !has_special_number(jv_copy(value)))
        return libjq.dump_string(value, flags);
    has_long_operand = false;
    return append_json(jv_string(""), value);
}
