/* Compiles the Erlang term into which RabbitMQ's JMS client translates a selector:
 *
 *    selector = term "."
 *    term     = number | binary | true | false | "{" atom "," operands "}"
 *    binary   = <<"text">>, in which a backslash precedes each quote and backslash
 *
 * The table `operations` gives the operands of each atom. After the first error the parser sees only the end
 * of the text, so every function returns quickly, and with a valid expression. */
#include "node/selector/selector_lexer.h"
#include "proto/error.h"
#include <stdio.h>

struct parser {
    const char *at, *end;
    struct arena *arena;
    unsigned depth;
    const char *expected; /* What the first error lacked, or NULL. */
    const char *failed_at;
};

static struct expression *parse_term(struct parser *p, unsigned types);

/* ---- tokens and errors ---- */

static struct expression *fail(struct parser *p, const char *at, const char *expected)
{
    if (p->expected == NULL) {
        p->expected = expected;
        p->failed_at = at;
    }
    p->at = p->end;
    return expression_literal(p->arena, (struct value){.type = VALUE_NULL});
}

static void skip(struct parser *p, const char *characters)
{
    while (p->at < p->end && *p->at != '\0' && strchr(characters, *p->at) != NULL)
        p->at++;
}

static const char *next_token(struct parser *p)
{
    skip(p, " \t\r\n");
    return p->at;
}

static bool accept(struct parser *p, const char *text)
{
    size_t size = strlen(text);
    if ((size_t)(p->end - next_token(p)) < size || memcmp(p->at, text, size) != 0)
        return false;
    p->at += size;
    return true;
}

static void expect(struct parser *p, const char *text)
{
    if (!accept(p, text))
        fail(p, p->at, text);
}

/* The quotes around an atom are optional. */
static bool accept_atom(struct parser *p, const char *name)
{
    const char *start = p->at;
    bool is_quoted = accept(p, "'");
    const char *word = p->at;
    skip(p, "abcdefghijklmnopqrstuvwxyz_+-*/<=>");
    size_t size = (size_t)(p->at - word);
    if (size == strlen(name) && memcmp(word, name, size) == 0 && (!is_quoted || accept(p, "'")))
        return true;
    p->at = start;
    return false;
}

static struct value parse_binary(struct parser *p)
{
    expect(p, "<<\"");
    const char *start = p->at;
    size_t size = 0;
    for (; p->at < p->end && *p->at != '"'; p->at++, size++) {
        if (*p->at == '\\' && (++p->at == p->end || (*p->at != '"' && *p->at != '\\'))) {
            fail(p, p->at, "a quote or a backslash after a backslash");
            break;
        }
    }
    expect(p, "\">>");
    unsigned char *bytes = selector_allocate(p->arena, size);
    for (size_t i = 0; i < size; i++) {
        start += *start == '\\';
        bytes[i] = (unsigned char)*start++;
    }
    return (struct value){.type = VALUE_STRING, .bytes = bytes, .size = size};
}

/* ---- tuples ---- */

struct term_operation {
    const char *atom;
    struct expression *(*parse_operands)(struct parser *p, const struct term_operation *op);
    enum expression_kind kind;
    unsigned types; /* Those that the operands may have. */
    unsigned orders;
    bool is_negated;
};

static struct expression *parse_identifier(struct parser *p, const struct term_operation *op)
{
    struct expression *e = expression_make(p->arena, op->kind, NULL, NULL);
    e->value = parse_binary(p);
    return e;
}

static struct expression *parse_one(struct parser *p, const struct term_operation *op)
{
    return expression_make(p->arena, op->kind, parse_term(p, op->types), NULL);
}

static struct expression *parse_two(struct parser *p, const struct term_operation *op)
{
    struct expression *e = parse_one(p, op);
    expect(p, ",");
    e->right = parse_term(p, op->types);
    e->orders = op->orders;
    return e;
}

static struct expression *parse_sum_or_sign(struct parser *p, const struct term_operation *op)
{
    struct expression *first = parse_term(p, op->types);
    if (accept(p, ","))
        return expression_make(p->arena, op->kind, first, parse_term(p, op->types));
    struct expression *zero = expression_literal(p->arena, (struct value){.type = VALUE_INTEGER});
    return expression_make(p->arena, op->kind, zero, first);
}

static struct expression *parse_between(struct parser *p, const struct term_operation *op)
{
    struct expression *tested = parse_term(p, op->types);
    expect(p, ",");
    struct expression *low = parse_term(p, op->types);
    expect(p, ",");
    return expression_between(p->arena, tested, low, parse_term(p, op->types));
}

static struct expression *parse_in(struct parser *p, const struct term_operation *op)
{
    struct expression *e = parse_one(p, op);
    const struct expression **link = &e->right;
    expect(p, ",");
    expect(p, "[");
    do {
        struct expression *item = expression_literal(p->arena, parse_binary(p));
        *link = item;
        link = &item->next;
    } while (accept(p, ","));
    expect(p, "]");
    return e;
}

static struct expression *parse_like(struct parser *p, const struct term_operation *op)
{
    struct expression *tested = parse_term(p, op->types);
    expect(p, ",");
    const char *pattern_at = next_token(p);
    struct value pattern = parse_binary(p);
    expect(p, ",");
    const char *escape_at = next_token(p);
    int escape = -1;
    if (!accept_atom(p, "no_escape")) {
        struct value character = parse_binary(p);
        if (character.size != 1)
            return fail(p, escape_at, "one ASCII character as the escape");
        escape = character.bytes[0];
    }
    struct expression *e = expression_like(p->arena, tested, pattern, escape);
    return e != NULL ? e : fail(p, pattern_at, "a pattern that does not end with its escape character");
}

static const struct term_operation operations[] = {
    {"ident", parse_identifier, .kind = EXPRESSION_PROPERTY},
    {"not", parse_one, EXPRESSION_NOT, .types = TYPE_CONDITION},
    {"and", parse_two, EXPRESSION_AND, .types = TYPE_CONDITION},
    {"or", parse_two, EXPRESSION_OR, .types = TYPE_CONDITION},
    {"+", parse_sum_or_sign, EXPRESSION_ADD, .types = TYPE_NUMBER},
    {"-", parse_sum_or_sign, EXPRESSION_SUBTRACT, .types = TYPE_NUMBER},
    {"*", parse_two, EXPRESSION_MULTIPLY, .types = TYPE_NUMBER},
    {"/", parse_two, EXPRESSION_DIVIDE, .types = TYPE_NUMBER},
    {"=", parse_two, EXPRESSION_COMPARE, TYPE_ANY, .orders = ORDER_EQUAL},
    {"<>", parse_two, EXPRESSION_COMPARE, TYPE_ANY, .orders = ORDER_LESS | ORDER_GREATER},
    {"<", parse_two, EXPRESSION_COMPARE, TYPE_ANY, .orders = ORDER_LESS},
    {"<=", parse_two, EXPRESSION_COMPARE, TYPE_ANY, .orders = ORDER_LESS | ORDER_EQUAL},
    {">", parse_two, EXPRESSION_COMPARE, TYPE_ANY, .orders = ORDER_GREATER},
    {">=", parse_two, EXPRESSION_COMPARE, TYPE_ANY, .orders = ORDER_GREATER | ORDER_EQUAL},
    {"is_null", parse_one, EXPRESSION_IS_NULL, .types = TYPE_ANY},
    {"not_null", parse_one, EXPRESSION_IS_NULL, TYPE_ANY, .is_negated = true},
    {"between", parse_between, .types = TYPE_NUMBER},
    {"not_between", parse_between, .types = TYPE_NUMBER, .is_negated = true},
    {"in", parse_in, EXPRESSION_IN, .types = TYPE_STRING},
    {"not_in", parse_in, EXPRESSION_IN, TYPE_STRING, .is_negated = true},
    {"like", parse_like, .types = TYPE_STRING},
    {"not_like", parse_like, .types = TYPE_STRING, .is_negated = true},
};

static struct expression *parse_tuple(struct parser *p)
{
    for (size_t i = 0; i < sizeof operations / sizeof *operations; i++) {
        const struct term_operation *op = &operations[i];
        if (!accept_atom(p, op->atom))
            continue;
        expect(p, ",");
        struct expression *e = op->parse_operands(p, op);
        expect(p, "}");
        return op->is_negated ? expression_make(p->arena, EXPRESSION_NOT, e, NULL) : e;
    }
    return fail(p, p->at, "an operator");
}

/* ---- terms ---- */

static struct expression *parse_literal(struct parser *p)
{
    const char *start = next_token(p);
    bool is_true = accept_atom(p, "true");
    if (is_true || accept_atom(p, "false"))
        return expression_literal(p->arena, (struct value){.type = VALUE_BOOLEAN, .boolean = is_true});
    if (start < p->end && *start == '<')
        return expression_literal(p->arena, parse_binary(p));
    skip(p, "0123456789+-.eE");
    struct value number = selector_number(start, (size_t)(p->at - start));
    return number.type != VALUE_NULL ? expression_literal(p->arena, number)
                                     : fail(p, start, "an Erlang term");
}

static struct expression *parse_term(struct parser *p, unsigned types)
{
    const char *start = next_token(p);
    if (p->depth == SELECTOR_TERM_DEPTH_MAX)
        return fail(p, start, "fewer nested operators");
    p->depth++;
    struct expression *e = accept(p, "{") ? parse_tuple(p) : parse_literal(p);
    p->depth--;
    if ((expression_types(e) & types) != 0)
        return e;
    return fail(p, start,
                types == TYPE_CONDITION ? "a condition"
                : types == TYPE_NUMBER  ? "a number"
                                        : "a string");
}

int selector_compile_term(const char *text, size_t size, struct selector **selector, struct error *error)
{
    *selector = NULL;
    if (size > SELECTOR_TERM_MAX) {
        return error_set(error, ERR_INVALID_SELECTOR, "the term is longer than the limit of %d bytes",
                         SELECTOR_TERM_MAX);
    }
    struct selector *s = selector_create();
    struct parser p = {.at = text, .end = text + size, .arena = &s->arena};
    s->root = parse_term(&p, TYPE_CONDITION);
    if (!accept(&p, ".") || next_token(&p) != p.end)
        fail(&p, p.at, "a period and the end of the term");
    if (p.expected != NULL) {
        error_set(error, ERR_INVALID_SELECTOR, "at position %td: expected %s", p.failed_at - text + 1,
                  p.expected);
        selector_destroy(s);
        return ERR_INVALID_SELECTOR;
    }
    selector_weigh(s);
    *selector = s;
    return 0;
}
