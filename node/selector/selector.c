/* Evaluates a compiled selector, in the three-valued logic of SQL. */
#include "node/selector/selector_lexer.h"

#include "node/base/assert.h"
#include "node/selector/json_reader.h"
#include "proto/amqp/message.h"
#include "proto/queue/death.h"
#include "proto/util/utf8.h"
#include <math.h>
#include <strings.h>

struct evaluation {
    const struct record *record;
    struct content_decoder *decoder;
    struct part {
        bool is_open;
        struct content content;
        struct json_reader json;
    } parts[CONTENT_PARTS];
    struct content_problem problem; /* Of the latest operand that was undecodable. */
    unsigned problems;              /* Counts those operands. */
    bool converts_strings;
    enum jms_view view;
    const struct shown_position *position;
    struct jms_id {
        struct value stored; /* NULL until the id has been read. */
        struct bytes shown;
    } message_id, correlation_id;
};

static struct value evaluate(struct evaluation *ev, const struct expression *e);

/* ---- values ---- */

static const struct value null = {.type = VALUE_NULL};

static struct value boolean(bool truth)
{
    return (struct value){.type = VALUE_BOOLEAN, .boolean = truth};
}

static struct value integer(int64_t number)
{
    return (struct value){.type = VALUE_INTEGER, .integer = number};
}

static struct value real(double number)
{
    return isfinite(number) ? (struct value){.type = VALUE_REAL, .real = number} : null;
}

static struct value string(enum value_type type, const void *bytes, size_t size)
{
    return bytes != NULL ? (struct value){.type = type, .bytes = bytes, .size = size} : null;
}

static bool is_number(struct value v)
{
    return v.type == VALUE_INTEGER || v.type == VALUE_REAL;
}

static bool is_string(struct value v)
{
    return v.type == VALUE_STRING || v.type == VALUE_TEXT || v.type == VALUE_NUMERAL;
}

static bool is_text(struct value v, const char *word)
{
    return v.type == VALUE_TEXT && v.size == strlen(word) &&
           strncasecmp((const char *)v.bytes, word, v.size) == 0;
}

/* These two functions return NULL for a value that does not convert. */
static struct value as_number(struct value v)
{
    if (v.type == VALUE_TEXT || v.type == VALUE_NUMERAL)
        return selector_message_number(v.bytes, v.size);
    return is_number(v) ? v : null;
}

static struct value as_boolean(struct value v)
{
    if (v.type == VALUE_BOOLEAN)
        return v;
    return is_text(v, "true") ? boolean(true) : is_text(v, "false") ? boolean(false) : null;
}

static double real_of(struct value number)
{
    return number.type == VALUE_INTEGER ? (double)number.integer : number.real;
}

/* ---- identifiers ---- */

static struct value header_value(const struct record *record, struct value name)
{
    for (size_t i = 0; i < record->header_count; i++) {
        const struct record_header *header = &record->headers[i];
        if (header->key_size == name.size && memcmp(header->key, name.bytes, name.size) == 0)
            return string(VALUE_TEXT, header->value, header->value_size);
    }
    return null;
}

static struct value property_value(const struct evaluation *ev, struct value name)
{
    unsigned char buffer[8];
    int64_t whole;
    double number;
    struct amqp_value v =
        amqp_export_field(ev->record, (struct amqp_text){(const char *)name.bytes, name.size}, buffer);
    if (v.type == AMQP_STRING)
        return string(ev->converts_strings ? VALUE_TEXT : VALUE_STRING, v.bytes.data, v.bytes.size);
    if (v.type == AMQP_BOOLEAN)
        return boolean(amqp_value_is_true(v));
    if (amqp_value_integer(v, &whole))
        return integer(whole);
    if (amqp_value_real(v, &number) && !isnan(number))
        return (struct value){.type = VALUE_REAL, .real = number};
    return v.type == AMQP_VOID ? null : (struct value){.type = VALUE_COMPOUND};
}

static struct value header_string(const struct record_header *h)
{
    return h != NULL ? string(VALUE_STRING, h->value, h->value_size) : null;
}

/* A consumer is not shown a field that is not UTF-8. */
static struct value if_utf8(struct value v)
{
    return v.type != VALUE_NULL && utf8_span((const char *)v.bytes, v.size) == v.size ? v : null;
}

/* Only AMQP distinguishes a field from an application's header of the same name. */
static const struct record_header *jms_header(const struct evaluation *ev, const char *name)
{
    return ev->view == JMS_VIEW_QPID ? amqp_export_property(ev->record, name)
                                     : message_header(ev->record, name);
}

static struct value qpid_id(struct evaluation *ev, struct jms_id *id, const char *name)
{
    if (id->stored.type == VALUE_NULL) {
        const struct record_header *h = jms_header(ev, name);
        id->stored = header_string(h);
        if (id->stored.type != VALUE_NULL)
            jms_qpid_id(ev->record, h, &id->shown);
    }
    return id->shown.size > 0 ? string(VALUE_STRING, id->shown.data, id->shown.size) : id->stored;
}

static struct value plain_message_id(struct evaluation *ev)
{
    struct bytes *id = &ev->message_id.shown;
    if (id->size == 0)
        jms_plain_message_id(ev->record, ev->position, (char *)bytes_extend(id, JMS_PLAIN_ID_SIZE));
    return string(VALUE_STRING, id->data, strlen((const char *)id->data));
}

static struct value jms_value(struct evaluation *ev, enum jms_field field)
{
    const struct record *record = ev->record;
    const bool is_plain = ev->view == JMS_VIEW_PLAIN;
    int32_t sequence;
    switch (field) {
    case JMS_PRIORITY:
        return integer(jms_priority(record, ev->view));
    case JMS_MESSAGE_ID:
        return is_plain ? plain_message_id(ev) : qpid_id(ev, &ev->message_id, HEADER_MESSAGE_ID);
    case JMS_CORRELATION_ID:
        return is_plain ? if_utf8(header_string(jms_header(ev, HEADER_CORRELATION_ID)))
                        : qpid_id(ev, &ev->correlation_id, HEADER_CORRELATION_ID);
    case JMS_TYPE:
        return if_utf8(header_string(jms_header(ev, "type")));
    case JMS_TIMESTAMP:
        return integer(jms_timestamp_ms(record, ev->view));
    case JMS_DELIVERY_MODE: {
        const char *mode = jms_is_persistent(record) ? "PERSISTENT" : "NON_PERSISTENT";
        return string(VALUE_STRING, mode, strlen(mode));
    }
    case JMS_GROUP_ID: /* A binding sees the message before HEADER_KEY becomes its key. */
        return if_utf8(record->key != NULL ? string(VALUE_STRING, record->key, record->key_size)
                                           : header_string(message_header(record, HEADER_KEY)));
    case JMS_GROUP_SEQUENCE:
        return integer(jms_group_sequence(jms_header(ev, "JMSXGroupSeq"), &sequence) ? sequence : 0);
    case JMS_USER_ID:
        return header_string(message_header(record, HEADER_USER));
    case JMS_DEAD_QUEUE: {
        const struct record_header *h = message_header(record, HEADER_DEAD_QUEUE);
        return header_string(h != NULL ? h : message_header(record, JMS_ORIGINAL_QUEUE));
    }
    case JMS_FIELDS:
        break;
    }
    return null;
}

static bool starts_with(struct value v, const char *prefix)
{
    return v.size >= strlen(prefix) && memcmp(v.bytes, prefix, strlen(prefix)) == 0;
}

/* Returns the form of `v`, which is the value of `e`, to compare with `other`. The other clients of AMQP 1.0
 * show an id without Qpid's prefix. */
static struct value operand(const struct evaluation *ev, const struct expression *e, struct value v,
                            struct value other)
{
    if (e->kind != EXPRESSION_JMS || ev->view != JMS_VIEW_QPID || !is_string(other) ||
        starts_with(other, QPID_ID_PREFIX))
        return v;
    if (e->value.integer == JMS_MESSAGE_ID)
        return ev->message_id.stored;
    return e->value.integer == JMS_CORRELATION_ID ? ev->correlation_id.stored : v;
}

static struct value item_value(const struct json_item *item)
{
    switch (item->kind) {
    case ITEM_NULL:
        return null;
    case ITEM_FALSE:
    case ITEM_TRUE:
        return boolean(item->kind == ITEM_TRUE);
    case ITEM_NUMBER:
        return selector_message_number(item->text, item->size);
    case ITEM_STRING:
        return string(VALUE_STRING, item->text, item->size);
    default:
        return (struct value){.type = VALUE_COMPOUND};
    }
}

static bool is_step(struct value step, const struct json_item *item, int64_t index)
{
    if (step.type == VALUE_INTEGER)
        return item->name == NULL && index == step.integer;
    return item->name != NULL && item->name_size == step.size &&
           memcmp(item->name, step.bytes, step.size) == 0;
}

/* Of several members with one name, the last counts, as in most consumers' parsers. */
static struct json_item find_field(struct json_reader *r, const struct json_item *parent,
                                   const struct expression *path)
{
    if (path == NULL)
        return *parent;
    struct json_item item, found = {.kind = ITEM_NULL};
    for (int64_t index = 0; json_reader_next(r, parent, &item); index++)
        if (is_step(path->value, &item, index))
            found = find_field(r, &item, path->next);
    return found;
}

/* Returns NULL, which judge_condition replaces by every possible value. */
static struct value undecodable(struct evaluation *ev, struct content_problem problem)
{
    if (ev->problem.fault != CONTENT_PENDING)
        ev->problem = problem;
    ev->problems++;
    return null;
}

static struct part *open_part(struct evaluation *ev, enum content_part which)
{
    struct part *p = &ev->parts[which];
    if (!p->is_open) {
        p->is_open = true;
        content_open(&p->content, ev->decoder, ev->record, which);
        p->json.text = (const char *)p->content.data;
        p->json.size = p->content.size;
    }
    return p;
}

/* A schema whose type is a string, as is usual for keys, yields that string without its quotes. */
static struct value whole_value(struct evaluation *ev, enum content_part which)
{
    struct part *p = open_part(ev, which);
    if (p->content.problem.fault != CONTENT_READABLE)
        return undecodable(ev, p->content.problem);
    if (p->content.problem.schema_id != 0) {
        struct json_item root;
        json_reader_root(&p->json, &root);
        if (root.kind == ITEM_STRING && json_reader_finish(&p->json))
            return string(VALUE_TEXT, root.text, root.size);
    }
    return string(VALUE_TEXT, p->content.data, p->content.size);
}

/* Returns true for digits with an optional sign and fraction, and without a leading zero. */
static bool is_numeral(struct value v)
{
    const size_t start = v.size > 0 && v.bytes[0] == '-';
    for (size_t i = start; i < v.size; i++)
        if ((v.bytes[i] < '0' || v.bytes[i] > '9') && (v.bytes[i] != '.' || i == start))
            return false;
    const bool is_padded = v.size > start + 1 && v.bytes[start] == '0' && v.bytes[start + 1] != '.';
    return !is_padded && is_number(selector_message_number(v.bytes, v.size));
}

/* Each field reads the body again, because a tree could take a hundred times its size. */
static struct value field_value(struct evaluation *ev, const struct expression *path)
{
    struct part *p = open_part(ev, CONTENT_VALUE);
    struct content_problem problem = p->content.problem;
    if (problem.fault != CONTENT_READABLE)
        return undecodable(ev, problem);
    struct json_item root;
    json_reader_root(&p->json, &root);
    const struct json_item field = find_field(&p->json, &root, path);
    if (!json_reader_finish(&p->json)) {
        problem.fault = content_fault_without_json(&p->content, ev->decoder, ev->record);
        return problem.fault != CONTENT_READABLE ? undecodable(ev, problem) : null;
    }
    struct value v = item_value(&field);
    if (v.type == VALUE_STRING && p->content.converted.size > 0 && is_numeral(v))
        v.type = VALUE_NUMERAL;
    return v;
}

/* ---- arithmetic ---- */

/* Returns false if the result is not a 64-bit integer. */
static bool calculate_integer(enum expression_kind kind, int64_t a, int64_t b, int64_t *result)
{
    switch (kind) {
    case EXPRESSION_ADD:
        return !__builtin_add_overflow(a, b, result);
    case EXPRESSION_SUBTRACT:
        return !__builtin_sub_overflow(a, b, result);
    case EXPRESSION_MULTIPLY:
        return !__builtin_mul_overflow(a, b, result);
    default:
        if (b == 0 || (a == INT64_MIN && b == -1))
            return false;
        *result = a / b;
        return true;
    }
}

static struct value calculate(enum expression_kind kind, struct value a, struct value b)
{
    int64_t result;
    if (!is_number(a) || !is_number(b))
        return null;
    if (a.type == VALUE_INTEGER && b.type == VALUE_INTEGER &&
        calculate_integer(kind, a.integer, b.integer, &result))
        return integer(result);
    switch (kind) {
    case EXPRESSION_ADD:
        return real(real_of(a) + real_of(b));
    case EXPRESSION_SUBTRACT:
        return real(real_of(a) - real_of(b));
    case EXPRESSION_MULTIPLY:
        return real(real_of(a) * real_of(b));
    default:
        return real_of(b) != 0 ? real(real_of(a) / real_of(b)) : null;
    }
}

/* ---- predicates ---- */

#define ORDER_OF(a, b) ((a) < (b) ? ORDER_LESS : (a) > (b) ? ORDER_GREATER : ORDER_EQUAL)

/* Returns 0 for values of different types, which JMS makes every comparison false for. */
static unsigned order_of(struct value a, struct value b)
{
    if (is_string(a) && is_string(b) && (a.type != VALUE_NUMERAL || b.type != VALUE_NUMERAL)) {
        int order = memcmp(a.bytes, b.bytes, a.size < b.size ? a.size : b.size);
        return order != 0 ? ORDER_OF(order, 0) : ORDER_OF(a.size, b.size);
    }
    if (a.type == VALUE_BOOLEAN || b.type == VALUE_BOOLEAN) {
        a = as_boolean(a);
        b = as_boolean(b);
        return a.type == b.type ? ORDER_OF(a.boolean, b.boolean) : 0;
    }
    a = as_number(a);
    b = as_number(b);
    if (a.type == VALUE_INTEGER && b.type == VALUE_INTEGER)
        return ORDER_OF(a.integer, b.integer);
    return is_number(a) && is_number(b) ? ORDER_OF(real_of(a), real_of(b)) : 0;
}

static struct value compare(struct value a, unsigned orders, struct value b)
{
    return a.type == VALUE_NULL || b.type == VALUE_NULL ? null : boolean((order_of(a, b) & orders) != 0);
}

static struct value is_in(struct evaluation *ev, const struct expression *left, const struct expression *list)
{
    const struct value v = evaluate(ev, left);
    struct value result = boolean(false);
    for (const struct expression *item = list; item != NULL; item = item->next) {
        const struct value other = evaluate(ev, item),
                           equal = compare(operand(ev, left, v, other), ORDER_EQUAL, other);
        if (equal.type == VALUE_NULL)
            result = null;
        else if (equal.boolean)
            return equal;
    }
    return result;
}

static struct value is_like(struct value text, const int16_t *pattern)
{
    return text.type == VALUE_NULL ? null : boolean(is_string(text) && like_matches(pattern, text));
}

static size_t token_size(struct value text, size_t at)
{
    const unsigned char *dot = memchr(text.bytes + at, '.', text.size - at);
    return (dot != NULL ? (size_t)(dot - text.bytes) : text.size) - at;
}

static bool tokens_match(struct value text, struct value pattern)
{
    size_t at = 0, pattern_at = 0;
    while (at <= text.size && pattern_at <= pattern.size) {
        const unsigned char *wanted = pattern.bytes + pattern_at;
        size_t size = token_size(text, at), wanted_size = token_size(pattern, pattern_at);
        if (pattern_at + 1 == pattern.size && *wanted == '>')
            return size > 0;
        bool is_wildcard = wanted_size == 1 && *wanted == '*';
        if (is_wildcard ? size == 0 : size != wanted_size || memcmp(text.bytes + at, wanted, size) != 0)
            return false;
        at += size + 1;
        pattern_at += wanted_size + 1;
    }
    return at > text.size && pattern_at > pattern.size;
}

static struct value matches_any(struct value text, const struct expression *patterns)
{
    if (!is_string(text))
        return text.type == VALUE_NULL ? null : boolean(false);
    for (const struct expression *pattern = patterns; pattern != NULL; pattern = pattern->next) {
        if (tokens_match(text, pattern->value))
            return boolean(true);
    }
    return boolean(false);
}

/* Evaluates AND, for which one false operand is decisive, or OR, for which one true operand is. */
static struct value connect(struct evaluation *ev, const struct expression *e, bool decisive)
{
    struct value left = as_boolean(evaluate(ev, e->left));
    if (left.type != VALUE_NULL && left.boolean == decisive)
        return left;
    struct value right = as_boolean(evaluate(ev, e->right));
    if (right.type != VALUE_NULL && right.boolean == decisive)
        return right;
    return left.type == VALUE_NULL ? left : right;
}

static struct value negate(struct value v)
{
    return v.type == VALUE_NULL ? v : boolean(!v.boolean);
}

/* SELECTOR_TEXT_MAX or SELECTOR_TERM_DEPTH_MAX limits the depth of the recursion. */
static struct value evaluate(struct evaluation *ev, const struct expression *e)
{
    const struct record *record = ev->record;
    struct value left, right;
    switch (e->kind) {
    case EXPRESSION_LITERAL:
        return e->value;
    case EXPRESSION_KEY:
        return whole_value(ev, CONTENT_KEY);
    case EXPRESSION_OFFSET:
        return integer(record->offset);
    case EXPRESSION_TIMESTAMP:
        return integer(record->timestamp_ms);
    case EXPRESSION_BODY:
        return whole_value(ev, CONTENT_VALUE);
    case EXPRESSION_HEADER:
        return header_value(record, e->value);
    case EXPRESSION_PROPERTY:
        return property_value(ev, e->value);
    case EXPRESSION_JMS:
        return jms_value(ev, (enum jms_field)e->value.integer);
    case EXPRESSION_FIELD:
        return field_value(ev, e->right);
    case EXPRESSION_NOT:
        return negate(as_boolean(evaluate(ev, e->left)));
    case EXPRESSION_AND:
    case EXPRESSION_OR:
        return connect(ev, e, e->kind == EXPRESSION_OR);
    case EXPRESSION_ADD:
    case EXPRESSION_SUBTRACT:
    case EXPRESSION_MULTIPLY:
    case EXPRESSION_DIVIDE:
        left = as_number(evaluate(ev, e->left));
        return calculate(e->kind, left, as_number(evaluate(ev, e->right)));
    case EXPRESSION_COMPARE:
        left = evaluate(ev, e->left);
        right = evaluate(ev, e->right);
        return compare(operand(ev, e->left, left, right), e->orders, operand(ev, e->right, right, left));
    case EXPRESSION_IN:
        return is_in(ev, e->left, e->right);
    case EXPRESSION_IS_NULL:
        return boolean(evaluate(ev, e->left).type == VALUE_NULL);
    case EXPRESSION_LIKE:
        return is_like(evaluate(ev, e->left), e->pattern);
    case EXPRESSION_MATCHES:
        return matches_any(evaluate(ev, e->left), e->right);
    }
    return null;
}

/* ---- verdicts ---- */

enum { MAY_BE_TRUE = 1, MAY_BE_FALSE = 2, MAY_BE_UNKNOWN = 4, MAY_BE_ANYTHING = 7 };

static unsigned negate_outcomes(unsigned outcomes)
{
    return (outcomes & MAY_BE_UNKNOWN) | (outcomes & MAY_BE_TRUE) << 1 | (outcomes & MAY_BE_FALSE) >> 1;
}

static unsigned and_outcomes(unsigned a, unsigned b)
{
    const bool may_avoid_false = a != MAY_BE_FALSE && b != MAY_BE_FALSE;
    return (a & b & MAY_BE_TRUE) | ((a | b) & (MAY_BE_FALSE | (may_avoid_false ? MAY_BE_UNKNOWN : 0)));
}

/* Returns the outcomes that the condition could have if its undecodable operands were known. The other
 * operands can thus decide, in whichever order they stand. */
static unsigned judge_condition(struct evaluation *ev, const struct expression *e)
{
    if (e->kind == EXPRESSION_NOT)
        return negate_outcomes(judge_condition(ev, e->left));
    if (e->kind == EXPRESSION_AND) {
        const unsigned left = judge_condition(ev, e->left);
        return left == MAY_BE_FALSE ? left : and_outcomes(left, judge_condition(ev, e->right));
    }
    if (e->kind == EXPRESSION_OR) {
        const unsigned left = judge_condition(ev, e->left);
        return left == MAY_BE_TRUE
                   ? left
                   : negate_outcomes(
                         and_outcomes(negate_outcomes(left), negate_outcomes(judge_condition(ev, e->right))));
    }
    const unsigned problems = ev->problems;
    const struct value v = as_boolean(evaluate(ev, e));
    if (ev->problems != problems)
        return MAY_BE_ANYTHING;
    return v.type == VALUE_NULL ? MAY_BE_UNKNOWN : v.boolean ? MAY_BE_TRUE : MAY_BE_FALSE;
}

struct selector_verdict selector_judge(const struct selector *selector, const struct record *record,
                                       const struct shown_position *position, struct content_decoder *decoder)
{
    static const struct shown_position nowhere;
    struct evaluation ev = {.record = record,
                            .decoder = decoder,
                            .converts_strings = selector->converts_strings,
                            .view = selector->view,
                            .position = position != NULL ? position : &nowhere};
    const unsigned outcomes = judge_condition(&ev, selector->root);
    for (struct part *p = ev.parts; p < ev.parts + CONTENT_PARTS; p++) {
        if (p->is_open) {
            json_reader_close(&p->json);
            content_close(&p->content);
        }
    }
    bytes_close(&ev.message_id.shown);
    bytes_close(&ev.correlation_id.shown);
    if (outcomes == MAY_BE_TRUE || (outcomes & MAY_BE_TRUE) == 0)
        return (struct selector_verdict){.matches = outcomes == MAY_BE_TRUE};
    return (struct selector_verdict){.problem = ev.problem};
}

bool selector_matches(const struct selector *selector, const struct record *record)
{
    return selector_matches_at(selector, record, NULL);
}

bool selector_matches_at(const struct selector *selector, const struct record *record,
                         const struct shown_position *position)
{
    ASSERT(!selector->is_filter);
    return selector_judge(selector, record, position, NULL).matches;
}

/* ---- correlation ids ---- */

static bool is_correlation_id(const struct expression *e)
{
    if (e->kind == EXPRESSION_JMS)
        return e->value.integer == JMS_CORRELATION_ID;
    return e->kind == EXPRESSION_HEADER && e->value.size == strlen(HEADER_CORRELATION_ID) &&
           memcmp(e->value.bytes, HEADER_CORRELATION_ID, e->value.size) == 0;
}

/* Returns the header's value for an id that Qpid JMS shows, or NULL if that is not a part of the text. */
static struct value without_type(struct value id)
{
    const size_t size = starts_with(id, QPID_UUID_PREFIX)    ? strlen(QPID_UUID_PREFIX)
                        : starts_with(id, QPID_ULONG_PREFIX) ? strlen(QPID_ULONG_PREFIX)
                                                             : 0;
    return size == 0 && starts_with(id, QPID_TYPE_PREFIX)
               ? null
               : string(VALUE_STRING, id.bytes + size, id.size - size);
}

static struct value required_id(const struct expression *e, enum jms_view view)
{
    if (e->kind == EXPRESSION_AND) {
        const struct value id = required_id(e->left, view);
        return id.type != VALUE_NULL ? id : required_id(e->right, view);
    }
    bool is_test = e->kind == EXPRESSION_COMPARE && e->orders == ORDER_EQUAL && is_correlation_id(e->left) &&
                   e->right->kind == EXPRESSION_LITERAL && e->right->value.type == VALUE_STRING;
    if (!is_test)
        return null;
    return e->left->kind == EXPRESSION_JMS && view == JMS_VIEW_QPID ? without_type(e->right->value)
                                                                    : e->right->value;
}

const unsigned char *selector_correlation_id(const struct selector *selector, size_t *size)
{
    const struct value id = required_id(selector->root, selector->view);
    *size = id.size;
    return id.type != VALUE_NULL ? id.bytes : NULL;
}
