/* Converts between AMQP's arguments and the JSON objects that stand for them in RabbitMQ's management API and
 * in its definitions.json. With arguments.h, an object that is defined in JSON gets the same settings and the
 * same declaration as one that a client declares. */
#ifndef PROTO_AMQP_JSON_H
#define PROTO_AMQP_JSON_H

#include "proto/amqp/arguments.h"
#include "proto/amqp/table.h"
#include <jansson.h>

/* Appends the fields of an object. NULL, null and [] count as empty. Returns false for another type, for a
 * name that is too long, and if the nesting is too deep. */
bool amqp_table_from_json(struct bytes *table, const json_t *object);

/* These two work like amqp_plan_queue and amqp_plan_exchange for an object with the members "durable" (true
 * if absent), "auto_delete" and "arguments", and for an exchange "type" and "internal". */
bool amqp_plan_queue_json(struct amqp_queue_plan *plan, const json_t *queue,
                          struct amqp_argument_error *error);
bool amqp_plan_exchange_json(struct amqp_exchange_plan *plan, const json_t *exchange,
                             struct amqp_argument_error *error);

/* Returns a new object with those members for a declaration, which the two functions above translate to the
 * same declaration. That of a queue also has "exclusive". */
json_t *amqp_declaration_to_json(struct amqp_text declaration);

/* Returns a new JSON value. The value must be valid, which limits its depth. A string that is not UTF-8
 * becomes Base64. */
json_t *amqp_value_to_json(struct amqp_value value);
json_t *amqp_bytes_to_base64(struct amqp_text bytes);

/* Returns the text form in which a binding stores an argument, or NULL for null. The result points into the
 * value or `buffer`. Sets `*is_valid` to false if the value is a fraction, a list or an object. */
const char *amqp_binding_argument_text(const json_t *value, char buffer[AMQP_NUMBER_TEXT_SIZE],
                                       bool *is_valid);
/* Turns an exchange in that form, which has `arguments`, into an x-delayed-message exchange of its type. */
void amqp_exchange_json_delay(json_t *exchange);

#endif
