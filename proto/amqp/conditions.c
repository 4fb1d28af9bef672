#include "proto/amqp/conditions.h"
#include "proto/amqp/json.h"
#include "proto/amqp/message.h"
#include "proto/util/memory.h"
#include <float.h>
#include <stdio.h>
#include <stdlib.h>

#define REAL_TYPE "real"

static const char *type_name(int letter)
{
    if (letter != 0 && strchr("bBsuIilL", letter) != NULL)
        return "integer";
    return letter == AMQP_BOOLEAN     ? "boolean"
           : letter == AMQP_TIMESTAMP ? "timestamp"
           : letter == AMQP_VOID      ? "any"
                                      : "string";
}

bool amqp_is_condition_type(struct amqp_text name)
{
    return name.size >= AMQP_CONDITION_TYPE_PREFIX_SIZE &&
           memcmp(name.data, AMQP_CONDITION_TYPE_PREFIX, AMQP_CONDITION_TYPE_PREFIX_SIZE) == 0;
}

const char *amqp_condition_type(struct amqp_text name, enum amqp_type type, struct amqp_text text)
{
    unsigned char buffer[8];
    struct amqp_value value;
    if (type == AMQP_FLOAT || type == AMQP_DOUBLE)
        return REAL_TYPE;
    bool is_ambiguous = amqp_property_of_header(name) != AMQP_PROPERTIES ||
                        (text.size > 0 && (amqp_value_from_text(AMQP_INT64, text, buffer, &value) ||
                                           amqp_value_from_text(AMQP_BOOLEAN, text, buffer, &value)));
    return is_ambiguous ? type_name((int)type) : NULL;
}

/* Writes the fewest digits that restore the number, in a form that JSON does not take for an integer. */
static const char *format_real(double real, char buffer[AMQP_CONDITION_TEXT_SIZE])
{
    int digits = DBL_DIG;
    do
        snprintf(buffer, AMQP_CONDITION_TEXT_SIZE, "%.*g", digits, real);
    while (strtod(buffer, NULL) != real && ++digits <= DBL_DECIMAL_DIG);
    return buffer[strspn(buffer, "-0123456789")] == '\0' ? strcat(buffer, ".0") : buffer;
}

struct amqp_text amqp_condition_text(struct amqp_value value, char buffer[AMQP_CONDITION_TEXT_SIZE])
{
    double real;
    return amqp_value_real(value, &real) ? amqp_text_of(format_real(real, buffer))
                                         : amqp_value_to_text(value, buffer);
}

static bool is_nested(const json_t *value)
{
    return json_is_array(value) || json_is_object(value);
}

static char *format_nested(const json_t *value)
{
    return memory_checked(json_dumps(value, JSON_COMPACT | JSON_SORT_KEYS));
}

char *amqp_condition_json(struct amqp_value value)
{
    if (value.type != AMQP_ARRAY && value.type != AMQP_TABLE)
        return NULL;
    json_t *nested = amqp_value_to_json(value);
    char *text = format_nested(nested);
    json_decref(nested);
    return text;
}

static bool is_same_nested(struct amqp_text given, int letter, struct amqp_text wanted)
{
    unsigned char buffer[8];
    struct amqp_value value;
    char *text = amqp_value_from_text(letter, given, buffer, &value) ? amqp_condition_json(value) : NULL;
    const bool is_same = text != NULL && amqp_text_is(wanted, text);
    free(text);
    return is_same;
}

static bool is_same_real(struct amqp_text given, int letter, struct amqp_text wanted)
{
    char text[AMQP_CONDITION_TEXT_SIZE] = "";
    unsigned char buffer[8];
    struct amqp_value value;
    double real;
    return (letter == AMQP_FLOAT || letter == AMQP_DOUBLE) && wanted.size > 0 && wanted.size < sizeof text &&
           amqp_value_from_text(letter, given, buffer, &value) && amqp_value_real(value, &real) &&
           strtod(memcpy(text, wanted.data, wanted.size), NULL) == real;
}

static bool is_thousandfold(struct amqp_text large, struct amqp_text small)
{
    return small.size > 0 && large.size == small.size + 3 &&
           memcmp(large.data, small.data, small.size) == 0 && memcmp(large.data + small.size, "000", 3) == 0;
}

/* RabbitMQ takes a condition's timestamp for an integer, and converts a header's to milliseconds, so an
 * application can only select one in that way. Equal timestamps match too, which RabbitMQ misses. */
static bool is_same_number(struct amqp_text given, int letter, struct amqp_text wanted, bool wants_timestamp)
{
    if (letter != AMQP_TIMESTAMP)
        return strcmp(type_name(letter), "integer") == 0 && amqp_text_equals(given, wanted);
    return is_thousandfold(wanted, given) ||
           (amqp_text_equals(given, wanted) && (wants_timestamp || amqp_text_is(given, "0")));
}

bool amqp_header_meets(const struct record_header *header, int letter, const struct record_header *condition,
                       struct amqp_text type)
{
    const struct amqp_text given = {(const char *)header->value, header->value_size},
                           wanted = {(const char *)condition->value, condition->value_size};
    bool is_property =
        letter != 0
            ? letter == AMQP_PROPERTY_LETTER
            : amqp_property_of_header((struct amqp_text){header->key, header->key_size}) != AMQP_PROPERTIES;
    if (is_property)
        return false;
    if (wanted.data == NULL)
        return amqp_text_is(type, "any") || amqp_text_is(type, type_name(letter));
    if (given.data == NULL)
        return false;
    if (amqp_text_is(type, AMQP_CONDITION_NESTED))
        return is_same_nested(given, letter, wanted);
    if (amqp_text_is(type, REAL_TYPE))
        return is_same_real(given, letter, wanted);
    if (amqp_text_is(type, "integer") || amqp_text_is(type, "timestamp"))
        return is_same_number(given, letter, wanted, amqp_text_is(type, "timestamp"));
    return (amqp_text_is(type, "any") || amqp_text_is(type, type_name(letter))) &&
           amqp_text_equals(given, wanted);
}

enum { TYPE_KEY_SIZE = AMQP_CONDITION_TYPE_PREFIX_SIZE + AMQP_SHORT_STRING_MAX + 1 };

/* Returns false if the name is too long to have a type. */
static bool write_type_key(char key[TYPE_KEY_SIZE], const char *name)
{
    return snprintf(key, TYPE_KEY_SIZE, AMQP_CONDITION_TYPE_PREFIX "%s", name) < TYPE_KEY_SIZE;
}

static const char *implied_type(const char *name, const json_t *value, const char *text)
{
    if (is_nested(value))
        return AMQP_CONDITION_NESTED;
    enum amqp_type given = json_is_integer(value)   ? AMQP_INT64
                           : json_is_real(value)    ? AMQP_DOUBLE
                           : json_is_boolean(value) ? AMQP_BOOLEAN
                           : text != NULL           ? AMQP_STRING
                                                    : AMQP_VOID;
    const char *type = amqp_condition_type(amqp_text_of(name), given, amqp_text_of(text != NULL ? text : ""));
    return type != NULL ? type : AMQP_CONDITION_UNTYPED;
}

static bool fits_table(const char *name, json_t *value)
{
    struct bytes table = {0};
    json_t *field = json_pack("{sO}", name, value);
    const bool fits = amqp_table_from_json(&table, field);
    json_decref(field);
    bytes_close(&table);
    return fits;
}

/* Returns the stored value: a new string, or null. */
static json_t *store_value(const json_t *value)
{
    char number[AMQP_CONDITION_TEXT_SIZE], *nested = is_nested(value) ? format_nested(value) : NULL;
    const char *text = nested != NULL        ? nested
                       : json_is_real(value) ? format_real(json_real_value(value), number)
                                             : amqp_binding_argument_text(value, number, &(bool){true});
    json_t *stored = text != NULL ? json_string(text) : json_null();
    free(nested);
    return stored;
}

json_t *amqp_conditions_from_json(const json_t *arguments)
{
    json_t *stored = json_object(), *value;
    const char *name;
    bool is_valid = true;
    json_object_foreach ((json_t *)arguments, name, value) {
        char key[TYPE_KEY_SIZE];
        is_valid &= !is_nested(value) || fits_table(name, value);
        if (amqp_is_condition_type(amqp_text_of(name)) && json_is_string(value) &&
            strcmp(json_string_value(value), AMQP_CONDITION_UNTYPED) == 0)
            continue;
        json_object_set_new(stored, name, store_value(value));
        const char *text = json_string_value(json_object_get(stored, name));
        const char *type = implied_type(name, value, text);
        if (strcmp(type, AMQP_CONDITION_UNTYPED) != 0 && write_type_key(key, name) &&
            json_object_get(arguments, key) == NULL)
            json_object_set_new(stored, key, json_string(type));
    }
    if (is_valid)
        return stored;
    json_decref(stored);
    return NULL;
}

/* A type remains an argument only if the JSON value does not imply it. */
json_t *amqp_conditions_to_json(const json_t *stored)
{
    json_t *arguments = json_copy((json_t *)stored), *value;
    const char *name;
    json_object_foreach ((json_t *)stored, name, value) {
        char key[TYPE_KEY_SIZE];
        if (!write_type_key(key, name))
            continue;
        const char *text = json_string_value(value), *type = json_string_value(json_object_get(stored, key));
        json_t *typed = text != NULL && type != NULL && strcmp(type, "string") != 0
                            ? json_loads(text, JSON_DECODE_ANY, NULL)
                            : NULL;
        if (is_nested(typed) && !fits_table(name, typed)) {
            json_decref(typed);
            typed = NULL;
        }
        if (typed != NULL)
            json_object_set_new(arguments, name, typed);
        type = type != NULL ? type : AMQP_CONDITION_UNTYPED;
        if (strcmp(type, implied_type(name, typed != NULL ? typed : value, text)) == 0)
            json_object_del(arguments, key);
        else
            json_object_set_new(arguments, key, json_string(type));
    }
    return arguments;
}
