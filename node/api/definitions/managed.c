#include "node/api/definitions/managed.h"
#include "proto/queue/binding_filter.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

#define PROPERTY_RULES   "rules"
#define PROPERTY_ORIGINS "from-protocol"
#define ATTRIBUTE_PREFIX "attribute."

/* Returns the rest of the text, or NULL if it lacks the prefix. */
static const char *after(const char *prefix, const char *text)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

static bool can_be_managed(const struct definition *d)
{
    return d != NULL && (d->kind == KIND_TOPIC || d->kind == KIND_QUEUE || d->kind == KIND_EXCHANGE);
}

static const char *manager_of(const struct definition *d)
{
    return can_be_managed(d) ? definition_get(d, PROPERTY_MANAGER) : NULL;
}

bool managed_is_property(const char *name)
{
    return strcmp(name, PROPERTY_MANAGER) == 0 || strcmp(name, PROPERTY_RULES) == 0 ||
           strcmp(name, PROPERTY_ORIGINS) == 0 || after(ATTRIBUTE_PREFIX, name) != NULL;
}

static void add(struct definitions *set, struct definition *d, const char *name, const char *value)
{
    definitions_add_property(set, d, (struct property){name, value, .line = d->line});
}

void managed_add_properties(struct definitions *set, struct definition *d, const struct management *m)
{
    char names[RULES_TEXT_SIZE];
    if (m->manager != NULL)
        add(set, d, PROPERTY_MANAGER, m->manager);
    if (m->rules != 0)
        add(set, d, PROPERTY_RULES, rules_format(m->rules, names));
    for (size_t i = 0; i < m->attribute_count; i++)
        add(set, d, definitions_format(set, ATTRIBUTE_PREFIX "%s", m->attributes[i].name),
            m->attributes[i].value);
}

/* Returns a setting's entry in PROPERTY_ORIGINS, between spaces. A URL may be a secret. */
static const char *origin_entry(struct definitions *set, const struct property *p)
{
    return strcmp(p->name, "webhook-url") == 0 ? " webhook-url "
                                               : definitions_format(set, " %s=%s ", p->name, p->value);
}

void managed_add_origins(struct definitions *set, struct definition *d, uint64_t settings)
{
    const char *list = "";
    for (size_t i = 0; settings != 0 && i < d->property_count; i++)
        if ((settings & queue_setting_bit(d->properties[i].name)) != 0)
            list = definitions_format(set, "%s%s", list, origin_entry(set, &d->properties[i]) + 1);
    if (list[0] != '\0')
        add(set, d, PROPERTY_ORIGINS, definitions_copy(set, list, strlen(list) - 1));
}

/* Makes an edit of an export imply what the same change of the queue would. The definition is then what an
 * export of the changed queue has, so a second run finds no difference. */
static void remove_lifted(struct definitions *set, struct definition *d, uint32_t rules)
{
    const char *list = definitions_format(set, " %s ", definition_get(d, PROPERTY_ORIGINS));
    struct queue_setting *settings = memory_alloc(d->property_count * sizeof *settings);
    struct policy_subject q = {d->name, settings, d->property_count, .rules = rules,
                               .manager = manager_of(d)};
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *p = &d->properties[i];
        const uint64_t bit = queue_setting_bit(p->name);
        settings[i] = (struct queue_setting){p->name, p->value};
        if (bit != 0 && strstr(list, origin_entry(set, p)) != NULL)
            d->inherited_settings |= bit;
        else
            q.chosen |= bit;
    }
    const uint64_t lifted = queue_settings_lifted(&q, NULL, NULL);
    d->property_count = 0;
    for (size_t i = 0; i < q.set_count; i++)
        if ((lifted & queue_setting_bit(settings[i].name)) == 0 &&
            strcmp(settings[i].name, PROPERTY_ORIGINS) != 0)
            d->properties[d->property_count++] = d->properties[i];
    free(settings);
}

void managed_check(struct mistakes *mistakes, struct definitions *set, struct definition *d, uint32_t allowed)
{
    char text[RULES_TEXT_SIZE];
    struct error error;
    struct queue_setting attributes[PROPERTIES_MAX];
    struct management m = {manager_of(d), .attributes = attributes};
    struct merged_management merged;
    for (size_t i = 0; i < d->property_count; i++) {
        struct property *p = &d->properties[i];
        if (after(ATTRIBUTE_PREFIX, p->name) != NULL)
            attributes[m.attribute_count++] =
                (struct queue_setting){after(ATTRIBUTE_PREFIX, p->name), p->value};
        if (strcmp(p->name, PROPERTY_RULES) != 0)
            continue;
        if (!rules_parse(p->value, &m.rules) || m.rules == 0)
            mistake(mistakes, p->line, RULES_UNKNOWN_TEXT);
        p->value = definitions_format(set, "%s", rules_format(m.rules, text));
    }
    if (management_merge(&merged, NULL, &m, allowed, &error) != 0)
        mistake(mistakes, d->line, "%s", error_describe(&error));
    if (definition_get(d, PROPERTY_ORIGINS) != NULL && d->kind == KIND_QUEUE)
        remove_lifted(set, d, m.rules);
    else if (definition_get(d, PROPERTY_ORIGINS) != NULL)
        mistake(mistakes, definition_line(d, PROPERTY_ORIGINS),
                PROPERTY_ORIGINS " is only for queues; remove it");
}

/* A manager's dead-letter=drop is invalid beside the file's destination. */
static bool is_replaced(const struct definition *d, const struct property *p)
{
    return strcmp(p->name, "dead-letter") == 0 && strcmp(p->value, "drop") == 0 &&
           (definition_get(d, "dead-letter-queue") != NULL ||
            definition_get(d, "dead-letter-exchange") != NULL);
}

void managed_inherit(struct definitions *set, struct definition *d, const struct definition *present)
{
    for (size_t i = 0; can_be_managed(present) && i < present->property_count; i++) {
        const struct property *p = &present->properties[i];
        if (definition_get(d, p->name) == NULL && !is_replaced(d, p) &&
            (managed_is_property(p->name) || management_keeps_setting(manager_of(present), p->name))) {
            add(set, d, p->name, p->value);
            d->inherited_settings |= queue_setting_bit(p->name);
        }
    }
}

void managed_add_arguments(json_t *arguments, const struct step *step)
{
    json_t *attributes = json_object();
    for (size_t i = 0; i < step->change_count; i++)
        if (after(ATTRIBUTE_PREFIX, step->changes[i].name) != NULL)
            json_object_set_new(attributes, after(ATTRIBUTE_PREFIX, step->changes[i].name),
                                json_string(step->changes[i].new_value));
    if (json_object_size(attributes) > 0)
        json_object_set(arguments, "attributes", attributes);
    json_decref(attributes);
    if (apply_step_changes(step, PROPERTY_MANAGER) || apply_step_changes(step, PROPERTY_RULES))
        json_object_update_new(arguments,
                               json_pack("{ss* ss*}", "managed_by", manager_of(step->definition), "rules",
                                         definition_get(step->definition, PROPERTY_RULES)));
}

/* Returns true if the queue is a subscription, and the binding is its other half. */
static bool is_part_of(const struct definition *binding, const struct definition *queue)
{
    const char *source = definition_get(queue, "subscription-of");
    bool is_part = source != NULL && strcmp(source, binding->name) == 0;
    for (size_t i = 0; i < binding->property_count; i++)
        is_part |= after(BINDING_CONDITION_PREFIX, binding->properties[i].name) != NULL;
    return is_part;
}

const char *managed_by(const struct definitions *current, const struct definition *d)
{
    if (d->kind != KIND_BINDING)
        return manager_of(d);
    const struct definition *destination =
        definitions_find_name(current, d->destination.kind, d->vhost, d->destination.name);
    return manager_of(destination) != NULL && is_part_of(d, destination)
               ? manager_of(destination)
               : manager_of(definitions_find_name(current, KIND_EXCHANGE, d->vhost, d->name));
}
