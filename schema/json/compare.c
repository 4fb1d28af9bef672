/* Decides whether a reader accepts the values of a writer, with the rules of
 * docs/reference/schema-formats.md.
 *
 * A reader's node is a conjunction of parts, and each part is a goal of its own. A goal holds if the writer's
 * own keywords imply it, if one schema of its "allOf" does, or if every branch of one of its unions does.
 *
 * A goal is assumed to hold while it is being proved, which ends recursion (Amadio and Cardelli, "Subtyping
 * Recursive Types"). Results are remembered, so shared definitions do not cause exponential work. If a goal
 * fails, the goals that were proved under its assumption are forgotten. */
#include "schema/json/internal.h"
#include <math.h>
#include <search.h>
#include <stdlib.h>

enum { GOAL_DEPTH_MAX = 3 * SCHEMA_DEPTH_MAX, STEPS_PER_GOAL = 12, STEPS_PER_REPORT = 50 };

enum part { PART_KEYWORDS, PART_ALL_OF, PART_ANY_OF, PART_ONE_OF };

/* The claim that a part of the reader accepts the writer's values of some types. It has no padding. */
struct goal {
    const struct jschema_node *reader, *writer;
    enum part part;
    unsigned types;
};

struct result {
    struct goal goal;
    enum { UNKNOWN, HOLDS, FAILS, REPORTED } state;
    struct result *earlier; /* The stack of the results that hold. */
};

struct comparison {
    struct jschema_task task;
    void (*report)(void *data, const struct schema_problem *problem);
    void *data;
    size_t report_count;
    struct jschema_node anything; /* Stands for a NULL writer. */
    void *results;                /* A tsearch tree, ordered by goal. */
    struct result *holding;
    unsigned depth;
};

/* The place of a check, and whether it reports its failures or only returns them. */
struct place {
    struct comparison *c;
    const struct jschema_path *path;
    bool reports;
};

#define INSIDE(at, name, index)                                                                              \
    ((struct place){(at).c, &(struct jschema_path){(at).path, name, index}, (at).reports})

static bool prove(struct place at, struct goal goal);

static struct place silent(struct place at)
{
    at.reports = false;
    return at;
}

static bool spend(struct place at, size_t steps)
{
    return jschema_spend(&at.c->task, at.path, steps);
}

static bool spend_name(struct place at, const char *name)
{
    return jschema_spend_name(&at.c->task, at.path, name);
}

/* Reports a broken rule and returns false. */
__attribute__((format(printf, 3, 4))) static bool broken(struct place at, const char *rule,
                                                         const char *format, ...)
{
    if (!at.reports || !spend(at, STEPS_PER_REPORT + at.c->depth))
        return false;
    struct schema_problem problem;
    va_list arguments;
    va_start(arguments, format);
    jschema_describe(&problem, ERR_INCOMPATIBLE_SCHEMA, at.path, format, arguments);
    va_end(arguments);
    problem.rule = rule;
    at.c->report_count++;
    at.c->report(at.c->data, &problem);
    return false;
}

static bool accepts_types(struct place at, const struct jschema_node *r, const struct jschema_node *w,
                          unsigned types)
{
    r = jschema_target(r);
    if (r == NULL)
        return true;
    const bool present[] = {r->constrains, r->all_of.count > 0, r->any_of.count > 0, r->one_of.count > 0};
    bool ok = true;
    for (enum part part = PART_KEYWORDS; part <= PART_ONE_OF; part++)
        if (present[part])
            ok &= prove(at, (struct goal){r, w, part, types});
    return ok;
}

static bool accepts(struct place at, const struct jschema_node *r, const struct jschema_node *w)
{
    return accepts_types(at, r, w, TYPE_ANY);
}

static bool is_open(const struct jschema_node *node)
{
    return jschema_target(node) == NULL;
}

static bool is_closed(const struct jschema_node *node)
{
    return !is_open(node) && jschema_target(node)->types == 0;
}

static bool check_values(struct place at, const struct jschema_node *r, const struct jschema_node *w,
                         unsigned types)
{
    if (r->values == NULL || (types == TYPE_NULL && w->values == NULL))
        return true;
    if (w->values == NULL)
        return broken(at, "ENUM_ARRAY_NARROWED",
                      "only the reader limits the values with \"enum\" or \"const\"");
    const char *key;
    json_t *value;
    json_object_foreach (w->values, key, value)
        if (!spend_name(at, key) || ((jschema_value_type(value) & types) && !json_object_get(r->values, key)))
            return broken(at,
                          json_object_size(r->values) < json_object_size(w->values) ? "ENUM_ARRAY_NARROWED"
                                                                                    : "ENUM_ARRAY_CHANGED",
                          "the reader does not allow the value %s", key);
    return true;
}

/* Returns true if the writer respects the reader's bound. A comparison with an absent bound is false. */
static bool implies_bound(const struct jschema_node *w, enum jschema_bound bound, double limit)
{
    const double *b = w->bounds;
    switch (bound) {
    case BOUND_MINIMUM:
        return b[bound] >= limit || b[BOUND_EXCLUSIVE_MINIMUM] >= limit;
    case BOUND_MAXIMUM:
        return b[bound] <= limit || b[BOUND_EXCLUSIVE_MAXIMUM] <= limit;
    case BOUND_EXCLUSIVE_MINIMUM:
        return b[bound] >= limit || b[BOUND_MINIMUM] > limit;
    case BOUND_EXCLUSIVE_MAXIMUM:
        return b[bound] <= limit || b[BOUND_MAXIMUM] < limit;
    default:
        return jschema_bounds[bound].upper ? b[bound] <= limit : limit == 0 || b[bound] >= limit;
    }
}

static bool check_bounds(struct place at, const struct jschema_node *r, const struct jschema_node *w,
                         unsigned types)
{
    bool ok = true;
    for (enum jschema_bound i = 0; i < BOUND_COUNT; i++) {
        const struct jschema_bound_kind *kind = &jschema_bounds[i];
        if (!(kind->types & types) || isnan(r->bounds[i]) || implies_bound(w, i, r->bounds[i]))
            continue;
        if (isnan(w->bounds[i]))
            ok = broken(at, kind->rule_added, "only the reader has \"%s\"", kind->keyword);
        else
            ok = broken(at, kind->rule_narrowed, "\"%s\" is %.15g in the reader but %.15g in the writer",
                        kind->keyword, r->bounds[i], w->bounds[i]);
    }
    return ok;
}

static bool check_multiple(struct place at, const json_t *r, const json_t *w)
{
    if (w == NULL)
        return broken(at, "MULTIPLE_OF_ADDED", "only the reader has \"multipleOf\"");
    return jschema_is_multiple(w, r) ||
           broken(at, jschema_is_multiple(r, w) ? "MULTIPLE_OF_EXPANDED" : "MULTIPLE_OF_CHANGED",
                  "the reader's \"multipleOf\" does not divide the writer's");
}

static bool check_pattern(struct place at, const struct jschema_pattern *r, const struct jschema_pattern *w)
{
    if (w == NULL)
        return broken(at, "PATTERN_ADDED", "only the reader has a pattern");
    return strcmp(jschema_pattern_text(r), jschema_pattern_text(w)) == 0 ||
           broken(at, "PATTERN_CHANGED", "the reader has another pattern than the writer");
}

/* The rules for the properties of objects and the items of tuples differ only in their names. */
struct content_rules {
    const char *noun, *added_to_open, *added_uncovered, *removed_from_closed, *removed_uncovered, *closed,
        *narrowed;
};

#define CONTENT_RULES(noun, one, many)                                                                       \
    {                                                                                                        \
        noun, one "_ADDED_TO_OPEN_CONTENT_MODEL", one "_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",  \
            one "_REMOVED_FROM_CLOSED_CONTENT_MODEL",                                                        \
            one "_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL", "ADDITIONAL_" many "_REMOVED",       \
            "ADDITIONAL_" many "_NARROWED"                                                                   \
    }
static const struct content_rules property_rules = CONTENT_RULES("property", "PROPERTY", "PROPERTIES");
static const struct content_rules item_rules = CONTENT_RULES("item", "ITEM", "ITEMS");

static bool check_added(struct place at, const struct content_rules *rules, const struct jschema_node *r,
                        const struct jschema_node *w)
{
    return accepts(silent(at), r, w) || broken(at, is_open(w) ? rules->added_to_open : rules->added_uncovered,
                                               "only the reader declares this %s, and the writer allows "
                                               "other values for it as an additional %s",
                                               rules->noun, rules->noun);
}

static bool check_removed(struct place at, const struct content_rules *rules, const struct jschema_node *r,
                          const struct jschema_node *w)
{
    return accepts(silent(at), r, w) ||
           broken(at, is_closed(r) ? rules->removed_from_closed : rules->removed_uncovered,
                  "the writer declares this %s, and the reader does not accept it as an additional %s",
                  rules->noun, rules->noun);
}

static bool check_additional(struct place at, const struct content_rules *rules, const struct jschema_node *r,
                             const struct jschema_node *w)
{
    if (!is_closed(r) && !is_open(w))
        return accepts(at, r, w);
    return accepts(silent(at), r, w) ||
           broken(at, is_closed(r) ? rules->closed : rules->narrowed,
                  "the writer allows an additional %s that the reader does not", rules->noun);
}

static bool implies_contains(struct place at, const struct jschema_node *r, const struct jschema_node *w)
{
    return (r->min_contains == 0 || (w->contains != NULL && w->min_contains >= r->min_contains &&
                                     accepts(silent(at), r->contains, w->contains))) &&
           (isinf(r->max_contains) || (w->contains != NULL && w->max_contains <= r->max_contains &&
                                       accepts(silent(at), w->contains, r->contains)));
}

static bool check_array(struct place at, const struct jschema_node *r, const struct jschema_node *w)
{
    const struct jschema_list *read = &r->prefix_items, *written = &w->prefix_items;
    bool ok = true;
    for (size_t i = 0; (i < read->count || i < written->count) && spend(at, 1); i++) {
        struct place item = INSIDE(at, NULL, i);
        if (i >= written->count)
            ok &= check_added(item, &item_rules, read->entries[i].node, w->items);
        else if (i >= read->count)
            ok &= check_removed(item, &item_rules, r->items, written->entries[i].node);
        else
            ok &= accepts(item, read->entries[i].node, written->entries[i].node);
    }
    ok &= check_additional(INSIDE(at, NULL, SIZE_MAX), &item_rules, r->items, w->items);
    if (r->unique_items && !w->unique_items)
        ok = broken(at, "UNIQUE_ITEMS_ADDED", "only the reader requires unique items");
    if (r->contains != NULL && !implies_contains(at, r, w))
        ok = broken(at, "CONTAINS_NARROWED", "the writer does not guarantee the reader's \"contains\"");
    return ok;
}

static bool matches(struct place at, const struct jschema_entry *pattern, const char *name)
{
    return spend_name(at, name) &&
           jschema_pattern_matches(&at.c->task, at.path, pattern->pattern, name, strlen(name));
}

/* Returns a schema that applies to a property that the node does not declare. */
static const struct jschema_node *undeclared(struct place at, const struct jschema_node *node,
                                             const char *name)
{
    for (size_t i = 0; i < node->pattern_properties.count; i++)
        if (matches(at, &node->pattern_properties.entries[i], name))
            return node->pattern_properties.entries[i].node;
    return node->additional_properties;
}

static bool check_properties(struct place at, const struct jschema_node *r, const struct jschema_node *w)
{
    bool ok = true;
    for (size_t i = 0; i < r->properties.count && spend_name(at, r->properties.entries[i].name); i++) {
        const struct jschema_entry *read = &r->properties.entries[i];
        const struct jschema_entry *written = jschema_find(&w->properties, read->name);
        struct place property = INSIDE(at, read->name, 0);
        if (written != NULL)
            ok &= accepts(property, read->node, written->node);
        else
            ok &= check_added(property, &property_rules, read->node, undeclared(at, w, read->name));
    }
    for (size_t i = 0; i < w->properties.count && spend_name(at, w->properties.entries[i].name); i++) {
        const struct jschema_entry *written = &w->properties.entries[i];
        if (jschema_find(&r->properties, written->name) == NULL)
            ok &= check_removed(INSIDE(at, written->name, 0), &property_rules,
                                undeclared(at, r, written->name), written->node);
    }
    return check_additional(INSIDE(at, "*", 0), &property_rules, r->additional_properties,
                            w->additional_properties) &&
           ok;
}

static bool check_new_pattern(struct place at, const struct jschema_entry *read, const struct jschema_node *w)
{
    bool ok = check_added(INSIDE(at, read->name, 0), &property_rules, read->node, w->additional_properties);
    for (size_t i = 0; i < w->properties.count; i++) {
        const struct jschema_entry *written = &w->properties.entries[i];
        if (matches(at, read, written->name))
            ok &= accepts(INSIDE(at, written->name, 0), read->node, written->node);
    }
    return ok;
}

/* Patterns with different texts are taken to match different names. */
static bool check_pattern_properties(struct place at, const struct jschema_node *r,
                                     const struct jschema_node *w)
{
    const struct jschema_list *read = &r->pattern_properties, *written = &w->pattern_properties;
    bool ok = true;
    for (size_t i = 0; i < read->count && spend_name(at, read->entries[i].name); i++) {
        const struct jschema_entry *entry = &read->entries[i], *same = jschema_find(written, entry->name);
        ok &= same != NULL ? accepts(INSIDE(at, entry->name, 0), entry->node, same->node)
                           : check_new_pattern(at, entry, w);
    }
    for (size_t i = 0; i < written->count && spend_name(at, written->entries[i].name); i++) {
        const struct jschema_entry *entry = &written->entries[i];
        if (jschema_find(read, entry->name) == NULL)
            ok &= check_removed(INSIDE(at, entry->name, 0), &property_rules, r->additional_properties,
                                entry->node);
    }
    return ok;
}

static bool check_required(struct place at, const struct jschema_node *r, const struct jschema_node *w)
{
    bool ok = true;
    for (size_t i = 0; i < r->required.count && spend_name(at, r->required.entries[i].name); i++) {
        const char *name = r->required.entries[i].name;
        const struct jschema_entry *property = jschema_find(&r->properties, name);
        if (jschema_find(&w->required, name) != NULL || (property != NULL && property->node->has_default))
            continue;
        bool unopen = jschema_find(&w->properties, name) == NULL && !is_open(w->additional_properties);
        ok = broken(INSIDE(at, name, 0),
                    unopen ? "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL" : "REQUIRED_ATTRIBUTE_ADDED",
                    "only the reader requires this property; make it optional or give it a default");
    }
    return ok;
}

static bool check_dependencies(struct place at, const struct jschema_list *r, const struct jschema_list *w,
                               const char *added, const char *narrowed)
{
    bool ok = true;
    for (size_t i = 0; i < r->count && spend_name(at, r->entries[i].name); i++) {
        const struct jschema_entry *read = &r->entries[i], *written = jschema_find(w, read->name);
        /* A name occurs twice if a schema has the keywords of two drafts. */
        if (i < w->count && strcmp(w->entries[i].name, read->name) == 0)
            written = &w->entries[i];
        if (!accepts_types(silent(at), read->node, written != NULL ? written->node : NULL, TYPE_OBJECT))
            ok = broken(INSIDE(at, read->name, 0), written != NULL ? narrowed : added,
                        "if this property is present, the reader requires more than the writer");
    }
    return ok;
}

static bool check_object(struct place at, const struct jschema_node *r, const struct jschema_node *w)
{
    bool ok = check_properties(at, r, w);
    ok &= check_pattern_properties(at, r, w);
    ok &= check_required(at, r, w);
    ok &= check_dependencies(at, &r->dependent_required, &w->dependent_required, "DEPENDENCY_ARRAY_ADDED",
                             "DEPENDENCY_ARRAY_EXTENDED");
    ok &= check_dependencies(at, &r->dependent_schemas, &w->dependent_schemas, "DEPENDENCY_SCHEMA_ADDED",
                             "DEPENDENCY_SCHEMA_NARROWED");
    if (!accepts_types(silent(at), r->property_names, w->property_names, TYPE_STRING))
        ok = broken(at, "PROPERTY_NAMES_NARROWED", "the reader's \"propertyNames\" allows fewer names");
    return ok;
}

static bool check_condition(struct place at, const struct jschema_node *r, const struct jschema_node *w,
                            unsigned types)
{
    if (w->condition == NULL || !accepts(silent(at), r->condition, w->condition) ||
        !accepts(silent(at), w->condition, r->condition))
        return broken(at, "CONDITION_CHANGED", "the writer does not have the reader's \"if\"");
    bool ok = accepts_types(at, r->then, w->then, types);
    return accepts_types(at, r->otherwise, w->otherwise, types) && ok;
}

/* The meaning of such a keyword can depend on everything next to it, so the two nodes must be equivalent. */
static bool check_unenforced(struct place at, const struct jschema_node *r, const struct jschema_node *w,
                             unsigned types)
{
    const char *keyword = json_object_iter_key(json_object_iter(r->unenforced));
    struct bytes read = {0}, written = {0};
    bool is_same = w->unenforced != NULL &&
                   strcmp(jschema_value_key(&at.c->task, at.path, r->unenforced, &read),
                          jschema_value_key(&at.c->task, at.path, w->unenforced, &written)) == 0;
    bytes_close(&read);
    bytes_close(&written);
    return (is_same && accepts_types(silent(at), w, r, types)) ||
           broken(at, "UNSUPPORTED_KEYWORD_CHANGED",
                  "\"%s\" cannot be compared here, so this part of the schema must not change", keyword);
}

static bool check_keywords(struct place at, const struct jschema_node *r, const struct jschema_node *w,
                           unsigned types)
{
    if (types & ~r->types)
        return broken(at, types & r->types ? "TYPE_NARROWED" : "TYPE_CHANGED",
                      "the writer allows the type %s, and the reader does not",
                      jschema_type_name(types & ~r->types));
    bool ok = check_values(at, r, w, types);
    ok &= check_bounds(at, r, w, types);
    if ((types & TYPE_NUMBER) && r->multiple_of != NULL)
        ok &= check_multiple(at, r->multiple_of, w->multiple_of);
    if ((types & TYPE_STRING) && r->pattern != NULL)
        ok &= check_pattern(at, r->pattern, w->pattern);
    if (types & TYPE_ARRAY)
        ok &= check_array(at, r, w);
    if (types & TYPE_OBJECT)
        ok &= check_object(at, r, w);
    if (r->negated != NULL &&
        (w->negated == NULL || !accepts_types(silent(at), w->negated, r->negated, types)))
        ok = broken(at, "NOT_TYPE_EXTENDED", "the reader's \"not\" excludes more than the writer's");
    if (r->condition != NULL)
        ok &= check_condition(at, r, w, types);
    if (r->unenforced != NULL)
        ok &= check_unenforced(at, r, w, types);
    return ok;
}

/* Looks for an accepting branch for each type, so that a union can replace an array of types. */
static bool check_union(struct place at, const struct jschema_list *branches, const struct jschema_node *w,
                        unsigned types)
{
    for (unsigned type = 1; type < TYPE_ANY; type <<= 1) {
        bool found = !(types & type);
        for (size_t i = 0; !found && i < branches->count && spend(at, 1); i++)
            found = accepts_types(silent(at), branches->entries[i].node, w, type);
        if (found)
            continue;
        const struct jschema_node *only = at.reports ? jschema_only_branch(branches, type) : NULL;
        if (only != NULL)
            return accepts_types(at, only, w, type);
        return broken(at, "SUM_TYPE_NARROWED",
                      "no branch of the reader's union accepts the writer's %s values",
                      jschema_type_name(type));
    }
    return true;
}

static bool prove_directly(struct place at, struct goal g)
{
    if (g.part == PART_KEYWORDS)
        return check_keywords(at, g.reader, g.writer, g.types);
    if (g.part != PART_ALL_OF)
        return check_union(at, g.part == PART_ANY_OF ? &g.reader->any_of : &g.reader->one_of, g.writer,
                           g.types);
    bool ok = true;
    for (size_t i = 0; i < g.reader->all_of.count && spend(at, 1); i++)
        ok &= accepts_types(at, g.reader->all_of.entries[i].node, g.writer, g.types);
    return ok;
}

static bool prove_for(struct place at, struct goal goal, const struct jschema_node *writer)
{
    goal.writer = writer;
    return prove(at, goal);
}

static bool prove_for_all(struct place at, struct goal goal, const struct jschema_list *branches)
{
    bool ok = true;
    for (size_t i = 0; i < branches->count && (ok || at.reports) && spend(at, 1); i++)
        ok &= prove_for(at, goal, branches->entries[i].node);
    return ok && branches->count > 0;
}

/* Returns true if the branches of the writer's "anyOf" may overlap where the reader forbids that. */
static bool may_overlap(struct goal goal)
{
    return goal.part == PART_ONE_OF && goal.writer->any_of.count > 1;
}

static bool search(struct place at, struct goal goal)
{
    const struct jschema_node *w = goal.writer;
    if (prove_for_all(at, goal, &w->one_of) || (!may_overlap(goal) && prove_for_all(at, goal, &w->any_of)) ||
        prove_directly(at, goal))
        return true;
    for (size_t i = 0; i < w->all_of.count && spend(at, 1); i++)
        if (prove_for(at, goal, w->all_of.entries[i].node))
            return true;
    return false;
}

/* Reports why a goal fails, by repeating the attempt that fits the writer's shape best. */
static void explain(struct place at, struct goal goal)
{
    const struct jschema_node *w = goal.writer;
    if (goal.part == PART_ALL_OF || (goal.part == PART_KEYWORDS && w->constrains))
        prove_directly(at, goal);
    else if (w->one_of.count > 0)
        prove_for_all(at, goal, &w->one_of);
    else if (may_overlap(goal))
        broken(at, "COMBINED_TYPE_CHANGED", "the reader has \"oneOf\" where the writer has \"anyOf\"");
    else if (w->any_of.count > 0)
        prove_for_all(at, goal, &w->any_of);
    else if (w->all_of.count > 0)
        broken(at, "PRODUCT_TYPE_EXTENDED",
               "no schema of the writer's \"allOf\" guarantees what the reader requires");
    else
        prove_directly(at, goal);
}

static int compare_goals(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct goal));
}

static struct result *result_of(struct comparison *c, struct goal goal)
{
    struct result key = {.goal = goal};
    struct result **slot = jschema_allocated(tsearch(&key, &c->results, compare_goals));
    if (*slot == &key)
        *slot = memcpy(jschema_allocated(malloc(sizeof key)), &key, sizeof key);
    return *slot;
}

static void decide(struct place at, struct result *result)
{
    struct comparison *c = at.c;
    result->state = HOLDS;
    result->earlier = c->holding;
    c->holding = result;
    if (search(silent(at), result->goal))
        return;
    for (; c->holding != result->earlier; c->holding = c->holding->earlier)
        c->holding->state = UNKNOWN;
    result->state = FAILS;
}

static bool prove(struct place at, struct goal goal)
{
    struct comparison *c = at.c;
    if (c->depth == GOAL_DEPTH_MAX)
        jschema_fail(&c->task, ERR_TOO_LARGE, at.path, "the comparison nests more than %d schemas",
                     GOAL_DEPTH_MAX);
    if (!spend(at, STEPS_PER_GOAL))
        return false;
    goal.writer = is_open(goal.writer) ? &c->anything : jschema_target(goal.writer);
    goal.types &= goal.writer->types;
    if (goal.types == 0)
        return true;

    struct result *result = result_of(c, goal);
    c->depth++;
    if (result->state == UNKNOWN)
        decide(at, result);
    if (result->state == FAILS && at.reports) {
        result->state = REPORTED;
        explain(at, goal);
    }
    c->depth--;
    return result->state == HOLDS;
}

int jschema_compare(const void *reader, const void *writer,
                    void (*report)(void *data, const struct schema_problem *problem), void *data,
                    struct schema_work *work)
{
    const struct jschema *r = reader, *w = writer;
    struct comparison c = {.task.work = work, .report = report, .data = data, .anything.types = TYPE_ANY};
    for (int i = 0; i < BOUND_COUNT; i++)
        c.anything.bounds[i] = NAN;
    const struct place root = {&c, NULL, true};
    /* The caller sees only reports, so a failure must have one even if its explanation ran in a circle. */
    if (!accepts(root, r->root, w->root) && c.report_count == 0)
        broken(root, "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
               "the reader does not accept all values of the writer");

    tdestroy(c.results, free);
    return c.task.status;
}
