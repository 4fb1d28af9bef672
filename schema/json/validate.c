/* Validates a value against the graph, within limits on steps and depth (decision 50). */
#include "schema/json/internal.h"
#include <math.h>

enum {
    /* One level of a payload can take several nodes, such as a reference to a union of references. */
    NODE_DEPTH_MAX = 5 * SCHEMA_DEPTH_MAX,
    KEYWORD_STEPS = 2,
    BYTES_PER_STEP = 32,
    TAGGED_BRANCHES_MIN = 4,
    TAG_VALUES_MAX = 8, /* For one branch. */
};

/* ---- the tags of unions ---- */

/* Returns the constants to which a branch restricts a tag, or NULL. */
static json_t *tag_values(const struct jschema_node *branch, const char *property)
{
    const struct jschema_node *node = jschema_target(branch);
    if (node != NULL && property != NULL) {
        const struct jschema_entry *entry = jschema_find(&node->properties, property);
        node = entry != NULL ? jschema_target(entry->node) : NULL;
    }
    return node != NULL && json_object_size(node->values) <= TAG_VALUES_MAX ? node->values : NULL;
}

void jschema_tags_close(struct jschema_tags *tags)
{
    json_decref(tags->tagged);
    json_decref(tags->untagged);
    *tags = (struct jschema_tags){0};
}

/* Leaves `tags` empty if the tag does not distinguish most branches. */
static void index_by(struct jschema_task *task, const struct jschema_list *branches, const char *property,
                     struct jschema_tags *tags)
{
    *tags =
        (struct jschema_tags){property, jschema_allocated(json_object()), jschema_allocated(json_array())};
    const char *key;
    json_t *member;
    for (size_t i = 0; i < branches->count && jschema_spend_name(task, NULL, property ? property : ""); i++) {
        json_t *values = tag_values(branches->entries[i].node, property);
        json_t *position = jschema_allocated(json_integer((json_int_t)i));
        if (values == NULL)
            json_array_append(tags->untagged, position);
        json_object_foreach (values, key, member) {
            if (!jschema_spend_name(task, NULL, key))
                break;
            if (json_object_get(tags->tagged, key) == NULL)
                json_object_set_new_nocheck(tags->tagged, key, jschema_allocated(json_array()));
            json_array_append(json_object_get(tags->tagged, key), position);
        }
        json_decref(position);
    }
    size_t distinct = 0;
    json_object_foreach (tags->tagged, key, member)
        distinct += json_array_size(member) == 1;
    if (distinct < branches->count / 2)
        jschema_tags_close(tags);
}

void jschema_tags_find(struct jschema_task *task, const struct jschema_list *branches,
                       struct jschema_tags *tags)
{
    if (branches->count < TAGGED_BRANCHES_MIN)
        return;
    /* A branch without the tag, such as null, usually comes first or last. */
    const struct jschema_node *sample = jschema_target(branches->entries[branches->count / 2].node);
    if (sample == NULL)
        return;
    if (sample->values != NULL) {
        index_by(task, branches, NULL, tags);
        return;
    }
    for (size_t i = 0; i < sample->properties.count && tags->tagged == NULL && task->status == 0; i++) {
        const char *name = sample->properties.entries[i].name;
        if (jschema_spend_name(task, NULL, name) && tag_values(sample, name) != NULL)
            index_by(task, branches, name, tags);
    }
}

/* ---- validation ---- */

/* A value, and how the validation has reached it. */
struct visit {
    struct jschema_task *task;
    struct bytes *key; /* Scratch space for jschema_value_key. */
    json_t *value;
    const struct jschema_path *path;
    unsigned depth;
    bool is_trial; /* A mismatch, such as in one branch of a union, does not make the payload invalid. */
};

/* Records a mismatch unless this is a trial. The result is false. */
#define MISMATCH(v, ...)                                                                                     \
    (!(v)->is_trial && jschema_fail((v)->task, ERR_INVALID_ARGUMENT, (v)->path, __VA_ARGS__))

static bool mismatch_of_property(const struct visit *v, const char *name, const char *message)
{
    const struct jschema_path path = {v->path, name, 0};
    return !v->is_trial && jschema_fail(v->task, ERR_INVALID_ARGUMENT, &path, "%s", message);
}

static bool check(const struct visit *outer, const struct jschema_node *node);

static bool spend(const struct visit *v, size_t steps)
{
    return jschema_spend(v->task, v->path, steps);
}

static bool matches(const struct visit *v, const struct jschema_node *node, json_t *value)
{
    struct visit trial = *v;
    trial.value = value;
    trial.is_trial = true;
    return check(&trial, node);
}

/* Checks a property, or the item at `index` if `name` is NULL. */
static bool check_member(const struct visit *v, const struct jschema_node *node, json_t *value,
                         const char *name, size_t index)
{
    const struct jschema_path path = {v->path, name, index};
    struct visit member = *v;
    member.value = value;
    member.path = &path;
    return check(&member, node);
}

static bool check_type(const struct visit *v, const struct jschema_node *node)
{
    if (node->values != NULL &&
        json_object_get(node->values, jschema_value_key(v->task, v->path, v->value, v->key)) == NULL)
        return MISMATCH(v, "the value is not one that \"enum\" or \"const\" allows");
    if (node->types == 0)
        return MISMATCH(v, "the schema allows no value here");
    if (node->types == TYPE_ANY)
        return true;
    if (!spend(v, KEYWORD_STEPS) || (node->types & jschema_value_type(v->value)))
        return v->task->status == 0;
    char names[80] = "";
    for (unsigned type = 1; type < TYPE_ANY && !v->is_trial; type <<= 1)
        if ((node->types & type) && !(type == TYPE_INTEGER && (node->types & TYPE_FRACTION)))
            strcat(strcat(names, names[0] != 0 ? " or " : ""), jschema_type_name(type));
    return MISMATCH(v, "the value must have the type %s", names);
}

/* Returns a number's value, or the number of characters, items or properties. */
static double measure(const json_t *value)
{
    if (json_is_number(value))
        return json_number_value(value);
    const char *text = json_string_value(value);
    size_t count = json_array_size(value) + json_object_size(value);
    for (size_t i = 0, size = json_string_length(value); i < size; i++)
        count += (text[i] & 0xc0) != 0x80;
    return (double)count;
}

static bool check_bounds(const struct visit *v, const struct jschema_node *node)
{
    for (enum jschema_bound b = 0; b < BOUND_COUNT; b++) {
        const struct jschema_bound_kind *kind = &jschema_bounds[b];
        double limit = node->bounds[b];
        if (isnan(limit) || !(kind->types & jschema_value_type(v->value)))
            continue;
        if (!spend(v, KEYWORD_STEPS + json_string_length(v->value) / BYTES_PER_STEP))
            return false;
        double actual = measure(v->value);
        bool is_exclusive = b == BOUND_EXCLUSIVE_MINIMUM || b == BOUND_EXCLUSIVE_MAXIMUM;
        if (actual == limit ? is_exclusive : (actual > limit) == kind->upper)
            return MISMATCH(v, "the value violates \"%s\": %.15g", kind->keyword, limit);
    }
    return true;
}

static bool check_items(const struct visit *v, const struct jschema_node *node)
{
    const struct jschema_list *prefix = &node->prefix_items;
    size_t count = json_array_size(v->value);
    for (size_t i = 0; i < count && (i < prefix->count || node->items != NULL); i++)
        if (!check_member(v, i < prefix->count ? prefix->entries[i].node : node->items,
                          json_array_get(v->value, i), NULL, i))
            return false;
    if (node->contains == NULL || !json_is_array(v->value))
        return true;
    double found = 0, enough = isinf(node->max_contains) ? node->min_contains : node->max_contains + 1;
    for (size_t i = 0; i < count && found < enough && v->task->status == 0; i++)
        found += matches(v, node->contains, json_array_get(v->value, i));
    if (found > node->max_contains)
        return MISMATCH(v, "more than %.15g items match \"contains\"", node->max_contains);
    return found >= node->min_contains ||
           MISMATCH(v, "too few items match \"contains\", which needs %.15g", node->min_contains);
}

static bool has_property(const struct visit *v, const char *name)
{
    return spend(v, KEYWORD_STEPS + strlen(name) / BYTES_PER_STEP) && json_object_get(v->value, name) != NULL;
}

static bool check_dependents(const struct visit *v, const struct jschema_list *list)
{
    for (size_t i = 0; i < list->count && v->task->status == 0; i++)
        if (has_property(v, list->entries[i].name) && !check(v, list->entries[i].node))
            return false;
    return true;
}

static bool check_required(const struct visit *v, const struct jschema_node *node)
{
    if (!json_is_object(v->value))
        return true;
    for (size_t i = 0; i < node->required.count; i++)
        if (!has_property(v, node->required.entries[i].name))
            return mismatch_of_property(v, node->required.entries[i].name,
                                        "the required property is missing");
    return check_dependents(v, &node->dependent_required) && check_dependents(v, &node->dependent_schemas);
}

static const struct jschema_node *branch_at(const struct jschema_list *branches, const json_t *positions,
                                            size_t i)
{
    return branches->entries[json_integer_value(json_array_get(positions, i))].node;
}

/* Counts the branches that match, up to `enough`. */
static size_t count_matches(const struct visit *v, const struct jschema_list *branches,
                            const struct jschema_tags *tags, size_t enough)
{
    size_t count = 0;
    json_t *tag = tags->property == NULL            ? v->value
                  : has_property(v, tags->property) ? json_object_get(v->value, tags->property)
                                                    : NULL;
    if (tags->tagged == NULL || tag == NULL) {
        for (size_t i = 0; i < branches->count && count < enough && v->task->status == 0; i++)
            count += matches(v, branches->entries[i].node, v->value);
        return count;
    }
    const json_t *selected = json_object_get(tags->tagged, jschema_value_key(v->task, v->path, tag, v->key));
    const json_t *const candidates[] = {selected, tags->untagged};
    for (size_t k = 0; k < 2; k++)
        for (size_t i = 0; i < json_array_size(candidates[k]) && count < enough && v->task->status == 0; i++)
            count += matches(v, branch_at(branches, candidates[k], i), v->value);
    if (count == 0 && json_array_size(selected) == 1 && !v->is_trial)
        check(v, branch_at(branches, selected, 0)); /* Names the offending field. */
    return count;
}

static bool check_union(const struct visit *v, const struct jschema_list *branches,
                        const struct jschema_tags *tags, size_t enough, const char *message)
{
    if (branches->count == 0 || (spend(v, KEYWORD_STEPS) && count_matches(v, branches, tags, enough) == 1))
        return true;
    if (!v->is_trial && v->task->status == 0)
        check(v, jschema_only_branch(branches, jschema_value_type(v->value)));
    return MISMATCH(v, "%s", message);
}

static bool check_combinators(const struct visit *v, const struct jschema_node *node)
{
    for (size_t i = 0; i < node->all_of.count; i++)
        if (!check(v, node->all_of.entries[i].node))
            return false;
    if (!check_union(v, &node->any_of, &node->any_of_tags, 1, "the value matches no schema of \"anyOf\"") ||
        !check_union(v, &node->one_of, &node->one_of_tags, 2,
                     "the value must match exactly one schema of \"oneOf\""))
        return false;
    if (node->negated != NULL && matches(v, node->negated, v->value))
        return MISMATCH(v, "the value matches the schema of \"not\"");
    return node->condition == NULL ||
           check(v, matches(v, node->condition, v->value) ? node->then : node->otherwise);
}

static bool check_unique(const struct visit *v)
{
    json_t *seen = jschema_allocated(json_object());
    size_t i = 0, count = json_array_size(v->value);
    for (; i < count && spend(v, 3); i++) {
        const char *key = jschema_value_key(v->task, v->path, json_array_get(v->value, i), v->key);
        json_object_set_new_nocheck(seen, key, json_null());
        if (json_object_size(seen) == i)
            break;
    }
    json_decref(seen);
    return i == count || MISMATCH(v, "item %zu repeats an earlier one, which \"uniqueItems\" forbids", i);
}

static bool check_property(const struct visit *v, const struct jschema_node *node, const char *name,
                           json_t *value)
{
    size_t size = strlen(name);
    if (!spend(v, 1 + size / BYTES_PER_STEP))
        return false;
    if (node->property_names != NULL) {
        json_t *string = jschema_allocated(json_string_nocheck(name));
        bool is_allowed = matches(v, node->property_names, string);
        json_decref(string);
        if (!is_allowed)
            return mismatch_of_property(v, name, "the name does not match \"propertyNames\"");
    }
    const struct jschema_entry *declared = jschema_find(&node->properties, name);
    bool is_known = declared != NULL;
    if (is_known && !check_member(v, declared->node, value, name, 0))
        return false;
    for (size_t i = 0; i < node->pattern_properties.count; i++) {
        const struct jschema_entry *entry = &node->pattern_properties.entries[i];
        if (!jschema_pattern_matches(v->task, v->path, entry->pattern, name, size))
            continue;
        is_known = true;
        if (!check_member(v, entry->node, value, name, 0))
            return false;
    }
    return is_known || check_member(v, node->additional_properties, value, name, 0);
}

static bool check_content(const struct visit *v, const struct jschema_node *node)
{
    json_t *value = v->value, *member;
    if (json_is_number(value) && node->multiple_of != NULL && !jschema_is_multiple(value, node->multiple_of))
        return MISMATCH(v, "the number is not a multiple of %.15g", json_number_value(node->multiple_of));
    if (json_is_string(value) && node->pattern != NULL &&
        !jschema_pattern_matches(v->task, v->path, node->pattern, json_string_value(value),
                                 json_string_length(value)))
        return MISMATCH(v, "the string does not match the pattern %s", jschema_pattern_text(node->pattern));
    if (json_is_array(value) && node->unique_items)
        return check_unique(v);
    if (node->properties.count + node->pattern_properties.count == 0 && node->additional_properties == NULL &&
        node->property_names == NULL)
        return true;
    const char *name;
    json_object_foreach (value, name, member)
        if (!check_property(v, node, name, member))
            return false;
    return true;
}

/* The result is meaningless once the task has failed. */
static bool check(const struct visit *outer, const struct jschema_node *node)
{
    struct visit v = *outer;
    if (++v.depth > NODE_DEPTH_MAX)
        jschema_fail(v.task, ERR_TOO_LARGE, v.path, "validation nests more than %d schemas", NODE_DEPTH_MAX);
    if (!spend(&v, 2))
        return false;
    return node == NULL ||
           (check_type(&v, node) && check_bounds(&v, node) && check_items(&v, node) &&
            check_required(&v, node) && check_combinators(&v, node) && check_content(&v, node));
}

void jschema_validate(struct jschema_task *task, const struct jschema *schema, json_t *value)
{
    struct bytes key;
    bytes_init(&key);
    check(&(struct visit){.task = task, .key = &key, .value = value}, schema->root);
    bytes_close(&key);
}
