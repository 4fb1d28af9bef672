/* Builds and frees the trees of selectors. */
#include "node/selector/selector_tree.h"

#include "proto/util/memory.h"
#include <stdlib.h>

void *selector_allocate(struct arena *arena, size_t size)
{
    /* A cluster may have 200,000 small selectors. A tight limit makes the arena allocate only the needed
     * bytes instead of a complete block. */
    enum { OVERHEAD_BYTES_MAX = 64 };
    arena_set_limit(arena, arena->allocated_bytes + size + OVERHEAD_BYTES_MAX);
    void *memory = arena_alloc(arena, size);
    if (memory == NULL)
        abort();
    return memory;
}

struct expression *expression_make(struct arena *arena, enum expression_kind kind,
                                   const struct expression *left, const struct expression *right)
{
    struct expression *e = selector_allocate(arena, sizeof *e);
    *e = (struct expression){.kind = kind, .left = left, .right = right};
    return e;
}

struct expression *expression_literal(struct arena *arena, struct value value)
{
    struct expression *e = expression_make(arena, EXPRESSION_LITERAL, NULL, NULL);
    e->value = value;
    return e;
}

struct expression *expression_compare(struct arena *arena, const struct expression *left, unsigned orders,
                                      const struct expression *right)
{
    struct expression *e = expression_make(arena, EXPRESSION_COMPARE, left, right);
    e->orders = orders;
    return e;
}

struct expression *expression_between(struct arena *arena, const struct expression *left,
                                      const struct expression *low, const struct expression *high)
{
    return expression_make(arena, EXPRESSION_AND,
                           expression_compare(arena, left, ORDER_GREATER | ORDER_EQUAL, low),
                           expression_compare(arena, left, ORDER_LESS | ORDER_EQUAL, high));
}

struct expression *expression_like(struct arena *arena, const struct expression *left, struct value text,
                                   int escape)
{
    int16_t *pattern = selector_allocate(arena, (text.size + 1) * sizeof *pattern), *out = pattern;
    for (size_t i = 0; i < text.size; i++) {
        unsigned char c = text.bytes[i];
        if (c != escape)
            *out++ = c == '%' ? PATTERN_ANY_SEQUENCE : c == '_' ? PATTERN_ANY_CHARACTER : c;
        else if (++i < text.size)
            *out++ = text.bytes[i];
        else
            return NULL;
    }
    *out = PATTERN_END;
    struct expression *e = expression_make(arena, EXPRESSION_LIKE, left, NULL);
    e->pattern = pattern;
    return e;
}

unsigned expression_types(const struct expression *e)
{
    switch (e->kind) {
    case EXPRESSION_LITERAL:
        return e->value.type == VALUE_BOOLEAN  ? TYPE_CONDITION
               : e->value.type == VALUE_STRING ? TYPE_STRING
                                               : TYPE_NUMBER;
    case EXPRESSION_KEY:
    case EXPRESSION_BODY:
    case EXPRESSION_HEADER:
    case EXPRESSION_PROPERTY:
    case EXPRESSION_JMS:
    case EXPRESSION_FIELD:
        return TYPE_ANY;
    case EXPRESSION_OFFSET:
    case EXPRESSION_TIMESTAMP:
    case EXPRESSION_ADD:
    case EXPRESSION_SUBTRACT:
    case EXPRESSION_MULTIPLY:
    case EXPRESSION_DIVIDE:
        return TYPE_NUMBER;
    default:
        return TYPE_CONDITION;
    }
}

struct selector *selector_create(void)
{
    struct selector *s = memory_zalloc(sizeof *s);
    arena_init(&s->arena, SIZE_MAX); /* The length of the text limits the tree. */
    return s;
}

size_t selector_memory_bytes(const struct selector *selector)
{
    /* The blocks are small, so the heap's headers add up to half. */
    return selector != NULL ? sizeof *selector + selector->arena.allocated_bytes / 2 * 3 : 0;
}

void selector_destroy(struct selector *selector)
{
    if (selector == NULL)
        return;
    arena_close(&selector->arena);
    free(selector);
}
