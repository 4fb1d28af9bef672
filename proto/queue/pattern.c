/* Compiles and matches the patterns of policies; see pattern.h. */
#include "proto/queue/pattern.h"
#include "proto/util/memory.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    WORDS = (PATTERN_NAME_MAX + 1) / 64,
    NONE = 0, /* No node has this index. */
    UNBOUNDED = UINT16_MAX,
    DEPTH_MAX = 32,
    SLOTS_MAX = 64, /* Limit on the classes and lookarounds, whose positions a match computes once. */
    CLASS_COST = 64,
    CLOSURE_COST = 16,
};

enum node_kind {
    /* These consume one byte. */
    BYTE,
    ANY,
    CLASS,
    /* These test a position. */
    START,
    END,
    LINE_END, /* The end, or before a final newline. */
    BOUNDARY,
    LOOK,
    /* These combine their children. */
    SEQUENCE,
    CHOICE,
    REPEAT,
};

struct node {
    uint8_t kind, slot;
    uint8_t bytes[2]; /* Of BYTE, in both cases if case is ignored. */
    bool is_negated, is_behind;
    bool is_run; /* True for an unlimited repetition of something that consumes exactly one byte. */
    uint16_t min, max;
    uint16_t first, last, previous, next; /* The children and the siblings. */
};

typedef struct pattern_positions bits; /* It also serves as a set of byte values. */

struct pattern {
    struct node *nodes;
    bits *classes; /* By slot. */
    unsigned node_count, slot_count, root, cost;
    unsigned fixed_cost; /* The part of `cost` that does not grow with the length of a name. */
};

/* ---- bit vectors ---- */

static void add_bit(bits *set, unsigned bit)
{
    set->words[bit / 64] |= UINT64_C(1) << bit % 64;
}

static bool has_bit(const bits *set, unsigned bit)
{
    return (set->words[bit / 64] >> bit % 64 & 1) != 0;
}

static bool is_empty(bits a)
{
    return (a.words[0] | a.words[1] | a.words[2] | a.words[3]) == 0;
}

static bits both(bits a, bits b)
{
    for (unsigned i = 0; i < WORDS; i++)
        a.words[i] &= b.words[i];
    return a;
}

static bits either(bits a, bits b)
{
    for (unsigned i = 0; i < WORDS; i++)
        a.words[i] |= b.words[i];
    return a;
}

static bits without(bits a, bits b)
{
    for (unsigned i = 0; i < WORDS; i++)
        a.words[i] &= ~b.words[i];
    return a;
}

static bits shift_up(bits a, unsigned count)
{
    bits result = {{0}};
    unsigned words = count / 64, rest = count % 64;
    for (unsigned i = words; i < WORDS; i++)
        result.words[i] =
            a.words[i - words] << rest | (rest > 0 && i > words ? a.words[i - words - 1] >> (64 - rest) : 0);
    return result;
}

static bits shift_down(bits a, unsigned count)
{
    bits result = {{0}};
    unsigned words = count / 64, rest = count % 64;
    for (unsigned i = words; i < WORDS; i++)
        result.words[i - words] =
            a.words[i] >> rest | (rest > 0 && i + 1 < WORDS ? a.words[i + 1] << (64 - rest) : 0);
    return result;
}

/* ---- classes. They are spelled out, because those of ctype.h depend on the locale. ---- */

static const bits all_bytes = {{UINT64_MAX, UINT64_MAX, UINT64_MAX, UINT64_MAX}};

static bool is_letter(unsigned c)
{
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static void add_range(bits *set, unsigned low, unsigned high, bool ignores_case)
{
    for (unsigned c = low; c <= high; c++) {
        add_bit(set, c);
        if (ignores_case && is_letter(c))
            add_bit(set, c ^ 0x20);
    }
}

/* Adds the class of an escape such as \d. Returns false if the letter names none. */
static bool add_named_class(bits *set, char letter)
{
    const char *ranges = NULL;
    if (letter == 'd' || letter == 'D')
        ranges = "09";
    else if (letter == 'w' || letter == 'W')
        ranges = "09AZ__az";
    else if (letter == 's' || letter == 'S')
        ranges = "\t\r  ";
    bits named = {{0}};
    if (ranges == NULL)
        return false;
    for (; *ranges != '\0'; ranges += 2)
        add_range(&named, (unsigned char)ranges[0], (unsigned char)ranges[1], false);
    *set = either(*set, letter >= 'a' ? named : without(all_bytes, named));
    return true;
}

/* ---- parsing. A function that fails sets `fault`, and its result is then meaningless. ---- */

struct parser {
    struct pattern *p;
    const char *at;
    const char *fault, *fault_at;
    unsigned depth;
    bool ignores_case;
};

static unsigned fail(struct parser *r, const char *fault)
{
    if (r->fault == NULL) {
        r->fault = fault;
        r->fault_at = r->at;
    }
    return NONE;
}

static bool accept(struct parser *r, const char *text)
{
    bool is_next = strncmp(r->at, text, strlen(text)) == 0;
    r->at += is_next ? strlen(text) : 0;
    return is_next;
}

static unsigned add_node(struct parser *r, struct node node)
{
    r->p->nodes[r->p->node_count] = node;
    return r->p->node_count++;
}

static void add_child(struct parser *r, unsigned parent, unsigned child)
{
    struct node *nodes = r->p->nodes, *n = &nodes[parent];
    nodes[child].previous = n->last;
    *(n->last != NONE ? &nodes[n->last].next : &n->first) = (uint16_t)child;
    n->last = (uint16_t)child;
}

/* Equal classes share a slot. That of a lookaround has an empty class, and is not shared. */
static unsigned add_node_with_slot(struct parser *r, struct node node, bits class)
{
    struct pattern *p = r->p;
    while (node.slot < p->slot_count &&
           (is_empty(class) || memcmp(&p->classes[node.slot], &class, sizeof class) != 0))
        node.slot++;
    if (node.slot == SLOTS_MAX)
        return fail(r, "there are too many classes and lookarounds");
    if (node.slot == p->slot_count) {
        p->classes[p->slot_count++] = class;
        p->cost += node.kind != LOOK ? CLASS_COST : 0;
    }
    return add_node(r, node);
}

/* Reads one byte, which may be escaped. */
static unsigned parse_byte(struct parser *r)
{
    bool is_escaped = accept(r, "\\");
    char c = *r->at;
    if (c == '\0')
        return fail(r, is_escaped ? "it ends with a backslash" : "] is missing");
    if (is_escaped && (is_letter((unsigned char)c) || is_digit(c))) {
        if (c == 'n')
            c = '\n';
        else if (c == 'r')
            c = '\r';
        else if (c == 't')
            c = '\t';
        else
            c = '\0';
        if (c == '\0')
            return fail(r, "this escape is not supported");
    }
    r->at++;
    return (unsigned char)c;
}

static bool accept_named_class(struct parser *r, bits *set)
{
    bool is_next = r->at[0] == '\\' && add_named_class(set, r->at[1]);
    r->at += is_next ? 2 : 0;
    return is_next;
}

static unsigned parse_class(struct parser *r)
{
    bits set = {{0}};
    bool is_negated = accept(r, "^");
    do {
        if (r->at[0] == '[' && r->at[1] == ':')
            return fail(r, "POSIX classes are not supported; use ranges such as a-z");
        if (accept_named_class(r, &set))
            continue;
        unsigned low = parse_byte(r), high = low;
        if (r->at[0] == '-' && r->at[1] != ']' && accept(r, "-"))
            high = parse_byte(r);
        if (high < low)
            return fail(r, "a range is out of order");
        add_range(&set, low, high, r->ignores_case);
    } while (r->fault == NULL && !accept(r, "]"));
    return add_node_with_slot(r, (struct node){.kind = CLASS}, is_negated ? without(all_bytes, set) : set);
}

static unsigned parse_choice(struct parser *r);

static unsigned parse_group(struct parser *r)
{
    bool ignored_case = r->ignores_case;
    struct node look = {.kind = LOOK, .is_behind = strncmp(r->at, "?<", 2) == 0};
    look.is_negated = accept(r, "?!") || accept(r, "?<!");
    bool is_look = look.is_negated || accept(r, "?=") || accept(r, "?<=");
    if (!is_look && accept(r, "?i:"))
        r->ignores_case = true;
    else if (!is_look && !accept(r, "?:") && (*r->at == '?' || *r->at == '*'))
        return fail(r, "this kind of group is not supported");
    if (++r->depth > DEPTH_MAX)
        return fail(r, "the groups are nested too deeply");
    unsigned body = parse_choice(r);
    r->depth--;
    r->ignores_case = ignored_case;
    if (!accept(r, ")"))
        return fail(r, ") is missing");
    look.first = (uint16_t)body;
    return is_look ? add_node_with_slot(r, look, (bits){{0}}) : body;
}

static bool starts_repetition(const char *at)
{
    if (*at != '{')
        return *at == '*' || *at == '+' || *at == '?';
    size_t length = strspn(at + 1, "0123456789,");
    return length > 0 && at[1 + length] == '}';
}

static unsigned parse_atom(struct parser *r)
{
    bits set = {{0}};
    if (starts_repetition(r->at))
        return fail(r, "there is nothing to repeat; for any text, write .*");
    if (accept(r, "("))
        return parse_group(r);
    if (accept(r, "["))
        return parse_class(r);
    if (accept(r, "."))
        return add_node(r, (struct node){.kind = ANY});
    if (accept_named_class(r, &set))
        return add_node_with_slot(r, (struct node){.kind = CLASS}, set);
    unsigned c = parse_byte(r), other = r->ignores_case && is_letter(c) ? c ^ 0x20 : c;
    return add_node(r, (struct node){.kind = BYTE, .bytes = {(uint8_t)c, (uint8_t)other}});
}

/* Returns NONE if no anchor follows. */
static unsigned parse_anchor(struct parser *r)
{
    bits word = {{0}};
    if (accept(r, "^") || accept(r, "\\A"))
        return add_node(r, (struct node){.kind = START});
    if (accept(r, "$") || accept(r, "\\Z"))
        return add_node(r, (struct node){.kind = LINE_END});
    if (accept(r, "\\z"))
        return add_node(r, (struct node){.kind = END});
    bool is_negated = accept(r, "\\B");
    if (!is_negated && !accept(r, "\\b"))
        return NONE;
    (void)add_named_class(&word, 'w');
    return add_node_with_slot(r, (struct node){.kind = BOUNDARY, .is_negated = is_negated}, word);
}

static uint16_t parse_count(struct parser *r)
{
    unsigned count = 0;
    if (!is_digit(*r->at))
        fail(r, "a count is missing; write {0,3} or {2,}");
    for (; is_digit(*r->at) && count <= PATTERN_NAME_MAX; r->at++)
        count = 10 * count + (unsigned)(*r->at - '0');
    if (count > PATTERN_NAME_MAX)
        fail(r, "a count is above 255");
    return (uint16_t)count;
}

static unsigned parse_repetition(struct parser *r)
{
    unsigned atom = parse_atom(r);
    if (r->fault != NULL || !starts_repetition(r->at))
        return atom;
    char sign = *r->at++;
    struct node n = {
        .kind = REPEAT, .min = sign == '+', .max = sign == '?' ? 1 : UNBOUNDED, .first = (uint16_t)atom};
    if (sign == '{') {
        n.min = parse_count(r);
        if (!accept(r, ","))
            n.max = n.min;
        else if (*r->at == '}')
            n.max = UNBOUNDED;
        else
            n.max = parse_count(r);
        if (!accept(r, "}") || n.max < n.min)
            return fail(r, "the counts are invalid");
    }
    if (*r->at == '+')
        return fail(r, "possessive repetitions are not supported");
    (void)accept(r, "?"); /* A lazy repetition selects the same names. */
    return add_node(r, n);
}

static unsigned parse_choice(struct parser *r)
{
    unsigned choice = add_node(r, (struct node){.kind = CHOICE});
    do {
        unsigned sequence = add_node(r, (struct node){.kind = SEQUENCE});
        add_child(r, choice, sequence);
        while (r->fault == NULL && *r->at != '\0' && *r->at != '|' && *r->at != ')') {
            if (accept(r, "(?i)")) {
                r->ignores_case = true;
                continue;
            }
            unsigned anchor = parse_anchor(r);
            add_child(r, sequence, anchor != NONE || r->fault != NULL ? anchor : parse_repetition(r));
        }
    } while (r->fault == NULL && accept(r, "|"));
    return choice;
}

/* ---- costs ---- */

struct measure {
    uint64_t cost, min_length, max_length; /* They are capped, so that nesting cannot overflow them. */
    uint64_t fixed_cost;
};

static uint64_t lower(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

static struct measure measure_repetition(struct node *n, struct measure body)
{
    /* Each further round of advance_repeatedly starts at a later position than the last one did. */
    uint64_t rounds = PATTERN_NAME_MAX / (body.min_length > 0 ? body.min_length : 1) + 1;
    n->is_run = n->max == UNBOUNDED && body.min_length == 1 && body.max_length == 1;
    uint64_t optional =
        n->is_run ? CLOSURE_COST + body.cost : lower((uint64_t)n->max - n->min, rounds) * body.cost;
    uint64_t fixed_rounds = n->max == UNBOUNDED ? 1 : lower((uint64_t)n->max - n->min, rounds);
    return (struct measure){1 + n->min * body.cost + optional, n->min * body.min_length,
                            n->max * body.max_length,
                            1 + (n->min + fixed_rounds) * body.fixed_cost + (n->is_run ? CLOSURE_COST : 0)};
}

/* Adds the bodies of lookarounds to the pattern's own cost, because each runs once. */
static struct measure measure(struct pattern *p, struct node *n)
{
    struct measure total = {1, n->kind == CHOICE ? PATTERN_NAME_MAX : n->kind <= CLASS, n->kind <= CLASS, 1};
    for (unsigned i = n->first; i != NONE; i = p->nodes[i].next) {
        struct measure child = measure(p, &p->nodes[i]);
        p->fixed_cost += n->kind == LOOK ? (unsigned)child.fixed_cost : 0;
        if (n->kind == LOOK)
            p->cost += (unsigned)child.cost;
        else if (n->kind == REPEAT)
            total = measure_repetition(n, child);
        else if (n->kind == CHOICE)
            total =
                (struct measure){total.cost + child.cost, lower(total.min_length, child.min_length),
                                 total.max_length > child.max_length ? total.max_length : child.max_length,
                                 total.fixed_cost + child.fixed_cost};
        else
            total =
                (struct measure){total.cost + child.cost, total.min_length + child.min_length,
                                 total.max_length + child.max_length, total.fixed_cost + child.fixed_cost};
    }
    return (struct measure){
        lower(total.cost, PATTERN_COST_MAX + 1), lower(total.min_length, PATTERN_NAME_MAX),
        lower(total.max_length, PATTERN_NAME_MAX), lower(total.fixed_cost, PATTERN_COST_MAX + 1)};
}

struct pattern *pattern_create(const char *text, struct error *error)
{
    size_t length = strlen(text);
    if (length > PATTERN_TEXT_MAX) {
        (void)error_set(error, ERR_INVALID_PATTERN,
                        "the pattern has more than %d bytes; use several policies", PATTERN_TEXT_MAX);
        return NULL;
    }
    struct pattern *p = memory_zalloc(sizeof *p);
    struct parser r = {.p = p, .at = text};
    p->nodes = memory_zalloc((2 * length + 4) * sizeof *p->nodes); /* A byte adds at most two nodes. */
    p->classes = memory_alloc(SLOTS_MAX * sizeof *p->classes);
    p->node_count = 1;
    p->root = parse_choice(&r);
    if (*r.at != '\0')
        fail(&r, "( is missing");
    if (r.fault != NULL) {
        (void)error_set(error, ERR_INVALID_PATTERN, "the pattern is invalid at byte %td: %s",
                        r.fault_at - text, r.fault);
        pattern_destroy(p);
        return NULL;
    }
    const struct measure whole = measure(p, &p->nodes[p->root]);
    p->cost += (unsigned)whole.cost;
    p->fixed_cost += (unsigned)whole.fixed_cost;
    if (p->cost > PATTERN_COST_MAX) {
        (void)error_set(
            error, ERR_INVALID_PATTERN,
            "the pattern could take too long to match; remove repetitions of groups, or split it");
        pattern_destroy(p);
        return NULL;
    }
    p->nodes = memory_realloc(p->nodes, p->node_count * sizeof *p->nodes);
    p->classes = memory_realloc(p->classes, p->slot_count * sizeof *p->classes + 1);
    return p;
}

void pattern_destroy(struct pattern *p)
{
    if (p == NULL)
        return;
    free(p->nodes);
    free(p->classes);
    free(p);
}

unsigned pattern_steps(const struct pattern *p)
{
    return p->cost;
}

uint64_t pattern_steps_for_names(const struct pattern *p, uint64_t count, uint64_t bytes)
{
    return count * p->fixed_cost + bytes * (p->cost - p->fixed_cost) / PATTERN_NAME_MAX;
}

/* ---- matching ---- */

void pattern_name_init(struct pattern_name *name, const char *text)
{
    memset(name, 0, sizeof *name);
    name->text = (const unsigned char *)text;
    name->length = (unsigned)strnlen(text, PATTERN_NAME_MAX);
    name->everywhere = shift_down(all_bytes, PATTERN_NAME_MAX - name->length);
    for (unsigned i = 0; i < name->length; i++)
        add_bit(&name->of_byte[name->text[i]], i);
}

struct match {
    const struct pattern *p;
    const struct pattern_name *name;
    uint64_t known; /* A bit for each slot that has been computed. */
    bits slots[SLOTS_MAX];
};

static bits advance(struct match *m, const struct node *n, bits from, bool is_backward);

static bits slot_of(struct match *m, const struct node *n)
{
    if ((m->known >> n->slot & 1) != 0)
        return m->slots[n->slot];
    bits found = {{0}};
    /* The positions at which a lookahead's body can begin are those that it reaches backward. */
    if (n->kind == LOOK)
        found = advance(m, &m->p->nodes[n->first], m->name->everywhere, !n->is_behind);
    for (unsigned i = 0; n->kind != LOOK && i < m->name->length; i++)
        if (has_bit(&m->p->classes[n->slot], m->name->text[i]))
            add_bit(&found, i);
    m->known |= UINT64_C(1) << n->slot;
    return m->slots[n->slot] = found;
}

/* Returns the bytes that the node accepts, or the positions at which it holds before any negation. */
static bits mask_of(struct match *m, const struct node *n)
{
    const struct pattern_name *name = m->name;
    bits mask = {{0}};
    switch (n->kind) {
    case BYTE:
        return either(name->of_byte[n->bytes[0]], name->of_byte[n->bytes[1]]);
    case ANY:
        return without(shift_down(name->everywhere, 1), name->of_byte['\n']);
    case START:
    case END:
        add_bit(&mask, n->kind == END ? name->length : 0);
        return mask;
    case LINE_END:
        add_bit(&mask, name->length);
        return either(mask, both(shift_down(mask, 1), name->of_byte['\n']));
    case BOUNDARY:
        mask = slot_of(m, n);
        return either(without(mask, shift_up(mask, 1)), without(shift_up(mask, 1), mask));
    default:
        return slot_of(m, n);
    }
}

/* Adds the positions behind any number of the bytes in `mask`, by doubling the length of the runs. */
static bits skip_runs(bits from, bits mask, bool is_backward)
{
    for (unsigned run = 1; run <= PATTERN_NAME_MAX && !is_empty(mask); run *= 2) {
        from =
            either(from, is_backward ? both(shift_down(from, run), mask) : shift_up(both(from, mask), run));
        mask = both(mask, shift_down(mask, run));
    }
    return from;
}

static bits advance_repeatedly(struct match *m, const struct node *n, bits from, bool is_backward)
{
    const struct node *body = &m->p->nodes[n->first];
    for (unsigned i = 0; i < n->min && !is_empty(from); i++)
        from = advance(m, body, from, is_backward);
    if (n->is_run)
        return skip_runs(from, shift_down(advance(m, body, m->name->everywhere, false), 1), is_backward);
    bits reached = from;
    for (unsigned i = n->min; i < n->max && !is_empty(from); i++) {
        from = without(advance(m, body, from, is_backward), reached);
        reached = either(reached, from);
    }
    return reached;
}

/* Returns the positions at which the node can end if it begins at one of `from`, or the reverse. */
static bits advance(struct match *m, const struct node *n, bits from, bool is_backward)
{
    const struct node *nodes = m->p->nodes;
    bits reached = {{0}};
    switch (n->kind) {
    case BYTE:
    case ANY:
    case CLASS:
        return is_backward ? both(shift_down(from, 1), mask_of(m, n))
                           : shift_up(both(from, mask_of(m, n)), 1);
    case SEQUENCE:
        for (unsigned i = is_backward ? n->last : n->first; i != NONE && !is_empty(from);
             i = is_backward ? nodes[i].previous : nodes[i].next)
            from = advance(m, &nodes[i], from, is_backward);
        return from;
    case CHOICE:
        for (unsigned i = n->first; i != NONE; i = nodes[i].next)
            reached = either(reached, advance(m, &nodes[i], from, is_backward));
        return reached;
    case REPEAT:
        return advance_repeatedly(m, n, from, is_backward);
    default:
        return n->is_negated ? without(from, mask_of(m, n)) : both(from, mask_of(m, n));
    }
}

bool pattern_matches(const struct pattern *p, const struct pattern_name *name)
{
    struct match m; /* Clearing the slots would take longer than most matches. */
    m.p = p;
    m.name = name;
    m.known = 0;
    return !is_empty(advance(&m, &p->nodes[p->root], name->everywhere, false));
}

/* ---- globs ---- */

static bits from_lowest_on(bits a)
{
    for (unsigned i = 0; i < WORDS; i++)
        a.words[i] = i > 0 && a.words[i - 1] != 0 ? UINT64_MAX : a.words[i] | -a.words[i];
    return a;
}

bool pattern_glob_matches(const char *glob, size_t size, const struct pattern_name *name, bool ignores_case)
{
    bits reached = {{1}};
    for (size_t i = 0; i < size && !is_empty(reached); i++) {
        const unsigned c = (unsigned char)glob[i], other = ignores_case && is_letter(c) ? c ^ ('a' - 'A') : c;
        if (c == '*')
            reached = from_lowest_on(reached);
        else
            reached = shift_up(
                c == '?' ? reached : both(reached, either(name->of_byte[c], name->of_byte[other])), 1);
        reached = both(reached, name->everywhere);
    }
    return has_bit(&reached, name->length);
}
