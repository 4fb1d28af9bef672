/* Enumerates the ways in which an expression can match from the start of a name. Each construct maps a set of
 * such paths to a new one. Leaving a path out only narrows the result, so that is the remedy for whatever
 * names and prefixes cannot express. Syntax that is not understood ends the translation, because it may
 * change the meaning of the rest. */
#include "node/api/permissions/name_pattern.h"
#include <ctype.h>
#include <stdint.h>
#include <string.h>

enum { NODES_MAX = 4096, DEPTH_MAX = 8 };

struct path {
    uint16_t node, length;                        /* The literal text so far. */
    enum { TAIL_NONE, TAIL_ANY, TAIL_SOME } tail; /* What follows it: nothing yet, .* or .+ */
    bool is_anchored, is_closed;                  /* It has passed ^ and $. */
};

struct paths {
    struct path items[PATTERN_TERMS_MAX];
    size_t count;
};

struct parser {
    const char *at;
    bool is_exact, has_failed;
    unsigned depth;
    struct {
        uint16_t parent;
        char byte;
    } nodes[NODES_MAX]; /* The paths share their texts. */
    size_t node_count;
};

static void add(struct parser *p, struct paths *set, struct path path)
{
    if (set->count < PATTERN_TERMS_MAX)
        set->items[set->count++] = path;
    else
        p->is_exact = false;
}

static void add_all(struct parser *p, struct paths *set, const struct paths *more)
{
    for (size_t i = 0; i < more->count; i++)
        add(p, set, more->items[i]);
}

static void add_byte(struct parser *p, const struct paths *in, char byte, struct paths *out)
{
    for (size_t i = 0; i < in->count; i++) {
        struct path path = in->items[i];
        if (path.tail != TAIL_NONE || path.is_closed || path.length == ACL_NAME_MAX ||
            p->node_count == NODES_MAX || out->count == PATTERN_TERMS_MAX) {
            p->is_exact = false;
            continue;
        }
        p->nodes[p->node_count].parent = path.node;
        p->nodes[p->node_count].byte = byte;
        path.node = (uint16_t)p->node_count++;
        path.length++;
        add(p, out, path);
    }
}

/* `symbol` is ^ or $, or * or + after a dot. */
static void add_symbol(struct parser *p, const struct paths *in, char symbol, struct paths *out)
{
    for (size_t i = 0; i < in->count; i++) {
        struct path path = in->items[i];
        if ((symbol == '^' && (path.length > 0 || path.tail != TAIL_NONE)) ||
            (symbol == '+' && (path.is_closed || path.tail == TAIL_SOME))) {
            p->is_exact = false;
            continue;
        }
        path.is_anchored |= symbol == '^';
        if (symbol == '+' || (symbol == '*' && !path.is_closed && path.tail == TAIL_NONE))
            path.tail = symbol == '+' ? TAIL_SOME : TAIL_ANY;
        path.is_closed |= symbol == '$';
        add(p, out, path);
    }
}

static bool accept(struct parser *p, const char *text)
{
    bool is_next = strncmp(p->at, text, strlen(text)) == 0;
    p->at += is_next ? strlen(text) : 0;
    return is_next;
}

/* Returns the next literal byte, 0 for a set such as \d, or -1 after a failure. */
static int parse_byte(struct parser *p)
{
    bool is_escaped = accept(p, "\\");
    unsigned char c = (unsigned char)*p->at;
    if (c == '\0' || (is_escaped && !ispunct(c) && strchr("dDwWsS", c) == NULL)) {
        p->has_failed = true;
        return -1;
    }
    p->at++;
    return is_escaped && !ispunct(c) ? 0 : c;
}

static void parse_class(struct parser *p, const struct paths *in, struct paths *out)
{
    bool is_negated = accept(p, "^");
    p->is_exact &= !is_negated;
    p->has_failed |= *p->at != '\0' && strchr(":.=", *p->at) != NULL && strchr("]", p->at[1]) == NULL &&
                     p->at[strcspn(p->at, "]") - 1] == *p->at; /* A POSIX class. */
    do {
        p->has_failed |= *p->at == '[' || *p->at == ']';
        int first = parse_byte(p), last = first;
        if (p->at[0] == '-' && p->at[1] != ']' && accept(p, "-")) {
            p->has_failed |= *p->at == '[';
            last = parse_byte(p);
            p->has_failed |= first <= 0 || last < first;
        }
        p->is_exact &= first > 0;
        for (int c = first; first > 0 && c <= last && !is_negated && !p->has_failed; c++) {
            if (out->count == PATTERN_TERMS_MAX || (c > first && out->count == 0)) {
                p->is_exact = false;
                break;
            }
            add_byte(p, in, (char)c, out);
        }
    } while (!p->has_failed && !accept(p, "]"));
}

static void parse_alternatives(struct parser *p, const struct paths *in, struct paths *out);

static bool ends_alternative(const struct parser *p)
{
    return p->depth == 0 && (*p->at == '\0' || *p->at == '|');
}

static void parse_group(struct parser *p, const struct paths *in, struct paths *out)
{
    p->has_failed |= ++p->depth > DEPTH_MAX;
    if (!p->has_failed)
        parse_alternatives(p, in, out);
    p->has_failed |= !accept(p, ")");
    p->depth--;
}

static void parse_atom(struct parser *p, const struct paths *in, struct paths *out)
{
    if (accept(p, "(?:") || accept(p, "(")) {
        parse_group(p, in, out);
    } else if (accept(p, "[")) {
        parse_class(p, in, out);
    } else if (strchr("*+?{", *p->at) != NULL) {
        p->has_failed = true;
    } else if (*p->at == '.' && p->depth == 0 && strchr("|", p->at[1]) != NULL) {
        p->at++;
        add_symbol(p, in, '+', out);
    } else {
        p->is_exact &= *p->at != '.'; /* It is usually meant literally. */
        int byte = parse_byte(p);
        p->is_exact &= byte > 0;
        if (byte > 0)
            add_byte(p, in, (char)byte, out);
    }
}

/* Parses an atom with its quantifier. A further quantifier fails as the next atom. */
static void parse_piece(struct parser *p, const struct paths *in, struct paths *out)
{
    if (*p->at == '^' || *p->at == '$') {
        add_symbol(p, in, *p->at++, out);
        return;
    }
    if (accept(p, ".*") || accept(p, ".+")) {
        add_symbol(p, in, p->at[-1], out);
        (void)accept(p, "?");
        return;
    }
    parse_atom(p, in, out);
    char quantifier = *p->at;
    if (!accept(p, "?") && !accept(p, "*") && !accept(p, "+"))
        return;
    (void)accept(p, "?");
    /* At the end, further repetitions match no further names. */
    bool repeats = quantifier != '?' && !ends_alternative(p);
    p->is_exact &= !repeats;
    if (repeats || quantifier == '*')
        out->count = 0;
    if (quantifier != '+')
        add_all(p, out, in);
}

static void parse_alternatives(struct parser *p, const struct paths *in, struct paths *out)
{
    do {
        struct paths current = *in, next;
        while (!p->has_failed && strchr("|)", *p->at) == NULL) {
            next.count = 0;
            parse_piece(p, &current, &next);
            current.count = 0;
            add_all(p, &current, &next);
        }
        add_all(p, out, &current);
    } while (!p->has_failed && accept(p, "|"));
}

/* ---- from paths to terms ---- */

static bool has_term(const struct pattern_term *terms, size_t count, const char *name)
{
    for (const struct pattern_term *t = terms; t < terms + count; t++)
        if (strncmp(name, t->text, strlen(t->text) + !t->is_prefix) == 0)
            return true;
    return false;
}

static void write_term(const struct parser *p, struct path path, struct pattern_term *term)
{
    term->is_prefix = path.tail != TAIL_NONE || !path.is_closed;
    term->text[path.length] = '\0';
    for (uint16_t node = path.node; path.length > 0; node = p->nodes[node].parent)
        term->text[--path.length] = p->nodes[node].byte;
}

/* TEXT.+ is the prefix TEXT without the name TEXT, unless another path has that name. */
static void add_allowed(struct parser *p, const struct paths *paths, struct name_pattern *pattern)
{
    for (const struct path *path = paths->items; path < paths->items + paths->count; path++) {
        bool is_everything = path->length == 0 && (path->tail != TAIL_NONE || !path->is_closed);
        p->is_exact &= path->is_anchored || is_everything;
        write_term(p, *path, &pattern->allowed[pattern->allowed_count++]);
    }
    for (size_t i = 0; i < paths->count; i++) {
        bool is_matched = paths->items[i].tail != TAIL_SOME;
        for (size_t k = 0; k < paths->count && !is_matched; k++)
            is_matched =
                has_term(&pattern->allowed[k], 1, pattern->allowed[i].text) &&
                (paths->items[k].tail != TAIL_SOME || paths->items[k].length < paths->items[i].length);
        if (!is_matched) {
            pattern->denied[pattern->denied_count] = pattern->allowed[i];
            pattern->denied[pattern->denied_count++].is_prefix = false;
        }
    }
}

/* Parses the inside of ^(?!...). Leaving out one of these paths would widen the result. */
static void parse_exceptions(struct parser *p, const struct paths *start, struct name_pattern *pattern)
{
    struct paths paths = {.count = 0};
    parse_group(p, start, &paths);
    p->has_failed |= !p->is_exact;
    for (size_t i = 0; i < paths.count; i++) {
        p->is_exact &= paths.items[i].tail != TAIL_SOME;
        write_term(p, paths.items[i], &pattern->denied[pattern->denied_count++]);
    }
}

void name_pattern_translate(const char *expression, struct name_pattern *pattern)
{
    struct parser p;
    struct paths start = {.count = 1}, paths = {.count = 0};
    p.at = expression[0] != '\0' ? expression : "^$";
    p.is_exact = true;
    p.has_failed = false;
    p.depth = 0;
    p.node_count = 0;
    pattern->allowed_count = pattern->denied_count = 0;
    if (accept(&p, "^(?!")) {
        start.items[0].is_anchored = true;
        parse_exceptions(&p, &start, pattern);
        p.is_exact &= strchr(p.at, '|') == NULL; /* They would apply to the other alternatives too. */
    }
    parse_alternatives(&p, &start, &paths);
    p.has_failed |= *p.at != '\0';
    if (p.has_failed)
        pattern->denied_count = 0;
    else
        add_allowed(&p, &paths, pattern);
    pattern->is_exact = p.is_exact && !p.has_failed;
}

bool name_pattern_selects(const struct name_pattern *pattern, const char *name)
{
    return has_term(pattern->allowed, pattern->allowed_count, name) &&
           !has_term(pattern->denied, pattern->denied_count, name);
}

bool name_pattern_selects_all(const struct name_pattern *pattern)
{
    for (size_t i = 0; i < pattern->allowed_count && pattern->denied_count == 0; i++)
        if (pattern->allowed[i].is_prefix && pattern->allowed[i].text[0] == '\0')
            return true;
    return false;
}
