/* The syntax tree of a compiled selector. Private to selector*.c. */
#ifndef SELECTOR_SELECTOR_TREE_H
#define SELECTOR_SELECTOR_TREE_H

#include "node/selector/jms_fields.h"
#include "proto/arena.h"

enum value_type {
    VALUE_NULL, /* Also the truth value "unknown". */
    VALUE_BOOLEAN,
    VALUE_INTEGER,
    VALUE_REAL,
    VALUE_STRING,
    VALUE_TEXT,     /* A string without a declared type, which converts to a number or boolean on demand. */
    VALUE_NUMERAL,  /* A string that may be how Avro or Protobuf shows a decimal or a 64-bit integer. */
    VALUE_COMPOUND, /* An object, an array, bytes or NaN. It is not NULL, and it equals nothing. */
};

struct value {
    enum value_type type;
    union {
        bool boolean;
        int64_t integer;
        double real;
        const unsigned char *bytes;
    };
    size_t size; /* The size of `bytes`. */
};

enum expression_kind {
    EXPRESSION_LITERAL, /* `value` */
    EXPRESSION_KEY,
    EXPRESSION_OFFSET,
    EXPRESSION_TIMESTAMP,
    EXPRESSION_BODY,
    EXPRESSION_HEADER,   /* `value` is the name. */
    EXPRESSION_PROPERTY, /* `value` is the name of a header, which has its AMQP type. */
    EXPRESSION_JMS,      /* `value.integer` is an enum jms_field. */
    EXPRESSION_FIELD,    /* `right` is the list of literals that form the path: names and array indexes. */
    EXPRESSION_NOT,      /* `left` */
    EXPRESSION_AND,      /* `left` and `right`, as in the kinds that follow. */
    EXPRESSION_OR,
    EXPRESSION_ADD,
    EXPRESSION_SUBTRACT,
    EXPRESSION_MULTIPLY,
    EXPRESSION_DIVIDE,
    EXPRESSION_COMPARE, /* True if the order of the operands is among `orders`. */
    EXPRESSION_IN,      /* `right` is a list. */
    EXPRESSION_IS_NULL, /* `left` */
    EXPRESSION_LIKE,    /* `left` and `pattern` */
    EXPRESSION_MATCHES, /* `right` is a list of literals. */
};

enum jms_field {
    JMS_PRIORITY,
    JMS_MESSAGE_ID,
    JMS_CORRELATION_ID,
    JMS_TYPE,
    JMS_TIMESTAMP,
    JMS_DELIVERY_MODE,
    JMS_GROUP_ID,
    JMS_GROUP_SEQUENCE,
    JMS_USER_ID,
    JMS_DEAD_QUEUE,
    JMS_FIELDS,
};

enum { ORDER_LESS = 1, ORDER_EQUAL = 2, ORDER_GREATER = 4 };

/* An element of a LIKE pattern is a byte or one of these. */
enum { PATTERN_END = -1, PATTERN_ANY_CHARACTER = -2, PATTERN_ANY_SEQUENCE = -3 };

struct expression {
    enum expression_kind kind;
    unsigned orders;
    struct value value;
    const int16_t *pattern;
    const struct expression *left;
    const struct expression *right;
    const struct expression *next; /* The next element of a list. */
};

/* The coefficients of selector_cost. */
struct selector_weights {
    uint32_t fixed, per_body_byte, per_other_byte, per_header;
    uint32_t per_converted_byte; /* Adds to `per_other_byte` with `converts_strings`. */
};

struct selector {
    struct arena arena; /* Holds the tree. */
    const struct expression *root;
    struct selector_weights weights;
    enum jms_view view;
    bool is_filter; /* It has the syntax SELECTOR_FILTER. */
    bool reads[CONTENT_PARTS];
    bool converts_strings; /* A string property is a VALUE_TEXT. */
};

/* The types that an expression may have, as a set. */
enum { TYPE_CONDITION = 1, TYPE_NUMBER = 2, TYPE_STRING = 4, TYPE_ANY = 7 };

struct selector *selector_create(void);                    /* The caller sets `root`. */
void *selector_allocate(struct arena *arena, size_t size); /* Never returns NULL. */

struct expression *expression_make(struct arena *arena, enum expression_kind kind,
                                   const struct expression *left, const struct expression *right);
struct expression *expression_literal(struct arena *arena, struct value value);
struct expression *expression_compare(struct arena *arena, const struct expression *left, unsigned orders,
                                      const struct expression *right);
/* `left` is evaluated twice. It must not contain a condition, or nested BETWEENs would take exponential time.
 */
struct expression *expression_between(struct arena *arena, const struct expression *left,
                                      const struct expression *low, const struct expression *high);
/* `escape` is a byte, or -1 for none. Returns NULL if the pattern `text` ends with it. */
struct expression *expression_like(struct arena *arena, const struct expression *left, struct value text,
                                   int escape);
unsigned expression_types(const struct expression *e);

/* Sets `weights` and `reads` for a complete tree. */
void selector_weigh(struct selector *s);
/* Takes time in proportion to the size of the text and to like_words. */
bool like_matches(const int16_t *pattern, struct value text);
size_t like_words(const int16_t *pattern);

#endif
