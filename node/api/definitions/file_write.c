/* Turns definitions into the content of a file. The content is a JSON tree, which keeps the order of its keys
 * and can be printed as YAML or JSON. */
#include "node/api/definitions/file.h"

#include "proto/util/memory.h"
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

/* ---- the content ---- */

/* Returns a member of an object. If it is absent, `create` makes it first. */
static json_t *member(json_t *object, const char *key, json_t *(*create)(void))
{
    if (json_object_get(object, key) == NULL)
        json_object_set_new(object, key, create());
    return json_object_get(object, key);
}

/* Returns the object that holds the exchanges and queues of a virtual host. */
static json_t *vhost_object(json_t *root, const char *vhost)
{
    if (strcmp(vhost, DEFAULT_VHOST) == 0)
        return root;
    return member(member(root, "vhosts", json_object), vhost, json_object);
}

static json_t *named_object(json_t *root, const char *section, const struct definition *d)
{
    return member(member(vhost_object(root, d->vhost), section, json_object), d->name, json_object);
}

static void put_properties(json_t *object, const struct definition *d)
{
    /* These keys tell the most about a definition, so they come first. */
    static const char *const leading[] = {"type",    "topic",    "partitions", "replicas",
                                          "pattern", "priority", "apply-to"};
    for (size_t i = 0; d->kind != KIND_BINDING && i < COUNT_OF(leading); i++)
        if (definition_get(d, leading[i]) != NULL)
            json_object_set_new(object, leading[i], json_null());
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        json_object_set_new(object, p->name, p->value != NULL ? json_string(p->value) : json_null());
    }
    if (d->has_default_replicas)
        json_object_del(object, "replicas");
}

static void put_binding(json_t *root, const struct definition *d)
{
    json_t *binding = json_pack("{s:s}", definition_kind_name(d->destination.kind), d->destination.name);
    if (d->destination.routing_key[0] != 0)
        json_object_set_new(binding, "routing-key", json_string(d->destination.routing_key));
    if (d->property_count > 0)
        put_properties(member(binding, "match", json_object), d);
    json_array_append_new(member(named_object(root, "exchanges", d), "bindings", json_array), binding);
}

static void put_schema(json_t *object, const struct definition *d)
{
    const char *format = d->schema.format;
    json_object_set_new(object, "format",
                        json_string(format[0] == 'A'   ? "avro"
                                    : format[0] == 'P' ? "protobuf"
                                                       : "json"));
    put_properties(object, d);
    for (size_t i = 0; i < d->schema.reference_count; i++)
        json_object_set_new(member(object, "references", json_object), d->schema.references[i].name,
                            json_string(d->schema.references[i].value));
    json_object_set_new(object, "schema", json_string(d->schema.text));
}

/* Returns the entry for a rule, without its operation. */
static json_t *rule_entry(const struct acl *rule)
{
    json_t *entry =
        json_pack("{s:s*, s:o}", "user", acl_user_of(rule->principal), acl_resource_name(rule->resource),
                  rule->resource == ACL_CLUSTER ? json_true() : json_string(rule->name));
    if (rule->pattern == ACL_PREFIXED)
        json_object_set_new(entry, "prefix", json_true());
    if (strcmp(rule->host, ACL_WILDCARD) != 0)
        json_object_set_new(entry, "host", json_string(rule->host));
    return entry;
}

static bool shares_entry(const struct definition *d, const struct definition *previous)
{
    if (previous == NULL || previous->kind != KIND_ACL)
        return false;
    struct definition alike = *d;
    alike.rule.permission = previous->rule.permission;
    alike.rule.operation = previous->rule.operation;
    return definition_compare(&alike, previous) == 0;
}

static void put_rule(json_t *root, const struct definition *d, const struct definition *previous)
{
    const bool is_membership = d->rule.resource == ACL_ROLE && strcmp(d->rule.host, ACL_WILDCARD) == 0;
    const char *role = is_membership ? d->rule.name : acl_role_of(d->rule.principal);
    json_t *parent = role != NULL ? member(member(root, "roles", json_object), role, json_object) : root;
    json_t *entries = member(parent, is_membership ? "users" : "acls", json_array);
    if (is_membership) {
        json_array_append_new(entries, json_string(acl_user_of(d->rule.principal)));
        return;
    }
    if (!shares_entry(d, previous))
        json_array_append_new(entries, rule_entry(&d->rule));
    json_t *entry = json_array_get(entries, json_array_size(entries) - 1);
    json_array_append_new(member(entry, acl_permission_name(d->rule.permission), json_array),
                          json_string(acl_operation_name(d->rule.operation)));
}

/* All properties of an exported user are permissions. */
static void put_user(json_t *object, const struct definition *d)
{
    for (size_t i = 0; i < d->property_count; i++) {
        json_t *permission = json_loads(d->properties[i].value, 0, NULL);
        if (json_object_get(permission, "tags") != NULL)
            json_object_update_new(object, permission);
        else
            json_array_append_new(member(object, "permissions", json_array), permission);
    }
}

static void put(json_t *root, const struct definition *d, const struct definition *previous)
{
    switch (d->kind) {
    case KIND_SCHEMA:
        put_schema(named_object(root, "schemas", d), d);
        break;
    case KIND_USER:
        put_user(named_object(root, "users", d), d);
        break;
    case KIND_PERMISSION:
        break;
    case KIND_TOPIC:
        put_properties(named_object(root, "topics", d), d);
        break;
    case KIND_VHOST:
        put_properties(vhost_object(root, d->name), d);
        break;
    case KIND_EXCHANGE:
        put_properties(named_object(root, "exchanges", d), d);
        break;
    case KIND_QUEUE:
        put_properties(named_object(root, "queues", d), d);
        break;
    case KIND_BINDING:
        put_binding(root, d);
        break;
    case KIND_POLICY:
    case KIND_OPERATOR_POLICY:
        put_properties(named_object(root, d->kind == KIND_POLICY ? "policies" : "operator-policies", d), d);
        break;
    case KIND_ACL:
        put_rule(root, d, previous);
        break;
    }
}

/* Returns true for a predefined exchange that has no binding to export. */
static bool is_untouched(const struct definitions *set, size_t index)
{
    const struct definition *exchange = set->items[index];
    if (!definition_is_predefined(exchange))
        return false;
    for (size_t i = index; i < set->count && strcmp(set->items[i]->vhost, exchange->vhost) == 0; i++) {
        const struct definition *d = set->items[i];
        if (d->kind == KIND_BINDING && !d->is_temporary && !d->is_inexact &&
            strcmp(d->name, exchange->name) == 0)
            return false;
    }
    return true;
}

static json_t *content_of(const struct definitions *set)
{
    json_t *root = json_object();
    const struct definition *previous = NULL;
    for (size_t i = 0; i < set->count; i++) {
        const struct definition *d = set->items[i];
        if (d->is_temporary || d->is_inexact || d->is_derived || is_untouched(set, i))
            continue;
        put(root, d, previous);
        previous = d;
    }
    return root;
}

/* ---- YAML ---- */

/* Emits the event, whose initialization has returned `is_initialized`. */
static void emit(yaml_emitter_t *emitter, yaml_event_t *event, int is_initialized)
{
    if (!is_initialized || !yaml_emitter_emit(emitter, event))
        abort();
}

static void emit_scalar(yaml_emitter_t *emitter, const char *text, bool is_string)
{
    bool needs_quotes = (is_string && document_spells_null(text)) || strcmp(text, "<<") == 0;
    yaml_scalar_style_t style = needs_quotes                 ? YAML_DOUBLE_QUOTED_SCALAR_STYLE
                                : strchr(text, '\n') != NULL ? YAML_LITERAL_SCALAR_STYLE
                                                             : YAML_ANY_SCALAR_STYLE;
    yaml_event_t e;
    emit(emitter, &e, yaml_scalar_event_initialize(&e, NULL, NULL, (yaml_char_t *)text, -1, 1, 1, style));
}

static void emit_value(yaml_emitter_t *emitter, json_t *value)
{
    yaml_event_t e;
    if (json_is_object(value)) {
        emit(emitter, &e, yaml_mapping_start_event_initialize(&e, NULL, NULL, 1, YAML_BLOCK_MAPPING_STYLE));
        for (void *at = json_object_iter(value); at != NULL; at = json_object_iter_next(value, at)) {
            emit_scalar(emitter, json_object_iter_key(at), true);
            emit_value(emitter, json_object_iter_value(at));
        }
        emit(emitter, &e, yaml_mapping_end_event_initialize(&e));
    } else if (json_is_array(value)) {
        yaml_sequence_style_t style =
            json_is_string(json_array_get(value, 0)) ? YAML_FLOW_SEQUENCE_STYLE : YAML_BLOCK_SEQUENCE_STYLE;
        emit(emitter, &e, yaml_sequence_start_event_initialize(&e, NULL, NULL, 1, style));
        for (size_t i = 0; i < json_array_size(value); i++)
            emit_value(emitter, json_array_get(value, i));
        emit(emitter, &e, yaml_sequence_end_event_initialize(&e));
    } else if (json_is_string(value)) {
        emit_scalar(emitter, json_string_value(value), true);
    } else {
        emit_scalar(emitter, json_is_true(value) ? "true" : "null", false);
    }
}

/* A yaml_document_t would need three times the memory of the content. */
static char *yaml_of(json_t *content)
{
    char *text;
    size_t size;
    FILE *out = memory_checked(open_memstream(&text, &size));
    yaml_emitter_t emitter;
    yaml_event_t e;
    if (!yaml_emitter_initialize(&emitter))
        abort();
    yaml_emitter_set_output_file(&emitter, out);
    yaml_emitter_set_unicode(&emitter, 1);
    yaml_emitter_set_width(&emitter, -1);
    emit(&emitter, &e, yaml_stream_start_event_initialize(&e, YAML_UTF8_ENCODING));
    emit(&emitter, &e, yaml_document_start_event_initialize(&e, NULL, NULL, NULL, 1));
    emit_value(&emitter, content);
    emit(&emitter, &e, yaml_document_end_event_initialize(&e, 1));
    yaml_emitter_delete(&emitter);
    fclose(out);
    return text;
}

char *definitions_write(const struct definitions *set, bool as_json)
{
    json_t *content = content_of(set);
    char *text = as_json ? memory_checked(json_dumps(content, JSON_INDENT(2))) : yaml_of(content);
    json_decref(content);
    return text;
}
