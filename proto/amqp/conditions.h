/* The types of a binding's conditions.
 *
 * Bindings and records store values as text, and properties as headers, but AMQP tells them apart. A
 * condition of an AMQP client whose text or name is ambiguous therefore gets a further argument:
 * AMQP_CONDITION_TYPE_PREFIX followed by its name, with the type as the value. */
#ifndef PROTO_AMQP_CONDITIONS_H
#define PROTO_AMQP_CONDITIONS_H

#include "proto/amqp/table.h"
#include "proto/queue/message.h"
#include <jansson.h>

#define AMQP_CONDITION_TYPE_PREFIX "x-flotilla-type-"
/* A client can give that argument itself. This value stands for a native condition, which is stored without a
 * type. */
#define AMQP_CONDITION_UNTYPED "text"
#define AMQP_CONDITION_NESTED  "nested" /* The type of a list or a table, whose text is amqp_condition_json. \
                                         */
enum {
    AMQP_CONDITION_TYPE_PREFIX_SIZE = sizeof AMQP_CONDITION_TYPE_PREFIX - 1,
    AMQP_CONDITION_TEXT_SIZE = 32
};

bool amqp_is_condition_type(struct amqp_text name); /* Returns true if the name has the prefix. */
/* Returns the static name of the type that a condition must record, or NULL if it needs none. `text` is the
 * text form of its value. */
const char *amqp_condition_type(struct amqp_text name, enum amqp_type type, struct amqp_text text);
/* Returns the text form of a condition's value, which points into it or into `buffer`. Unlike in a header, a
 * float or a double is decimal, so that the two are equal and JSON can hold them. */
struct amqp_text amqp_condition_text(struct amqp_value value, char buffer[AMQP_CONDITION_TEXT_SIZE]);
/* Returns the text form of a valid list or table, which the caller frees, and NULL for any other value. It is
 * JSON with sorted keys, so it depends neither on the order of fields nor on the widths of numbers. */
char *amqp_condition_json(struct amqp_value value);
/* Returns true if a header is no property, and has the value of a condition with the named type. `letter` is
 * from HEADER_TYPES, or 0 without that. It does not compare the names. */
bool amqp_header_meets(const struct record_header *header, int letter, const struct record_header *condition,
                       struct amqp_text type);

/* These two convert between the arguments in RabbitMQ's JSON and the stored ones, and return a new object.
 * The first returns NULL if a list or an object does not fit into an AMQP table. */
json_t *amqp_conditions_from_json(const json_t *arguments);
json_t *amqp_conditions_to_json(const json_t *stored);

#endif
