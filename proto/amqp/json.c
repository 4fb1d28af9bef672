/* AMQP's arguments as JSON; see json.h. */
#include "proto/amqp/json.h"
#include "proto/amqp/default_type.h"
#include "proto/security/base64.h"
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- from JSON ---- */

static bool put_members(struct bytes *out, const json_t *object, unsigned depth);

static struct amqp_value big_endian(enum amqp_type type, uint64_t bits, unsigned char buffer[8])
{
    for (unsigned i = 0; i < 8; i++)
        buffer[i] = (unsigned char)(bits >> (56 - 8 * i));
    return (struct amqp_value){type, {(const char *)buffer, 8}};
}

static struct amqp_value scalar_of(const json_t *value, unsigned char buffer[8])
{
    if (json_is_string(value))
        return (struct amqp_value){AMQP_STRING, {json_string_value(value), json_string_length(value)}};
    if (json_is_integer(value))
        return big_endian(AMQP_INT64, (uint64_t)json_integer_value(value), buffer);
    if (json_is_boolean(value))
        return (struct amqp_value){AMQP_BOOLEAN, {json_is_true(value) ? "\1" : "\0", 1}};
    if (!json_is_real(value))
        return (struct amqp_value){AMQP_VOID, {"", 0}};
    double real = json_real_value(value);
    uint64_t bits;
    memcpy(&bits, &real, sizeof(bits));
    return big_endian(AMQP_DOUBLE, bits, buffer);
}

/* Appends a field, or an item of an array if `name` is NULL. */
static bool put_json(struct bytes *out, const char *name, const json_t *value, unsigned depth)
{
    unsigned char buffer[8];
    if (!json_is_object(value) && !json_is_array(value)) {
        if (name != NULL)
            amqp_put_field(out, amqp_text_of(name), scalar_of(value, buffer));
        else
            amqp_put_value(out, scalar_of(value, buffer));
        return true;
    }
    if (depth == AMQP_NESTING_MAX)
        return false;
    size_t start = amqp_nested_begin(out, name, json_is_object(value) ? AMQP_TABLE : AMQP_ARRAY);
    bool is_valid = put_members(out, value, depth + 1);
    for (size_t i = 0; is_valid && i < json_array_size(value); i++)
        is_valid = put_json(out, NULL, json_array_get(value, i), depth + 1);
    amqp_nested_end(out, start);
    return is_valid;
}

static bool put_members(struct bytes *out, const json_t *object, unsigned depth)
{
    const char *name;
    json_t *value;
    json_object_foreach ((json_t *)object, name, value) {
        if (strlen(name) > AMQP_SHORT_STRING_MAX || !put_json(out, name, value, depth))
            return false;
    }
    return true;
}

bool amqp_table_from_json(struct bytes *table, const json_t *object)
{
    /* Erlang does not distinguish an empty object from an empty list. */
    if (object == NULL || json_is_null(object) || (json_is_array(object) && json_array_size(object) == 0))
        return true;
    return json_is_object(object) && put_members(table, object, 1);
}

/* RabbitMQ also accepts the words as strings. */
static bool read_flag(const json_t *object, const char *name, bool *flag, struct amqp_argument_error *error)
{
    const json_t *value = json_object_get(object, name);
    const char *text = json_is_string(value) ? json_string_value(value) : "";
    if (json_is_true(value) || strcmp(text, "true") == 0)
        *flag = true;
    else if (json_is_false(value) || strcmp(text, "false") == 0)
        *flag = false;
    else if (value != NULL && !json_is_null(value)) {
        *error = (struct amqp_argument_error){name, "expected true or false"};
        return false;
    }
    return true;
}

static bool read_method(const json_t *object, struct amqp_method *declare, struct bytes *table,
                        struct amqp_argument_error *error)
{
    const char *type = json_string_value(json_object_get(object, "type"));
    *declare = (struct amqp_method){.durable = true, .type = amqp_text_of(type != NULL ? type : "")};
    if (!amqp_table_from_json(table, json_object_get(object, "arguments"))) {
        *error = (struct amqp_argument_error){"arguments", "expected an object that fits an AMQP table"};
        return false;
    }
    declare->arguments = (struct amqp_text){table->size > 0 ? (const char *)table->data : "", table->size};
    return read_flag(object, "durable", &declare->durable, error) &&
           read_flag(object, "auto_delete", &declare->auto_delete, error) &&
           read_flag(object, "internal", &declare->internal, error);
}

bool amqp_plan_queue_json(struct amqp_queue_plan *plan, const json_t *queue,
                          struct amqp_argument_error *error)
{
    return amqp_plan_queue_json_with_default(plan, queue, "classic", error);
}

bool amqp_plan_queue_json_with_default(struct amqp_queue_plan *plan, const json_t *queue,
                                       const char *default_type, struct amqp_argument_error *error)
{
    struct amqp_method declare;
    struct bytes table = {0};
    bool is_valid = read_method(queue, &declare, &table, error) &&
                    amqp_plan_queue_with_default(plan, &declare, default_type, error);
    if (is_valid && json_is_true(json_object_get(queue, AMQP_DEFAULT_TYPE_FLAG)) &&
        !amqp_declaration_has_default_type(
            (struct amqp_text){(const char *)plan->declaration.data, plan->declaration.size}))
        amqp_put_string_field(&plan->declaration, AMQP_DEFAULT_TYPE_FLAG, "true");
    bytes_close(&table);
    return is_valid;
}

bool amqp_plan_exchange_json(struct amqp_exchange_plan *plan, const json_t *exchange,
                             struct amqp_argument_error *error)
{
    struct amqp_method declare;
    struct bytes table = {0};
    bool is_valid =
        read_method(exchange, &declare, &table, error) && amqp_plan_exchange(plan, &declare, error);
    bytes_close(&table);
    return is_valid;
}

const char *amqp_binding_argument_text(const json_t *value, char buffer[AMQP_NUMBER_TEXT_SIZE],
                                       bool *is_valid)
{
    if (json_is_string(value))
        return json_string_value(value);
    if (json_is_boolean(value))
        return json_is_true(value) ? "true" : "false";
    if (json_is_integer(value)) {
        snprintf(buffer, AMQP_NUMBER_TEXT_SIZE, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
        return buffer;
    }
    if (!json_is_null(value))
        *is_valid = false;
    return NULL;
}

/* ---- to JSON ---- */

json_t *amqp_bytes_to_base64(struct amqp_text bytes)
{
    struct bytes text = {0};
    base64_encode(bytes.data, bytes.size, (char *)bytes_extend(&text, BASE64_TEXT_SIZE(bytes.size)));
    json_t *value = json_string((const char *)text.data);
    bytes_close(&text);
    return value;
}

static json_t *text_or_base64(struct amqp_text bytes)
{
    json_t *text = json_stringn(bytes.size > 0 ? bytes.data : "", bytes.size);
    return text != NULL ? text : amqp_bytes_to_base64(bytes);
}

json_t *amqp_value_to_json(struct amqp_value value)
{
    int64_t integer;
    double real;
    if (amqp_value_integer(value, &integer))
        return json_integer(integer);
    if (amqp_value_real(value, &real))
        return isfinite(real) ? json_real(real) : json_null();
    if (value.type == AMQP_TIMESTAMP)
        return json_integer((int64_t)load_be64((const unsigned char *)value.bytes.data));
    if (value.type == AMQP_BOOLEAN || value.type == AMQP_VOID)
        return value.type == AMQP_VOID ? json_null() : json_boolean(amqp_value_is_true(value));
    if (value.type != AMQP_TABLE && value.type != AMQP_ARRAY)
        return text_or_base64(value.bytes);
    json_t *nested = value.type == AMQP_TABLE ? json_object() : json_array();
    struct reader r = amqp_iterate(value.bytes);
    struct amqp_text name;
    struct amqp_value item;
    while (value.type == AMQP_TABLE && amqp_table_next(&r, &name, &item))
        json_object_setn_new(nested, name.data, name.size, amqp_value_to_json(item));
    while (value.type == AMQP_ARRAY && amqp_array_next(&r, &item))
        json_array_append_new(nested, amqp_value_to_json(item));
    return nested;
}

/* A declaration has only text. The translation of arguments knows which of them need another type. */
static json_t *argument_to_json(const char *name, struct amqp_text text)
{
    char number[AMQP_SHORT_STRING_MAX + 1];
    if (amqp_queue_argument_is_string(name) || !amqp_text_to_string(text, number))
        return json_stringn(text.data, text.size);
    if (amqp_text_is(text, "true") || amqp_text_is(text, "false"))
        return json_boolean(amqp_text_is(text, "true"));
    return json_integer(strtoll(number, NULL, 10));
}

json_t *amqp_declaration_to_json(struct amqp_text declaration)
{
    json_t *object = json_object(), *arguments = json_object();
    struct reader r = amqp_iterate(declaration);
    struct amqp_text field;
    struct amqp_value value;
    char name[AMQP_SHORT_STRING_MAX + 1];
    while (amqp_table_next(&r, &field, &value) && amqp_text_to_string(field, name)) {
        if (strcmp(name, "type") == 0)
            json_object_set_new(object, name, json_stringn(value.bytes.data, value.bytes.size));
        else if (strcmp(name, AMQP_HINTS_FIELD) == 0)
            json_object_update_new(arguments, amqp_value_to_json(value));
        else if (strchr(name, '-') == NULL) /* Only the names of arguments have a hyphen. */
            json_object_set_new(object, name, json_boolean(amqp_text_is(value.bytes, "true")));
        else
            json_object_set_new(arguments, name, argument_to_json(name, value.bytes));
    }
    json_object_set_new(object, "arguments", arguments);
    return object;
}

void amqp_exchange_json_delay(json_t *exchange)
{
    json_object_set(json_object_get(exchange, "arguments"), "x-delayed-type",
                    json_object_get(exchange, "type"));
    json_object_set_new(exchange, "type", json_string("x-delayed-message"));
}
