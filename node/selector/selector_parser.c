/* Compiles a selector by recursive descent:
 *
 *    or        = and {OR and}
 *    and       = not {AND not}
 *    not       = NOT not | predicate
 *    predicate = sum [comparison sum | IS [NOT] NULL | [NOT] BETWEEN sum AND sum
 *                    | [NOT] IN "(" sum {"," sum} ")" | [NOT] LIKE string [ESCAPE string]
 *                    | [NOT] MATCHES (string | "(" string {"," string} ")")]
 *    sum       = product {("+" | "-") product}
 *    product   = factor {("*" | "/") factor}
 *    factor    = ("+" | "-") factor | "(" or ")" | literal | identifier
 *
 * After the first error the parser sees only the end of the text, so every function returns quickly, and with
 * a valid expression. */
#include "node/selector/selector_lexer.h"
#include "proto/error.h"
#include <stdio.h>
#include <stdlib.h>

/* ActiveMQ's prefix for a JMS selector that compares a string property with a number or a boolean. */
#define CONVERTING_PREFIX "convert_string_expressions:"

enum { QUOTED_TOKEN_MAX = 32 };

enum dialect {
    DIALECT_FILTER,
    DIALECT_CHECKED_FILTER, /* See reject_bare_word. */
    DIALECT_JMS,
};

struct parser {
    const char *text;
    struct token token;
    struct arena *arena;
    unsigned depth;
    enum dialect dialect;
    bool failed;
    struct error *error;
};

typedef struct expression *parse_function(struct parser *p);
static parse_function parse_or, parse_not, parse_factor;

/* ---- tokens and errors ---- */

static void fail_at(struct parser *p, struct token found, const char *expected)
{
    if (p->failed)
        return;
    int position = (int)(found.text - p->text) + 1;
    if (found.kind == TOKEN_END)
        error_set(p->error, ERR_INVALID_SELECTOR, "at position %d: expected %s, but the filter ends",
                  position, expected);
    else
        error_set(p->error, ERR_INVALID_SELECTOR, "at position %d: expected %s, but found %.*s", position,
                  found.kind == TOKEN_UNCLOSED ? "a closing quote" : expected,
                  found.size < QUOTED_TOKEN_MAX ? (int)found.size : QUOTED_TOKEN_MAX, found.text);
    p->failed = true;
    p->token = (struct token){TOKEN_END, p->text + strlen(p->text), 0};
}

static struct token take(struct parser *p)
{
    struct token token = p->token;
    p->token = token_at(token.text + token.size);
    return token;
}

static bool accept(struct parser *p, const char *text)
{
    if (!token_is(p->token, text))
        return false;
    take(p);
    return true;
}

static void expect(struct parser *p, const char *text, const char *description)
{
    if (!accept(p, text))
        fail_at(p, p->token, description);
}

/* ---- expressions and their types ---- */

static struct expression *fail(struct parser *p, const char *expected)
{
    fail_at(p, p->token, expected);
    return expression_literal(p->arena, (struct value){.type = VALUE_NULL});
}

/* Fails unless the expression, which begins at `first`, can have one of the types. */
static void require(struct parser *p, struct token first, const struct expression *e, unsigned types)
{
    if ((expression_types(e) & types) != 0)
        return;
    fail_at(p, first,
            types == TYPE_CONDITION ? "a condition"
            : types == TYPE_NUMBER  ? "a number"
            : types == TYPE_STRING  ? "a string"
                                    : "a number or a string");
}

static struct expression *parse_typed(struct parser *p, parse_function *parse, unsigned types)
{
    struct token first = p->token;
    struct expression *e = parse(p);
    require(p, first, e, types);
    return e;
}

/* Every recursion of the grammar passes through this function. */
static struct expression *parse_nested(struct parser *p, parse_function *parse, unsigned types)
{
    if (p->depth == SELECTOR_DEPTH_MAX)
        return fail(p, "an expression with fewer levels of nesting");
    p->depth++;
    struct expression *e = parse_typed(p, parse, types);
    p->depth--;
    return e;
}

/* ---- operands ---- */

static struct value take_string(struct parser *p)
{
    unsigned char *bytes = selector_allocate(p->arena, p->token.size);
    size_t size = token_unquote(take(p), bytes);
    return (struct value){.type = VALUE_STRING, .bytes = bytes, .size = size};
}

static struct expression *parse_number(struct parser *p)
{
    struct value number =
        (p->dialect == DIALECT_JMS ? selector_java_number : selector_number)(p->token.text, p->token.size);
    if (number.type == VALUE_NULL)
        return fail(p, "a decimal number");
    take(p);
    return expression_literal(p->arena, number);
}

/* Returns the next step of a JSON path, or NULL at its end. */
static struct expression *parse_step(struct parser *p)
{
    if (accept(p, "."))
        return p->token.kind == TOKEN_WORD || p->token.kind == TOKEN_QUOTED
                   ? expression_literal(p->arena, take_string(p))
                   : fail(p, "a field name");
    if (!accept(p, "["))
        return NULL;
    if (selector_number(p->token.text, p->token.size).type != VALUE_INTEGER)
        return fail(p, "an array index");
    struct expression *index = parse_number(p);
    expect(p, "]", "]");
    return index;
}

static struct expression *parse_body(struct parser *p)
{
    struct expression *path = parse_step(p);
    for (struct expression *last = path, *step; last != NULL; last = step)
        last->next = step = parse_step(p);
    return expression_make(p->arena, path != NULL ? EXPRESSION_FIELD : EXPRESSION_BODY, NULL, path);
}

/* Works like accept, but identifiers are case-sensitive. */
static bool accept_identifier(struct parser *p, const char *name)
{
    return strncmp(p->token.text, name, p->token.size) == 0 && accept(p, name);
}

static bool is_keyword(struct token token)
{
    static const char *const keywords[] = {"AND",  "OR",     "NOT", "BETWEEN", "IN",
                                           "LIKE", "ESCAPE", "IS",  "NULL"};
    for (size_t i = 0; i < sizeof keywords / sizeof *keywords; i++)
        if (token_is(token, keywords[i]))
            return true;
    return false;
}

static struct expression *parse_jms_identifier(struct parser *p)
{
    static const char *const fields[JMS_FIELDS] = {
        [JMS_PRIORITY] = "JMSPriority",
        [JMS_MESSAGE_ID] = "JMSMessageID",
        [JMS_CORRELATION_ID] = "JMSCorrelationID",
        [JMS_TYPE] = "JMSType",
        [JMS_TIMESTAMP] = "JMSTimestamp",
        [JMS_DELIVERY_MODE] = "JMSDeliveryMode",
        [JMS_GROUP_ID] = "JMSXGroupID",
        [JMS_GROUP_SEQUENCE] = "JMSXGroupSeq",
        [JMS_USER_ID] = "JMSXUserID",
        [JMS_DEAD_QUEUE] = JMS_ORIGINAL_QUEUE,
    };
    /* As properties, these would be NULL, and the selector would silently match nothing. */
    static const char *const excluded[] = {"JMSDestination",
                                           "JMSReplyTo",
                                           "JMSExpiration",
                                           "JMSDeliveryTime",
                                           "JMSRedelivered",
                                           "JMSXDeliveryCount",
                                           "JMSXGroupFirstForConsumer",
                                           "JMSXProducerTXID",
                                           "JMSActiveMQBrokerInTime",
                                           "JMSActiveMQBrokerOutTime",
                                           "JMSActiveMQBrokerPath",
                                           "JMS_AMQP_TTL",
                                           "JMS_AMQP_REPLY_TO_GROUP_ID",
                                           "AMQPriority",
                                           "AMQExpiration",
                                           "AMQDurable",
                                           "AMQTimestamp",
                                           "AMQSize",
                                           "AMQUserID",
                                           "AMQAddress",
                                           "AMQGroupID"};
    struct token name = p->token;
    for (size_t i = 0; i < sizeof excluded / sizeof *excluded; i++)
        if (accept_identifier(p, excluded[i]))
            fail_at(p, name, "a property, or a header field that a selector can use");
    if (p->failed)
        return fail(p, "a value");
    struct expression *e = expression_make(p->arena, EXPRESSION_JMS, NULL, NULL);
    for (e->value.integer = 0; e->value.integer < JMS_FIELDS; e->value.integer++)
        if (accept_identifier(p, fields[e->value.integer]))
            return e;
    e->kind = EXPRESSION_PROPERTY;
    e->value = take_string(p);
    return e;
}

static struct expression *parse_identifier(struct parser *p)
{
    if (p->dialect == DIALECT_JMS)
        return parse_jms_identifier(p);
    if (accept_identifier(p, "key"))
        return expression_make(p->arena, EXPRESSION_KEY, NULL, NULL);
    if (accept_identifier(p, "offset"))
        return expression_make(p->arena, EXPRESSION_OFFSET, NULL, NULL);
    if (accept_identifier(p, "timestamp"))
        return expression_make(p->arena, EXPRESSION_TIMESTAMP, NULL, NULL);
    if (accept_identifier(p, "body"))
        return parse_body(p);

    /* Without this check, content-type would silently subtract one header from another. */
    struct token name = p->token;
    const char *after = name.text + name.size;
    if (name.kind == TOKEN_WORD && (*after == '-' || *after == '.')) {
        struct token rest = token_at(after + 1);
        if (rest.kind == TOKEN_WORD && rest.text == after + 1) {
            p->token.size += 1 + rest.size;
            return fail(p, "double quotes around a header name that contains - or .");
        }
    }
    struct expression *header = expression_make(p->arena, EXPRESSION_HEADER, NULL, NULL);
    header->value = take_string(p);
    return header;
}

static struct expression *parse_factor(struct parser *p)
{
    if (token_is(p->token, "-") || token_is(p->token, "+")) {
        enum expression_kind kind = token_is(take(p), "-") ? EXPRESSION_SUBTRACT : EXPRESSION_ADD;
        struct expression *zero = expression_literal(p->arena, (struct value){.type = VALUE_INTEGER});
        return expression_make(p->arena, kind, zero, parse_nested(p, parse_factor, TYPE_NUMBER));
    }
    if (accept(p, "(")) {
        struct expression *e = parse_nested(p, parse_or, TYPE_ANY);
        expect(p, ")", "an operator or )");
        return e;
    }
    if (token_is(p->token, "TRUE") || token_is(p->token, "FALSE"))
        return expression_literal(
            p->arena, (struct value){.type = VALUE_BOOLEAN, .boolean = token_is(take(p), "TRUE")});
    if (p->token.kind == TOKEN_NUMBER)
        return parse_number(p);
    if (p->token.kind == TOKEN_STRING)
        return expression_literal(p->arena, take_string(p));
    if (p->token.kind == TOKEN_QUOTED || (p->token.kind == TOKEN_WORD && !is_keyword(p->token)))
        return parse_identifier(p);
    return fail(p,
                token_is(p->token, "NULL") ? "a value (use IS NULL to test for a missing one)" : "a value");
}

/* ---- operators ---- */

struct binary_operator {
    const char *text; /* NULL ends a list. */
    enum expression_kind kind;
};

/* Parses a sequence of operands with left-associative operators of one precedence. */
static struct expression *parse_chain(struct parser *p, parse_function *parse_operand, unsigned types,
                                      const struct binary_operator *operators)
{
    struct token first = p->token;
    struct expression *left = parse_operand(p);
    for (;;) {
        const struct binary_operator *found = operators;
        while (found->text != NULL && !accept(p, found->text))
            found++;
        if (found->text == NULL)
            return left;
        require(p, first, left, types);
        left = expression_make(p->arena, found->kind, left, parse_typed(p, parse_operand, types));
    }
}

static struct expression *parse_product(struct parser *p)
{
    static const struct binary_operator operators[] = {
        {"*", EXPRESSION_MULTIPLY}, {"/", EXPRESSION_DIVIDE}, {0}};
    return parse_chain(p, parse_factor, TYPE_NUMBER, operators);
}

static struct expression *parse_sum(struct parser *p)
{
    static const struct binary_operator operators[] = {
        {"+", EXPRESSION_ADD}, {"-", EXPRESSION_SUBTRACT}, {0}};
    return parse_chain(p, parse_product, TYPE_NUMBER, operators);
}

/* Consumes a comparison operator and returns the orders for which it is true, or returns 0. */
static unsigned accept_comparison(struct parser *p)
{
    static const struct {
        const char *text;
        unsigned orders;
    } operators[] = {
        {"=", ORDER_EQUAL},
        {"<>", ORDER_LESS | ORDER_GREATER},
        {"!=", ORDER_LESS | ORDER_GREATER},
        {"<", ORDER_LESS},
        {"<=", ORDER_LESS | ORDER_EQUAL},
        {">", ORDER_GREATER},
        {">=", ORDER_GREATER | ORDER_EQUAL},
    };
    for (size_t i = 0; i < sizeof operators / sizeof *operators; i++)
        if (accept(p, operators[i].text))
            return operators[i].orders;
    return 0;
}

/* `order = A17` is valid in JMS, where it compares two headers, but its author has nearly always omitted the
 * quotes. So has the author of `id = order-17`. Parentheses select the meaning of JMS. */
static void reject_bare_word(struct parser *p, struct token first, const struct expression *left,
                             const struct expression *right)
{
    bool is_name = first.kind == TOKEN_WORD || first.kind == TOKEN_QUOTED;
    bool has_hyphen = first.text[first.size] == '-' && right->kind == EXPRESSION_SUBTRACT &&
                      right->left->kind == EXPRESSION_HEADER;
    if (p->dialect != DIALECT_CHECKED_FILTER || p->failed || left->kind == EXPRESSION_LITERAL || !is_name ||
        (right->kind != EXPRESSION_HEADER && !has_hyphen))
        return;
    fail_at(p, first, "text in single quotes");
    error_append(
        p->error,
        "; write name = 'text' for a header, body.name = 'text' for a JSON field, or a = (b) for two "
        "headers");
}

/* Parses a value that `left` is tested to be equal to, or not. */
static struct expression *parse_equal(struct parser *p, const struct expression *left)
{
    struct token first = p->token;
    struct expression *right = parse_typed(p, parse_sum, expression_types(left));
    reject_bare_word(p, first, left, right);
    return right;
}

static struct expression *parse_between(struct parser *p, const struct expression *left)
{
    unsigned types = expression_types(left) & ~(unsigned)TYPE_CONDITION;
    struct expression *low = parse_typed(p, parse_sum, types);
    expect(p, "AND", "AND");
    struct expression *high = parse_typed(p, parse_sum, types);
    return expression_between(p->arena, left, low, high);
}

static struct expression *parse_in(struct parser *p, const struct expression *left)
{
    expect(p, "(", "( and a list of values");
    struct expression *list = parse_equal(p, left);
    for (struct expression *last = list, *item; accept(p, ","); last = item)
        last->next = item = parse_equal(p, left);
    expect(p, ")", "a comma or )");
    return expression_make(p->arena, EXPRESSION_IN, left, list);
}

/* Returns the escape character of a LIKE, or -1 if it has none. */
static int parse_escape(struct parser *p)
{
    if (!accept(p, "ESCAPE"))
        return -1;
    struct token token = p->token;
    struct value escape = token.kind == TOKEN_STRING ? take_string(p) : (struct value){0};
    if (escape.size == 1)
        return escape.bytes[0];
    fail_at(p, token, "one ASCII character in single quotes");
    return -1;
}

static struct expression *parse_like(struct parser *p, const struct expression *left)
{
    struct token token = p->token;
    if (token.kind != TOKEN_STRING)
        return fail(p, "a pattern in single quotes");
    struct value text = take_string(p);
    struct expression *e = expression_like(p->arena, left, text, parse_escape(p));
    if (e != NULL)
        return e;
    fail_at(p, token, "a pattern that does not end with its escape character");
    return expression_literal(p->arena, (struct value){.type = VALUE_NULL});
}

static struct expression *parse_pattern(struct parser *p)
{
    return p->token.kind == TOKEN_STRING ? expression_literal(p->arena, take_string(p))
                                         : fail(p, "a pattern in single quotes");
}

/* MATCHES is not a reserved word, because a JMS selector may name such a header. */
static struct expression *parse_matches(struct parser *p, const struct expression *left)
{
    bool is_list = accept(p, "(");
    struct expression *patterns = parse_pattern(p);
    for (struct expression *last = patterns, *item; is_list && accept(p, ","); last = item)
        last->next = item = parse_pattern(p);
    if (is_list)
        expect(p, ")", "a comma or )");
    return expression_make(p->arena, EXPRESSION_MATCHES, left, patterns);
}

static struct expression *parse_predicate(struct parser *p)
{
    struct token first = p->token;
    struct expression *left = parse_sum(p), *e;
    unsigned orders = accept_comparison(p);
    if (orders == ORDER_EQUAL || orders == (ORDER_LESS | ORDER_GREATER))
        return expression_compare(p->arena, left, orders, parse_equal(p, left));
    if (orders != 0)
        return expression_compare(p->arena, left, orders, parse_typed(p, parse_sum, expression_types(left)));

    bool is_null_test = accept(p, "IS");
    bool is_negated = accept(p, "NOT");
    if (is_null_test) {
        expect(p, "NULL", "NULL");
        e = expression_make(p->arena, EXPRESSION_IS_NULL, left, NULL);
    } else if (accept(p, "BETWEEN")) {
        require(p, first, left, TYPE_NUMBER | TYPE_STRING);
        e = parse_between(p, left);
    } else if (accept(p, "IN")) {
        e = parse_in(p, left);
    } else if (accept(p, "LIKE")) {
        require(p, first, left, TYPE_STRING);
        e = parse_like(p, left);
    } else if (p->dialect != DIALECT_JMS && accept(p, "MATCHES")) {
        require(p, first, left, TYPE_STRING);
        e = parse_matches(p, left);
    } else {
        return is_negated ? fail(p, "BETWEEN, IN, LIKE or MATCHES") : left;
    }
    return is_negated ? expression_make(p->arena, EXPRESSION_NOT, e, NULL) : e;
}

static struct expression *parse_not(struct parser *p)
{
    if (accept(p, "NOT"))
        return expression_make(p->arena, EXPRESSION_NOT, parse_nested(p, parse_not, TYPE_CONDITION), NULL);
    return parse_predicate(p);
}

static struct expression *parse_and(struct parser *p)
{
    static const struct binary_operator operators[] = {{"AND", EXPRESSION_AND}, {0}};
    return parse_chain(p, parse_not, TYPE_CONDITION, operators);
}

static struct expression *parse_or(struct parser *p)
{
    static const struct binary_operator operators[] = {{"OR", EXPRESSION_OR}, {0}};
    return parse_chain(p, parse_and, TYPE_CONDITION, operators);
}

/* ---- the interface ---- */

static struct expression *parse_selector(struct parser *p)
{
    struct token first = p->token;
    if (first.kind == TOKEN_END)
        return expression_literal(p->arena, (struct value){.type = VALUE_BOOLEAN, .boolean = true});
    struct expression *root = parse_or(p);
    if (p->token.kind != TOKEN_END)
        return fail(p, "an operator or the end of the filter");
    require(p, first, root, TYPE_CONDITION);
    return root;
}

static int compile(const char *text, enum dialect dialect, struct selector **selector, struct error *error)
{
    *selector = NULL;
    if (strnlen(text, SELECTOR_TEXT_MAX + 1) > SELECTOR_TEXT_MAX) {
        return error_set(error, ERR_INVALID_SELECTOR, "the filter is longer than the limit of %d bytes",
                         SELECTOR_TEXT_MAX);
    }
    struct selector *s = selector_create();
    struct parser p = {
        .text = text, .token = token_at(text), .arena = &s->arena, .dialect = dialect, .error = error};
    s->root = parse_selector(&p);
    if (p.failed) {
        selector_destroy(s);
        return ERR_INVALID_SELECTOR;
    }
    selector_weigh(s);
    s->is_filter = dialect != DIALECT_JMS;
    *selector = s;
    return 0;
}

int selector_compile(const char *text, struct selector **selector, struct error *error)
{
    return compile(text, DIALECT_FILTER, selector, error);
}

static size_t prefix_size(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? strlen(prefix) : 0;
}

int selector_compile_as(enum selector_syntax syntax, const char *text, struct selector **selector,
                        struct error *error)
{
    if (syntax != SELECTOR_JMS)
        return selector_compile(text, selector, error);
    const size_t plain = prefix_size(text, SELECTOR_PLAIN_PREFIX),
                 skipped = plain + prefix_size(text + plain, CONVERTING_PREFIX);
    /* The limit on the length includes the prefixes. */
    const bool fits = strnlen(text, SELECTOR_TEXT_MAX + 1) <= SELECTOR_TEXT_MAX;
    int status = compile(fits ? text + skipped : text, DIALECT_JMS, selector, error);
    if (status == 0) {
        (*selector)->converts_strings = skipped > 0;
        (*selector)->view = plain > 0 ? JMS_VIEW_PLAIN : JMS_VIEW_QPID;
    }
    return status;
}

static bool has_only_words(const struct expression *e)
{
    if (e->kind == EXPRESSION_NOT)
        return has_only_words(e->left);
    if (e->kind == EXPRESSION_AND || e->kind == EXPRESSION_OR)
        return has_only_words(e->left) && has_only_words(e->right);
    if (e->kind == EXPRESSION_LITERAL)
        return e->value.type != VALUE_BOOLEAN || !e->value.boolean;
    return e->kind == EXPRESSION_HEADER || e->kind == EXPRESSION_KEY || e->kind == EXPRESSION_BODY;
}

int selector_check(const char *text, const char *advice, struct error *error)
{
    struct selector *s;
    int status = compile(text, DIALECT_CHECKED_FILTER, &s, error);
    if (status == 0 && has_only_words(s->root))
        status = error_set(error, ERR_INVALID_SELECTOR, "a filter needs a comparison, such as urgent = TRUE");
    selector_destroy(s);
    if (status != 0)
        error_append(error, "%s", advice);
    return status;
}
