/* Writes a cluster's definitions in RabbitMQ's format. */
#include "node/api/definitions/check.h"
#include "node/api/definitions/policies.h"
#include "node/api/definitions/rabbitmq.h"
#include "node/api/definitions/rabbitmq_translate.h"
#include "node/api/permissions/permissions.h"
#include "proto/amqp/conditions.h"
#include "proto/amqp/json.h"
#include "proto/amqp/policy.h"
#include "proto/util/memory.h"
#include <string.h>

/* The version of RabbitMQ whose format this is. */
#define FORMAT_VERSION "4.2.5"

struct writer {
    json_t *root;
    bool names_vhosts;
    size_t undeclared_count, altered_count; /* Of the queues whose settings are omitted. */
};

static void append(struct writer *w, const char *section, const struct definition *d, json_t *item)
{
    if (w->names_vhosts && d != NULL)
        json_object_set_new(item, "vhost", json_string(d->vhost));
    json_array_append_new(json_object_get(w->root, section), item);
}

static bool is_true(const struct definition *d, const char *name)
{
    return definition_get(d, name) != NULL && strcmp(definition_get(d, name), "true") == 0;
}

static json_t *undeclared_exchange(const struct definition *d)
{
    const char *type = definition_get(d, "type");
    json_t *item =
        json_pack("{ss sb sb sb s{ss* ss* ss*}}", "type", type != NULL ? type : "direct", "durable", true,
                  "auto_delete", is_true(d, "auto-delete"), "internal", is_true(d, "internal"), "arguments",
                  "alternate-exchange", definition_get(d, "alternate"), "hash-header",
                  definition_get(d, "hash-header"), "hash-property", definition_get(d, "hash-property"));
    if (is_true(d, "delayed"))
        amqp_exchange_json_delay(item);
    return item;
}

static json_t *undeclared_queue(struct writer *w, const struct definition *d)
{
    w->undeclared_count += d->property_count > (definition_get(d, "replicas") != NULL);
    return json_pack("{sb sb s{ss*}}", "durable", true, "auto_delete", is_true(d, "auto-delete"), "arguments",
                     "x-queue-type", is_true(d, "stream") ? "stream" : definition_get(d, "amqp-type"));
}

static bool is_altered(const struct definition *d)
{
    struct queue_settings own;
    if (d->kind != KIND_QUEUE || d->amqp.declaration.size == 0 || !check_queue_settings(d, &own, NULL))
        return false;
    json_t *names = rabbitmq_altered_settings(d->amqp.declaration.data, d->amqp.declaration.size, &own);
    bool has_names = json_array_size(names) > 0;
    json_decref(names);
    return has_names;
}

static void put_declared(struct writer *w, const struct definition *d)
{
    json_t *item = json_pack("{ss}", "name", d->name);
    json_object_update_new(item, d->amqp.declaration.size > 0 ? amqp_declaration_to_json(d->amqp.declaration)
                                 : d->kind == KIND_QUEUE      ? undeclared_queue(w, d)
                                                              : undeclared_exchange(d));
    json_object_del(item, "exclusive");
    w->altered_count += is_altered(d);
    append(w, d->kind == KIND_QUEUE ? "queues" : "exchanges", d, item);
}

static void put_binding(struct writer *w, const struct definition *d)
{
    json_t *arguments = json_object();
    for (const struct property *p = d->properties; p != NULL && p < d->properties + d->property_count; p++)
        json_object_set_new(arguments, p->name, p->value != NULL ? json_string(p->value) : json_null());
    append(w, "bindings", d,
           json_pack("{ss ss ss ss so}", "source", d->name, "destination", d->destination.name,
                     "destination_type", definition_kind_name(d->destination.kind), "routing_key",
                     d->destination.routing_key, "arguments", amqp_conditions_to_json(arguments)));
    json_decref(arguments);
}

static void put_policy(struct writer *w, const struct definition *d)
{
    json_t *body = policy_definition_arguments(d, true), *policy = rabbitmq_policy_export(body);
    json_decref(body);
    if (d->kind == KIND_POLICY) {
        json_object_set_new(policy, "name", json_string(d->name));
        append(w, "policies", d, policy);
    } else {
        json_object_del(policy, "name");
        append(w, "parameters", d,
               json_pack("{ss ss so}", "component", "operator_policy", "name", d->name, "value", policy));
    }
}

static void put_user(struct writer *w, const struct definition *d)
{
    json_t *user = json_pack("{ss ss ss s[]}", "name", d->name, "password_hash", RABBITMQ_HIDDEN_HASH,
                             "hashing_algorithm", "rabbit_password_hashing_sha256", "tags");
    for (size_t i = 0; i < d->property_count; i++) {
        json_t *permission = json_loads(d->properties[i].value, 0, NULL);
        if (json_object_get(permission, "vhost") == NULL) {
            json_object_update_new(user, permission);
            continue;
        }
        json_object_set_new(permission, "user", json_string(d->name));
        append(w, json_object_get(permission, "exchange") != NULL ? "topic_permissions" : "permissions", NULL,
               permission);
    }
    append(w, "users", NULL, user);
}

json_t *rabbitmq_vhost_metadata(const struct vhost_settings *s)
{
    json_t *tags = json_array();
    for (const char *at = s->tags; at != NULL && *(at += strspn(at, ", ")) != '\0'; at += strcspn(at, ",")) {
        size_t size = strcspn(at, ",");
        while (at[size - 1] == ' ')
            size--;
        json_array_append_new(tags, json_stringn(at, size));
    }
    return json_pack("{ss so ss*}", "description", s->description != NULL ? s->description : "", "tags", tags,
                     "default_queue_type", s->default_queue_type);
}

/* The file of one virtual host describes it at the top level. The default one is always first in a list. */
static void put_vhost(struct writer *w, const struct definition *d)
{
    const struct vhost_settings settings = {definition_get(d, "default-queue-type"),
                                            definition_get(d, "description"), definition_get(d, "tags")};
    json_t *item = w->names_vhosts ? json_array_get(json_object_get(w->root, "vhosts"), 0) : w->root;
    if (w->names_vhosts && strcmp(d->name, DEFAULT_VHOST) != 0)
        append(w, "vhosts", NULL, item = json_pack("{ss}", "name", d->name));
    if (d->property_count > 0)
        json_object_set_new(item, "metadata", rabbitmq_vhost_metadata(&settings));
}

char *rabbitmq_write(const struct definitions *set, const char *vhost, const char *cluster_name,
                     json_t *warnings)
{
    struct writer w = {json_pack("{ss ss ss}", "rabbit_version", FORMAT_VERSION, "rabbitmq_version",
                                 FORMAT_VERSION, "product_name", "Flotilla"),
                       .names_vhosts = vhost == NULL};
    if (vhost == NULL)
        json_object_update_new(w.root,
                               json_pack("{s[] s[{ss}] s[] s[] s[{ss ss*}]}", "users", "vhosts", "name",
                                         DEFAULT_VHOST, "permissions", "topic_permissions",
                                         "global_parameters", "name", "cluster_name", "value", cluster_name));
    json_object_update_new(w.root, json_pack("{s[] s[] s[] s[] s[]}", "parameters", "policies", "queues",
                                             "exchanges", "bindings"));
    for (size_t i = 0; i < set->count; i++) {
        const struct definition *d = set->items[i];
        if (d->is_temporary || d->is_inexact || definition_is_predefined(d) ||
            (vhost != NULL && (!definition_has_vhost(d) || strcmp(d->vhost, vhost) != 0)))
            continue;
        if (d->kind == KIND_QUEUE || d->kind == KIND_EXCHANGE)
            put_declared(&w, d);
        else if (d->kind == KIND_BINDING)
            put_binding(&w, d);
        else if (definition_is_policy(d))
            put_policy(&w, d);
        else if (d->kind == KIND_USER)
            put_user(&w, d);
        else if (d->kind == KIND_VHOST)
            put_vhost(&w, d);
    }
    if (w.undeclared_count > 0)
        json_array_append_new(warnings,
                              json_sprintf("the settings of %zu queues are omitted, because they were "
                                           "not declared with AMQP's arguments",
                                           w.undeclared_count));
    if (w.altered_count > 0)
        json_array_append_new(warnings,
                              json_sprintf("%zu queues have the arguments of their declaration, without the "
                                           "settings that were changed later; `flotilla export` has those",
                                           w.altered_count));
    if (json_array_size(warnings) > 0)
        json_object_set(w.root, "flotilla_warnings", warnings);
    char *text = memory_checked(json_dumps(w.root, JSON_COMPACT));
    json_decref(w.root);
    return text;
}
