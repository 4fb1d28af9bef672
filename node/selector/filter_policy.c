/* Compiles filter policies. Where SNS rejects the same mistake, the reason has its words. */
#include "node/selector/filter_rule.h"
#include "proto/util/memory.h"
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    KEYS_MAX = 5,
    COMBINATIONS_MAX = 150,
    RULES_MAX = 512, /* It also limits the depth of the tree. */
    PATH_MAX_BYTES = 512,
    ASTERISKS_MAX = 8,
};

struct compiler {
    enum filter_scope scope;
    size_t rule_count;
    char path[PATH_MAX_BYTES + 1];
    struct error *error;
};

__attribute__((format(printf, 2, 3))) static bool reject(struct compiler *c, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    error_vset(c->error, ERR_INVALID_SELECTOR, format, arguments);
    va_end(arguments);
    return false;
}

static bool is_simple(struct compiler *c, size_t combinations)
{
    return (c->rule_count <= RULES_MAX && combinations <= COMBINATIONS_MAX) ||
           reject(c, "Filter policy is too complex");
}

/* Prepends an operand to `parent`. */
static struct filter_rule *add(struct compiler *c, struct filter_rule *parent, enum rule_kind kind,
                               const void *text, size_t size)
{
    struct filter_rule *rule = memory_zalloc(sizeof *rule + size);
    rule->kind = kind;
    rule->size = size;
    if (size > 0)
        memcpy(rule->text, text, size);
    rule->next = parent->operands;
    parent->operands = rule;
    c->rule_count++;
    return rule;
}

/* ---- operators ---- */

static bool add_literal(struct compiler *c, struct filter_rule *parent, json_t *value)
{
    if (json_is_string(value)) {
        add(c, parent, RULE_EQUAL, json_string_value(value), json_string_length(value));
    } else if (json_is_number(value)) {
        struct filter_rule *rule = add(c, parent, RULE_RANGE, NULL, 0);
        rule->low = rule->high = filter_number(json_number_value(value));
    } else if (json_is_array(value)) {
        return reject(c, "Match value must be String, number, true, false, or null");
    } else {
        add(c, parent, RULE_CONSTANT, NULL, 0)->constant = json_typeof(value);
    }
    return true;
}

/* The operands end up in reverse order. */
static bool add_wildcard(struct compiler *c, struct filter_rule *parent, const char *pattern, size_t size)
{
    struct filter_rule *rule = add(c, parent, RULE_WILDCARD, NULL, 0);
    char *part = memory_alloc(size + 1);
    size_t used = 0, asterisks = 0;
    bool is_valid = true;
    for (size_t i = 0; i < size && is_valid; i++) {
        if (pattern[i] == '*') {
            is_valid = (used > 0 || i == 0) && ++asterisks <= ASTERISKS_MAX;
            add(c, rule, RULE_EQUAL, part, used);
            used = 0;
            continue;
        }
        if (pattern[i] == '\\')
            is_valid = pattern[++i] == '*' || pattern[i] == '\\';
        part[used++] = pattern[i];
    }
    add(c, rule, RULE_EQUAL, part, used);
    free(part);
    if (asterisks == 0)
        rule->kind = RULE_ANY;
    return is_valid || reject(c,
                              "A wildcard pattern has at most %d asterisks, no consecutive ones, and only "
                              "the escapes \\* and \\\\",
                              ASTERISKS_MAX);
}

static bool is_text_operator(const char *name)
{
    return strcmp(name, "prefix") == 0 || strcmp(name, "suffix") == 0 || strcmp(name, "wildcard") == 0 ||
           strcmp(name, "equals-ignore-case") == 0;
}

static bool add_text_test(struct compiler *c, struct filter_rule *parent, const char *name, json_t *operand)
{
    const char *text = json_string_value(operand);
    size_t size = json_string_length(operand);
    if (text == NULL)
        return reject(c, "%s match pattern must be a string", name);
    if (name[0] == 'w')
        return add_wildcard(c, parent, text, size);
    for (size_t i = 0; name[0] == 'e' && i < size; i++)
        if ((unsigned char)text[i] >= 0x80)
            return reject(c, "%s supports only ASCII here; list the spellings instead", name);
    add(c, parent, name[0] == 'e' ? RULE_CASELESS : name[0] == 'p' ? RULE_PREFIX : RULE_SUFFIX, text, size);
    return true;
}

static bool add_exclusion(struct compiler *c, struct filter_rule *parent, json_t *operand)
{
    struct filter_rule *rule = add(c, parent, RULE_NONE_OF, NULL, 0);
    const char *name = json_object_iter_key(json_object_iter(operand));
    if (json_is_object(operand) && (json_object_size(operand) != 1 || !is_text_operator(name)))
        return reject(c, "Unsupported anything-but pattern: %.64s", name != NULL ? name : "{}");
    json_t *values = name != NULL ? json_object_get(operand, name) : operand;
    size_t count = json_is_array(values) ? json_array_size(values) : 1;
    for (size_t i = 0; i < count; i++) {
        json_t *value = json_is_array(values) ? json_array_get(values, i) : values;
        if (!json_is_string(value) && !json_is_number(value))
            return reject(c, "Value of anything-but must be an array or single string/number value.");
        if (!(name != NULL ? add_text_test(c, rule, name, value) : add_literal(c, rule, value)) ||
            !is_simple(c, 0))
            return false;
    }
    return count > 0 || reject(c, "Empty arrays are not allowed");
}

/* Narrows the range by the comparison at `index` of the list. */
static bool add_bound(struct compiler *c, struct filter_rule *range, json_t *list, size_t index)
{
    const char *sign = json_string_value(json_array_get(list, index));
    json_t *number = json_array_get(list, index + 1);
    if (sign == NULL)
        return reject(c, "Invalid member in numeric match; expected an operator");
    bool is_ordering = (sign[0] == '<' || sign[0] == '>') && (sign[1] == '\0' || strcmp(sign + 1, "=") == 0);
    if (index > 0 && (!is_ordering || sign[0] != '<'))
        return reject(c, "Bad numeric range operator: %.16s", sign);
    if (!is_ordering && strcmp(sign, "=") != 0)
        return reject(c, "Unrecognized numeric range operator: %.16s", sign);
    if (!json_is_number(number))
        return reject(c, "Value of %s must be numeric", sign);
    double bound = filter_number(json_number_value(number)), step = is_ordering && sign[1] == '\0';
    if (index > 0 && json_number_value(number) <= json_number_value(json_array_get(list, 1)))
        return reject(c, "Bottom must be less than top");
    if (sign[0] != '<')
        range->low = bound + step;
    if (sign[0] != '>')
        range->high = bound - step;
    return json_array_size(list) <= index + 2 || (index == 0 && sign[0] == '>') ||
           reject(c, "Too many elements in numeric expression");
}

static bool add_range(struct compiler *c, struct filter_rule *parent, json_t *list)
{
    struct filter_rule *range = add(c, parent, RULE_RANGE, NULL, 0);
    range->low = -INFINITY;
    range->high = INFINITY;
    if (!json_is_array(list))
        return reject(c, "Value of numeric must be an array.");
    return add_bound(c, range, list, 0) && (json_array_size(list) == 2 || add_bound(c, range, list, 2));
}

static bool add_network(struct compiler *c, struct filter_rule *parent, const char *text)
{
    unsigned char address[16];
    const char *slash = text != NULL ? strchr(text, '/') : NULL;
    size_t size = slash != NULL ? filter_address(text, (size_t)(slash - text), address) : 0;
    size_t digits = size > 0 ? strspn(slash + 1, "0123456789") : 0;
    if (digits == 0 || digits > 3 || slash[1 + digits] != '\0' || strtoul(slash + 1, NULL, 10) > 8 * size)
        return reject(c, "Malformed CIDR; expected a network such as 10.0.0.0/24");
    add(c, parent, RULE_NETWORK, address, size)->prefix_bits = (unsigned)strtoul(slash + 1, NULL, 10);
    return true;
}

static bool add_test(struct compiler *c, struct filter_rule *field, json_t *test)
{
    if (!json_is_object(test))
        return add_literal(c, field, test);
    if (json_object_size(test) != 1)
        return reject(c, "Only one key allowed in match expression");
    const char *name = json_object_iter_key(json_object_iter(test));
    json_t *operand = json_object_get(test, name);
    if (is_text_operator(name))
        return add_text_test(c, field, name, operand);
    if (strcmp(name, "anything-but") == 0)
        return add_exclusion(c, field, operand);
    if (strcmp(name, "numeric") == 0)
        return add_range(c, field, operand);
    if (strcmp(name, "cidr") == 0)
        return add_network(c, field, json_string_value(operand));
    if (strcmp(name, "exists") != 0)
        return reject(c, "Unrecognized match type %.64s", name);
    add(c, field, json_is_true(operand) ? RULE_PRESENT : RULE_ABSENT, NULL, 0);
    return json_is_boolean(operand) || reject(c, "exists match pattern must be either true or false.");
}

/* ---- keys ---- */

/* The position in the policy. `combinations` is SNS's measure of complexity: each list multiplies it by its
 * length and its depth, and the branches of "$or" add up. */
struct level {
    struct filter_rule *all;
    size_t path_size, depth;
    size_t *combinations;
};

static bool add_keys(struct compiler *c, json_t *object, struct level level);

/* Otherwise "$or" is an ordinary key. The values of the branches tell them from operators, apart from lists.
 */
static bool is_choice(const char *key, json_t *list)
{
    if (strcmp(key, "$or") != 0 || json_array_size(list) < 2)
        return false;
    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *branch = json_array_get(list, i), *first = json_object_iter_value(json_object_iter(branch));
        if ((!json_is_array(first) && !json_is_object(first)) || json_object_get(branch, "numeric") != NULL ||
            json_object_get(branch, "anything-but") != NULL)
            return false;
    }
    return true;
}

static bool add_choice(struct compiler *c, json_t *branches, struct level level)
{
    struct filter_rule *any = add(c, level.all, RULE_ANY, NULL, 0);
    size_t sum = 0;
    for (size_t i = 0; i < json_array_size(branches); i++) {
        size_t combinations = *level.combinations;
        const struct level branch = {add(c, any, RULE_ALL, NULL, 0), level.path_size, level.depth,
                                     &combinations};
        if (!is_simple(c, 0) || !add_keys(c, json_array_get(branches, i), branch) ||
            !is_simple(c, sum += combinations))
            return false;
    }
    *level.combinations = sum;
    return true;
}

static bool add_key(struct compiler *c, const char *key, json_t *value, struct level level)
{
    size_t end = level.path_size + strlen(key);
    if (end >= PATH_MAX_BYTES)
        return reject(c, "The path of a key has more than %d bytes", PATH_MAX_BYTES - 1);
    strcpy(c->path + level.path_size, key);
    if (json_is_object(value)) {
        c->path[end] = '.';
        if (c->scope == FILTER_ATTRIBUTES)
            return reject(c, "Filter policy scope MessageAttributes does not support nested filter policy");
        if (json_object_size(value) == 0)
            return reject(c, "Empty objects are not allowed");
        return add_keys(c, value, (struct level){level.all, end + 1, level.depth + 1, level.combinations});
    }
    if (!json_is_array(value))
        return reject(c, "\"%.64s\" must be an object or an array", key);
    if (json_array_size(value) == 0)
        return reject(c, "Empty arrays are not allowed");
    struct filter_rule *field = add(c, level.all, RULE_FIELD, c->path, end);
    *level.combinations *= json_array_size(value) * level.depth;
    for (size_t i = 0; i < json_array_size(value); i++)
        if (!is_simple(c, *level.combinations) || !add_test(c, field, json_array_get(value, i)))
            return false;
    return is_simple(c, 0);
}

static bool add_keys(struct compiler *c, json_t *object, struct level level)
{
    const char *key;
    json_t *value;
    if (level.depth == 1 && json_object_size(object) > KEYS_MAX)
        return reject(c, "Filter policy can not have more than %d keys", KEYS_MAX);
    json_object_foreach (object, key, value) {
        if (!(is_choice(key, value) ? add_choice(c, value, level) : add_key(c, key, value, level)))
            return false;
    }
    return true;
}

struct filter_policy *filter_policy_compile(const char *text, size_t size, enum filter_scope scope,
                                            struct error *error)
{
    struct compiler c = {.scope = scope, .error = error};
    if (size > FILTER_POLICY_BYTES_MAX) {
        reject(&c, "Filter policy has more than %d bytes", FILTER_POLICY_BYTES_MAX);
        return NULL;
    }
    struct filter_policy *policy = memory_alloc(sizeof *policy);
    *policy = (struct filter_policy){scope, memory_zalloc(sizeof *policy->root)};
    policy->root->kind = RULE_ALL;
    size_t combinations = 1;
    json_t *object = json_loadb(text, size, JSON_DECODE_INT_AS_REAL, NULL);
    bool is_valid = json_is_object(object)
                        ? add_keys(&c, object, (struct level){policy->root, 0, 1, &combinations})
                        : reject(&c, "failed to parse JSON.");
    json_decref(object);
    if (is_valid)
        return policy;
    filter_policy_destroy(policy);
    return NULL;
}

static void destroy_rules(struct filter_rule *rule)
{
    for (struct filter_rule *next; rule != NULL; rule = next) {
        next = rule->next;
        destroy_rules(rule->operands);
        free(rule);
    }
}

void filter_policy_destroy(struct filter_policy *policy)
{
    if (policy != NULL)
        destroy_rules(policy->root);
    free(policy);
}
