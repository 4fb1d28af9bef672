#include "node/api/definitions/definitions.h"
#include "proto/queue/settings.h"
#include "proto/util/memory.h"

#include <jansson.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

/* The memory outside the arena: the lists of a set, and the steps and changes of a plan. */
enum { DEFINITION_BYTES = 256, PROPERTY_BYTES = 64 };

/* ---- building a set ---- */

void definitions_init(struct definitions *set)
{
    *set = (struct definitions){0};
    arena_init(&set->arena, SIZE_MAX / 2);
}

static void close_definition(struct definition *d)
{
    free(d->properties);
    free(d->schema.references);
}

void definitions_close(struct definitions *set)
{
    for (size_t i = 0; i < set->count; i++)
        close_definition(set->items[i]);
    free(set->items);
    json_decref(set->findings);
    arena_close(&set->arena);
}

static void *allocate(struct definitions *set, size_t size)
{
    const size_t before = set->arena.allocated_bytes;
    void *memory = memory_checked(arena_alloc(&set->arena, size));
    (void)allowance_take(set->allowance, set->arena.allocated_bytes - before);
    return memory;
}

const char *definitions_copy(struct definitions *set, const char *text, size_t size)
{
    char *result = allocate(set, size + 1);
    result[size] = 0;
    return size > 0 ? memcpy(result, text, size) : result;
}

struct amqp_text definitions_copy_bytes(struct definitions *set, const void *data, size_t size)
{
    return (struct amqp_text){size > 0 ? memcpy(allocate(set, size), data, size) : NULL, size};
}

static const char *copy(struct definitions *set, const char *text)
{
    return text != NULL ? definitions_copy(set, text, strlen(text)) : NULL;
}

struct definition *definitions_add(struct definitions *set, enum definition_kind kind, const char *vhost,
                                   const char *name, size_t line)
{
    if (set->count == set->capacity) {
        set->capacity = 2 * set->capacity + 16;
        set->items = memory_checked(reallocarray(set->items, set->capacity, sizeof(*set->items)));
    }
    struct definition *d = allocate(set, sizeof(*d));
    (void)allowance_take(set->allowance, DEFINITION_BYTES);
    *d = (struct definition){.kind = kind, .vhost = copy(set, vhost), .name = copy(set, name), .line = line};
    return set->items[set->count++] = d;
}

static void add_to_list(struct definitions *set, struct property **list, size_t *count, struct property p)
{
    (void)allowance_take(set->allowance, PROPERTY_BYTES);
    *list = memory_checked(reallocarray(*list, *count + 1, sizeof(**list)));
    (*list)[(*count)++] = (struct property){copy(set, p.name), copy(set, p.value), p.line, p.is_secret};
}

void definitions_add_property(struct definitions *set, struct definition *d, struct property property)
{
    add_to_list(set, &d->properties, &d->property_count, property);
}

void definitions_add_reference(struct definitions *set, struct definition *d, struct property reference)
{
    add_to_list(set, &d->schema.references, &d->schema.reference_count, reference);
}

const char *definitions_format(struct definitions *set, const char *format, ...)
{
    char *text;
    va_list arguments;
    va_start(arguments, format);
    if (vasprintf(&text, format, arguments) < 0)
        abort();
    va_end(arguments);
    const char *result = copy(set, text);
    free(text);
    return result;
}

struct definition *definitions_add_rule(struct definitions *set, const struct acl *rule, size_t line)
{
    struct definition *d = definitions_add(set, KIND_ACL, DEFAULT_VHOST, rule->name, line);
    d->rule = *rule;
    d->rule.name = d->name;
    d->rule.principal = copy(set, rule->principal);
    d->rule.host = copy(set, rule->host);
    return d;
}

bool definitions_cover(const struct definitions *set, enum definition_kind kind, bool even_if_empty)
{
    for (size_t i = 0; i < set->count; i++)
        if (set->items[i]->kind == kind)
            return true;
    return even_if_empty && (set->sections >> kind & 1) != 0;
}

void definitions_remove_section(struct definitions *set, enum definition_kind kind)
{
    size_t kept = 0;
    for (size_t i = 0; i < set->count; i++) {
        if (set->items[i]->kind == kind)
            close_definition(set->items[i]);
        else
            set->items[kept++] = set->items[i];
    }
    set->count = kept;
    set->sections &= ~(1u << kind);
}

/* ---- order ---- */

static int compare_text(const char *a, const char *b)
{
    return a == NULL || b == NULL ? (a != NULL) - (b != NULL) : strcmp(a, b);
}

static int compare_properties(const void *left, const void *right)
{
    const struct property *a = left, *b = right;
    return strcmp(a->name, b->name);
}

static int compare_bindings(const struct definition *a, const struct definition *b)
{
    int order = (int)a->destination.kind - (int)b->destination.kind;
    order = order != 0 ? order : strcmp(a->destination.name, b->destination.name);
    order = order != 0 ? order : strcmp(a->destination.routing_key, b->destination.routing_key);
    order = order != 0 ? order : (int)a->property_count - (int)b->property_count;
    for (size_t i = 0; order == 0 && i < a->property_count; i++) {
        order = strcmp(a->properties[i].name, b->properties[i].name);
        order = order != 0 ? order : compare_text(a->properties[i].value, b->properties[i].value);
    }
    return order != 0 ? order : a->is_inexact - b->is_inexact;
}

/* The operation comes last, so that the rules of one entry of the file are adjacent. */
static int compare_rules(const struct acl *a, const struct acl *b)
{
    int order = strcmp(a->principal, b->principal);
    order = order != 0 ? order : (int)a->resource - (int)b->resource;
    order = order != 0 ? order : strcmp(a->name, b->name);
    order = order != 0 ? order : (int)a->pattern - (int)b->pattern;
    order = order != 0 ? order : strcmp(a->host, b->host);
    order = order != 0 ? order : (int)b->permission - (int)a->permission;
    return order != 0 ? order : (int)a->operation - (int)b->operation;
}

/* ACLs come last, because a new rule may take away the rights that the other definitions need. */
static int phase_of(const struct definition *d)
{
    if (!definition_has_vhost(d))
        return d->kind < KIND_VHOST ? 0 : 3;
    return strcmp(d->vhost, DEFAULT_VHOST) == 0 ? 1 : 2;
}

int definition_compare(const struct definition *a, const struct definition *b)
{
    int order = phase_of(a) - phase_of(b);
    order = order != 0 ? order : strcmp(a->vhost, b->vhost);
    order = order != 0 ? order : (int)a->kind - (int)b->kind;
    if (order == 0 && a->kind == KIND_ACL)
        return compare_rules(&a->rule, &b->rule);
    order = order != 0 ? order : strcmp(a->name, b->name);
    return order == 0 && a->kind == KIND_BINDING ? compare_bindings(a, b) : order;
}

static int compare_items(const void *a, const void *b)
{
    return definition_compare(*(const struct definition *const *)a, *(const struct definition *const *)b);
}

void definitions_sort(struct definitions *set)
{
    for (size_t i = 0; i < set->count; i++) {
        struct definition *d = set->items[i];
        if (d->property_count > 0)
            qsort(d->properties, d->property_count, sizeof(*d->properties), compare_properties);
    }
    if (set->count > 0)
        qsort(set->items, set->count, sizeof(*set->items), compare_items);
}

size_t definitions_lower_bound(const struct definitions *set, const struct definition *key)
{
    size_t low = 0, high = set->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (definition_compare(set->items[middle], key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

struct definition *definitions_find(const struct definitions *set, const struct definition *key)
{
    size_t i = definitions_lower_bound(set, key);
    return i < set->count && definition_compare(set->items[i], key) == 0 ? set->items[i] : NULL;
}

struct definition *definitions_find_name(const struct definitions *set, enum definition_kind kind,
                                         const char *vhost, const char *name)
{
    return definitions_find(set, &(struct definition){.kind = kind, .vhost = vhost, .name = name});
}

/* ---- one definition ---- */

static const struct property *find_property(const struct definition *d, const char *name)
{
    for (size_t i = 0; i < d->property_count; i++)
        if (strcmp(d->properties[i].name, name) == 0)
            return &d->properties[i];
    return NULL;
}

const char *definition_get(const struct definition *d, const char *name)
{
    const struct property *p = find_property(d, name);
    return p != NULL ? p->value : NULL;
}

bool definition_hides(const struct definition *d, const char *name)
{
    const struct property *p = find_property(d, name);
    return p != NULL &&
           (p->is_secret || (d->kind == KIND_QUEUE && queue_setting_needs_encryption(name, p->value)));
}

bool definition_is_from_variable(const struct definition *d, const char *name)
{
    const struct property *p = find_property(d, name);
    return p != NULL && p->is_secret;
}

bool definition_has_vhost(const struct definition *d)
{
    return d->kind >= KIND_VHOST && d->kind <= KIND_OPERATOR_POLICY;
}

uint32_t definition_number(const struct definition *d, const char *name)
{
    const char *value = definition_get(d, name);
    return value != NULL ? (uint32_t)strtoul(value, NULL, 10) : 0;
}

size_t definition_line(const struct definition *d, const char *name)
{
    const struct property *p = find_property(d, name);
    return p != NULL ? p->line : d->line;
}

const char *definition_kind_name(enum definition_kind kind)
{
    static const char *const names[] = {"schema", "topic",   "vhost",     "exchange",
                                        "queue",  "binding", "policy",    "operator-policy",
                                        "user",   "acl",     "permission"};
    return names[kind];
}

bool definition_is_predefined(const struct definition *d)
{
    static const char *const names[] = {"amq.direct", "amq.fanout", "amq.headers", "amq.match", "amq.topic"};
    for (size_t i = 0; d->kind == KIND_EXCHANGE && i < COUNT_OF(names); i++)
        if (strcmp(d->name, names[i]) == 0)
            return true;
    return false;
}

bool definition_name_is_reserved(const char *name)
{
    return strncmp(name, "amq.", strlen("amq.")) == 0;
}

/* ---- text ---- */

static bool is_utf8(const char *text)
{
    json_t *string = json_string(text != NULL ? text : "");
    bool is_valid = string != NULL;
    json_decref(string);
    return is_valid;
}

bool definition_is_text(const struct definition *d)
{
    bool is_valid = is_utf8(d->name) && is_utf8(d->destination.name) && is_utf8(d->destination.routing_key);
    for (size_t i = 0; is_valid && i < d->property_count; i++)
        is_valid = is_utf8(d->properties[i].name) && is_utf8(d->properties[i].value);
    return is_valid;
}

/* Appends as much of the text as fits. */
__attribute__((format(printf, 2, 3))) static void append(char out[DEFINITION_TEXT_SIZE], const char *format,
                                                         ...)
{
    size_t used = strlen(out);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out + used, DEFINITION_TEXT_SIZE - used, format, arguments);
    va_end(arguments);
}

static void append_binding(char out[DEFINITION_TEXT_SIZE], const struct definition *d)
{
    append(out, "%s -> %s %s", d->name, definition_kind_name(d->destination.kind), d->destination.name);
    if (d->destination.routing_key[0] != 0)
        append(out, ", key %s", d->destination.routing_key);
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        append(out, ", %s%s%s", p->name, p->value != NULL ? "=" : "", p->value != NULL ? p->value : "");
    }
}

static void append_rule(char out[DEFINITION_TEXT_SIZE], const struct acl *rule)
{
    append(out, "%s %s%s to %s %s", acl_permission_name(rule->permission),
           acl_role_of(rule->principal) != NULL ? "role " : "", rule->principal + strlen(ACL_USER_PREFIX),
           acl_operation_name(rule->operation), acl_resource_name(rule->resource));
    if (rule->resource != ACL_CLUSTER)
        append(out, " %s%s", rule->pattern == ACL_PREFIXED ? "prefix " : "", rule->name);
    if (strcmp(rule->host, ACL_WILDCARD) != 0)
        append(out, " from %s", rule->host);
}

const char *definition_label(const struct definition *d, char out[DEFINITION_TEXT_SIZE])
{
    out[0] = 0;
    if (d->kind == KIND_BINDING)
        append_binding(out, d);
    else if (d->kind == KIND_ACL)
        append_rule(out, &d->rule);
    else
        append(out, "%s", d->name);
    return out;
}

const char *definition_title(const struct definition *d, char out[DEFINITION_TEXT_SIZE])
{
    char label[DEFINITION_TEXT_SIZE];
    out[0] = 0;
    append(out, "%s \"%s\"", definition_kind_name(d->kind), definition_label(d, label));
    if (d->kind != KIND_VHOST && strcmp(d->vhost, DEFAULT_VHOST) != 0)
        append(out, " in vhost \"%s\"", d->vhost);
    return out;
}
