/* Field tables and arrays. They are never unpacked: a table is the text of its fields, without the length
 * that precedes them on the wire, and an iterator reads it in place.
 *
 * The type letters are RabbitMQ's, which all clients use. They differ from the specification's in that `s` is
 * a 16-bit integer, and `l` and `L` are both signed. */
#ifndef PROTO_AMQP_TABLE_H
#define PROTO_AMQP_TABLE_H

#include "proto/amqp/frame.h"

enum {
    AMQP_NESTING_MAX = 32,     /* Limit on the depth of tables and arrays. The outermost table counts. */
    AMQP_NUMBER_TEXT_SIZE = 21 /* Space for any 64-bit integer in decimal, and a terminating zero. */
};

enum amqp_type {
    AMQP_BOOLEAN = 't',
    AMQP_INT8 = 'b',
    AMQP_UINT8 = 'B',
    AMQP_INT16 = 's',
    AMQP_UINT16 = 'u',
    AMQP_INT32 = 'I',
    AMQP_UINT32 = 'i',
    AMQP_INT64 = 'l',
    AMQP_INT64_ALIAS = 'L',
    AMQP_FLOAT = 'f',
    AMQP_DOUBLE = 'd',
    AMQP_DECIMAL = 'D',
    AMQP_STRING = 'S',
    AMQP_BYTES = 'x',
    AMQP_ARRAY = 'A',
    AMQP_TIMESTAMP = 'T', /* Seconds since the epoch. */
    AMQP_TABLE = 'F',
    AMQP_VOID = 'V',
};

struct amqp_value {
    enum amqp_type type;
    struct amqp_text bytes; /* The wire form, without the type letter and without a length. */
};

/* ---- reading ---- */

/* Returns true if the table and everything in it is well-formed. */
bool amqp_table_is_valid(struct amqp_text table);

/* Returns an iterator over a table or an array. */
struct reader amqp_iterate(struct amqp_text table);
/* These functions return false at the end, and at a malformed item, which sets the reader's `failed`. */
bool amqp_table_next(struct reader *r, struct amqp_text *name, struct amqp_value *value);
bool amqp_array_next(struct reader *r, struct amqp_value *value);
/* Finds the first field with this name. */
bool amqp_table_find(struct amqp_text table, const char *name, struct amqp_value *value);
/* Stores the value of an integer of any width. Returns false for other types. */
bool amqp_value_integer(struct amqp_value value, int64_t *number);
bool amqp_value_real(struct amqp_value value, double *number); /* The same for a float or a double. */
bool amqp_value_is_true(struct amqp_value value); /* Returns false for other types than AMQP_BOOLEAN. */

/* ---- the text form, which a record's header holds ----
 *
 * Integers and timestamps are decimal numbers, and booleans are "true" or "false". All other values keep
 * their wire form. */

/* Returns the text form of a value. It points into the value, into `buffer` or to a constant. */
struct amqp_text amqp_value_to_text(struct amqp_value value, char buffer[AMQP_NUMBER_TEXT_SIZE]);
/* Reverses amqp_value_to_text for a field of an outermost table. `type` and `text` need not be trusted: the
 * result is false unless they make a valid value. The value points into `text` or into `buffer`. */
bool amqp_value_from_text(int type, struct amqp_text text, unsigned char buffer[8], struct amqp_value *value);

/* ---- writing. A name must not exceed AMQP_SHORT_STRING_MAX. ---- */

void amqp_put_value(struct bytes *out, struct amqp_value value); /* Appends an item of an array. */
void amqp_put_field(struct bytes *out, struct amqp_text name, struct amqp_value value);
void amqp_put_string_field(struct bytes *out, const char *name, const char *string);
void amqp_put_boolean_field(struct bytes *out, const char *name, bool flag);
/* `type` is AMQP_INT64 or AMQP_TIMESTAMP. */
void amqp_put_number_field(struct bytes *out, const char *name, enum amqp_type type, int64_t number);
/* Appends the start of a table or an array: a field, or an item of an array if `name` is NULL. The caller
 * appends the content, and then passes the result to amqp_nested_end. */
size_t amqp_nested_begin(struct bytes *out, const char *name, enum amqp_type type);
void amqp_nested_end(struct bytes *out, size_t start);

#endif
