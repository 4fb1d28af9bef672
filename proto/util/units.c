/* Parses and formats sizes and durations with unit suffixes. */
#include "proto/util/units.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* Unlike strcasecmp, this does not depend on the locale. `lower` consists of lowercase letters. */
static bool equals_ignoring_case(const char *text, const char *lower)
{
    for (; *lower != '\0'; text++, lower++)
        if (*text != *lower && *text != *lower - 'a' + 'A')
            return false;
    return *text == '\0';
}

/* A list of units ends with one whose name is NULL. */
struct unit {
    const char *name;
    int64_t factor;
};

/* Returns 0 for an unknown unit. */
static int64_t unit_factor(const struct unit *units, const char *name)
{
    while (units->name != NULL && !equals_ignoring_case(name, units->name))
        units++;
    return units->factor;
}

static bool parse_quantity(const char *text, const struct unit *units, int64_t *value)
{
    enum { DENOMINATOR_MAX = 1000000000 }; /* Keeps the products of the numerator within 63 bits. */
    int64_t total = 0, numerator = 0, denominator = 1;

    if (!is_digit(*text))
        return false;
    for (; is_digit(*text); text++)
        if (__builtin_mul_overflow(total, 10, &total) || __builtin_add_overflow(total, *text - '0', &total))
            return false;
    if (text[0] == '.' && is_digit(text[1])) {
        for (text++; is_digit(*text); text++) {
            if (denominator < DENOMINATOR_MAX) {
                numerator = numerator * 10 + (*text - '0');
                denominator *= 10;
            }
        }
    }
    while (*text == ' ')
        text++;
    int64_t unit = unit_factor(units, text);
    int64_t fraction = numerator * (unit / denominator) + numerator * (unit % denominator) / denominator;
    if (unit == 0 || __builtin_mul_overflow(total, unit, &total) ||
        __builtin_add_overflow(total, fraction, &total))
        return false;
    *value = total;
    return true;
}

bool units_parse_size(const char *text, int64_t *bytes)
{
    static const struct unit units[] = {
        {"", 1},
        {"b", 1},
        {"k", 1 << 10},
        {"kib", 1 << 10},
        {"kb", 1000},
        {"m", 1 << 20},
        {"mib", 1 << 20},
        {"mb", 1000000},
        {"g", 1 << 30},
        {"gib", 1 << 30},
        {"gb", 1000000000},
        {"tib", INT64_C(1) << 40},
        {"tb", 1000000000000},
        {NULL, 0},
    };
    return parse_quantity(text, units, bytes);
}

bool units_parse_duration(const char *text, int64_t *milliseconds)
{
    static const struct unit units[] = {
        {"", 1},        {"ms", 1},      {"s", 1000},     {"m", 60000},
        {"min", 60000}, {"h", 3600000}, {"d", 86400000}, {NULL, 0},
    };
    /* In RabbitMQ and systemd, M is a month. Taking it for a minute would delete messages early. */
    return strcmp(text + strcspn(text, "M"), "M") != 0 && parse_quantity(text, units, milliseconds);
}

/* `unit` lists descending factors, of which the last is 1. */
static const char *format_quantity(uint64_t value, const struct unit *unit, char out[UNITS_TEXT_SIZE])
{
    while (unit->factor > 1 && (value == 0 || value % (uint64_t)unit->factor != 0))
        unit++;
    snprintf(out, UNITS_TEXT_SIZE, "%" PRIu64 "%s", value / (uint64_t)unit->factor, unit->name);
    return out;
}

const char *units_format_size(uint64_t bytes, char out[UNITS_TEXT_SIZE])
{
    static const struct unit units[] = {
        {"TiB", INT64_C(1) << 40}, {"TB", 1000000000000}, {"GiB", 1 << 30}, {"GB", 1000000000},
        {"MiB", 1 << 20},          {"MB", 1000000},       {"KiB", 1 << 10}, {"", 1}};
    return format_quantity(bytes, units, out);
}

const char *units_format_duration(uint64_t milliseconds, char out[UNITS_TEXT_SIZE])
{
    static const struct unit units[] = {
        {"d", 86400000}, {"h", 3600000}, {"min", 60000}, {"s", 1000}, {"ms", 1}};
    return format_quantity(milliseconds, units, out);
}
