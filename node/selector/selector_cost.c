/* Estimates the time that a selector takes for a record. The constants are nanoseconds in the worst case. */
#include "node/selector/selector_tree.h"

enum {
    NODE_COST = 20,
    NUMBER_COST = 100, /* The conversion of a text. */
    HEADER_COST = 3,   /* For each header that a lookup passes. */
    PROPERTY_COST = 15,
    LIKE_SETUP_COST = 300, /* This and the next one are for each word of the state. */
    LIKE_BYTE_COST = 4,
    JSON_BYTE_COST = 15,
    DIGIT_COST = 4,
};

static bool is_typed(const struct expression *e)
{
    return e->kind == EXPRESSION_PROPERTY || e->kind == EXPRESSION_JMS;
}

/* Adds the cost of reading the value of `e`. */
static void add_reading(struct selector_weights *w, const struct expression *e, uint32_t per_byte)
{
    if (e->kind == EXPRESSION_BODY || e->kind == EXPRESSION_FIELD)
        w->per_body_byte += per_byte;
    else if (e->kind == EXPRESSION_KEY || e->kind == EXPRESSION_HEADER || is_typed(e))
        w->per_other_byte += per_byte;
    else if (e->kind == EXPRESSION_LITERAL)
        w->fixed += per_byte * (uint32_t)e->value.size;
}

/* Adds the cost of converting the text of `e` to a number. */
static void add_conversion(struct selector_weights *w, const struct expression *e)
{
    if (e->kind == EXPRESSION_PROPERTY)
        w->per_converted_byte += DIGIT_COST;
    else if (e->kind == EXPRESSION_BODY || e->kind == EXPRESSION_KEY || e->kind == EXPRESSION_HEADER)
        add_reading(w, e, DIGIT_COST);
}

static bool is_string_literal(const struct expression *e)
{
    return e->kind == EXPRESSION_LITERAL && e->value.type == VALUE_STRING;
}

static void add_expression(struct selector_weights *w, const struct expression *e)
{
    w->fixed += NODE_COST;
    w->per_header += e->kind == EXPRESSION_HEADER ? HEADER_COST : is_typed(e) ? PROPERTY_COST : 0;
    w->per_other_byte += e->kind == EXPRESSION_JMS; /* An id may be copied. */
    w->per_body_byte += e->kind == EXPRESSION_FIELD ? JSON_BYTE_COST : 0;
    w->per_header += e->kind == EXPRESSION_FIELD ? HEADER_COST : 0; /* See content_fault_without_json. */
    if (e->kind == EXPRESSION_LIKE) {
        uint32_t words = (uint32_t)like_words(e->pattern);
        w->fixed += words * LIKE_SETUP_COST;
        add_reading(w, e->left, words * LIKE_BYTE_COST);
    }
    if (e->left != NULL)
        add_expression(w, e->left);
    bool compares = e->kind == EXPRESSION_COMPARE || e->kind == EXPRESSION_IN;
    bool calculates = e->kind == EXPRESSION_ADD || e->kind == EXPRESSION_SUBTRACT ||
                      e->kind == EXPRESSION_MULTIPLY || e->kind == EXPRESSION_DIVIDE;
    bool is_list = e->kind == EXPRESSION_IN || e->kind == EXPRESSION_MATCHES || e->kind == EXPRESSION_FIELD;
    for (const struct expression *item = e->right; item != NULL; item = is_list ? item->next : NULL) {
        add_expression(w, item);
        w->fixed += compares ? NUMBER_COST : 0;
        if (calculates || (compares && !is_string_literal(e->left) && !is_string_literal(item))) {
            add_conversion(w, e->left);
            add_conversion(w, item);
        }
        /* A comparison ends with the shorter operand. */
        if (compares || e->kind == EXPRESSION_MATCHES)
            add_reading(w, e->left->kind == EXPRESSION_LITERAL ? e->left : item, 4);
        if (e->kind == EXPRESSION_MATCHES)
            add_reading(w, e->left, 1);
    }
}

static void note_reads(struct selector *s, const struct expression *e)
{
    for (; e != NULL; e = e->next) {
        s->reads[CONTENT_KEY] |= e->kind == EXPRESSION_KEY;
        s->reads[CONTENT_VALUE] |= e->kind == EXPRESSION_BODY || e->kind == EXPRESSION_FIELD;
        note_reads(s, e->left);
        note_reads(s, e->right);
    }
}

void selector_weigh(struct selector *s)
{
    add_expression(&s->weights, s->root);
    note_reads(s, s->root);
}

bool selector_reads(const struct selector *s, enum content_part part)
{
    return s->reads[part];
}

uint64_t selector_part_cost(const struct selector *s, enum content_part part, size_t size)
{
    return (uint64_t)(part == CONTENT_KEY ? s->weights.per_other_byte : s->weights.per_body_byte) * size;
}

uint64_t selector_cost(const struct selector *s, struct record_sizes sizes)
{
    const struct selector_weights *w = &s->weights;
    uint64_t per_other_byte = w->per_other_byte + (s->converts_strings ? w->per_converted_byte : 0);
    return w->fixed + (uint64_t)w->per_body_byte * sizes.body_bytes + per_other_byte * sizes.other_bytes +
           (uint64_t)w->per_header * sizes.headers;
}

struct record_sizes record_sizes_of(const struct record *record)
{
    struct record_sizes sizes = {record->value_size, record->key_size, record->header_count};
    for (size_t i = 0; i < record->header_count; i++)
        sizes.other_bytes += record->headers[i].key_size + record->headers[i].value_size;
    return sizes;
}
