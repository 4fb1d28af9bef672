/* Converts between policies and definitions; see policies.h. */
#include "node/api/definitions/policies.h"
#include "proto/amqp/policy.h"
#include "proto/queue/dependencies.h"
#include "proto/util/memory.h"
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static bool is_setting(const char *name)
{
    return strcmp(name, "pattern") != 0 && strcmp(name, "priority") != 0 && strcmp(name, "apply-to") != 0 &&
           strcmp(name, "rabbitmq") != 0 && strcmp(name, "implies") != 0;
}

static const char *value_or(const struct definition *d, const char *name, const char *fallback)
{
    const char *value = definition_get(d, name);
    return value != NULL ? value : fallback;
}

static long long priority_of(const struct definition *d)
{
    return strtoll(value_or(d, "priority", "0"), NULL, 10);
}

static void add_properties(struct definitions *set, struct definition *d, const struct policy *p)
{
    char priority[16], targets[POLICY_TARGETS_SIZE];
    snprintf(priority, sizeof(priority), "%" PRId32, p->priority);
    const struct queue_setting own[] = {
        {"pattern", p->pattern},
        {"priority", p->priority != 0 ? priority : NULL},
        {"apply-to", p->targets != POLICY_QUEUES ? policy_targets_text(p->targets, targets) : NULL},
        {"implies", !p->implies && policy_can_imply(p) ? "false" : NULL},
        {"rabbitmq", p->rabbitmq[0] != 0 ? p->rabbitmq : NULL}};
    for (size_t i = 0; i < COUNT_OF(own) + p->setting_count; i++) {
        const struct queue_setting *s = i < COUNT_OF(own) ? &own[i] : &p->settings[i - COUNT_OF(own)];
        if (s->value != NULL)
            definitions_add_property(set, d, (struct property){s->name, s->value, d->line, false});
    }
}

void policy_definition_add(struct definitions *set, const struct policy *p)
{
    add_properties(
        set, definitions_add(set, p->is_operator ? KIND_OPERATOR_POLICY : KIND_POLICY, p->vhost, p->name, 0),
        p);
}

/* Returns false after reporting a mistake. */
static bool read_selection(struct mistakes *m, const struct definition *d, struct policy *p)
{
    const char *text = value_or(d, "priority", "0");
    char *end;
    long long priority = strtoll(text, &end, 10);
    p->priority = (int32_t)priority;
    if (p->pattern == NULL)
        mistake(m, d->line, "a policy needs a line such as \"pattern: ^orders\"");
    else if (end == text || *end != 0 || priority != p->priority)
        mistake(m, definition_line(d, "priority"), "priority=%s is invalid; allowed: an integer", text);
    else if (!policy_targets_parse(value_or(d, "apply-to", "queues"), &p->targets))
        mistake(m, definition_line(d, "apply-to"), "apply-to is invalid; allowed: " POLICY_TARGET_NAMES);
    else if (!p->implies && strcmp(value_or(d, "implies", ""), "false") != 0)
        mistake(m, definition_line(d, "implies"), "implies is invalid; allowed: true, false");
    else
        return true;
    return false;
}

static bool check(struct mistakes *m, const struct definition *d, const struct policy *p)
{
    const char *setting;
    struct error error;
    if (policy_check(p, &setting, &error) == 0)
        return true;
    mistake(m, definition_line(d, setting), "%s", error_describe(&error));
    return false;
}

void policy_definition_check(struct mistakes *m, struct definitions *set, struct definition *d)
{
    struct queue_setting *settings =
        memory_alloc((d->property_count + RABBITMQ_UPGRADES_MAX) * sizeof(*settings));
    struct policy p = {.name = d->name,
                       .is_operator = d->kind == KIND_OPERATOR_POLICY,
                       .pattern = definition_get(d, "pattern"),
                       .settings = settings,
                       .rabbitmq = value_or(d, "rabbitmq", ""),
                       .implies = strcmp(value_or(d, "implies", "true"), "true") == 0};
    for (size_t i = 0; i < d->property_count; i++)
        if (is_setting(d->properties[i].name))
            settings[p.setting_count++] =
                (struct queue_setting){d->properties[i].name, d->properties[i].value};
    if (read_selection(m, d, &p) && check(m, d, &p)) {
        char *upgraded_text = rabbitmq_policy_upgrade(&p, settings);
        d->property_count = 0; /* The set still owns the strings. */
        add_properties(set, d, &p);
        free(upgraded_text);
    }
    free(settings);
}

json_t *policy_definition_arguments(const struct definition *d, bool has_body)
{
    json_t *arguments = json_pack("{ss ss sb}", "policy", d->name, "vhost", d->vhost, "operator",
                                  d->kind == KIND_OPERATOR_POLICY);
    if (!has_body)
        return arguments;
    json_t *settings = json_object();
    for (size_t i = 0; i < d->property_count; i++)
        if (is_setting(d->properties[i].name))
            json_object_set_new(settings, d->properties[i].name, json_string(d->properties[i].value));
    json_object_update_new(arguments, json_pack("{ss sI ss so ss*}", "pattern", definition_get(d, "pattern"),
                                                "priority", (json_int_t)priority_of(d), "apply_to",
                                                value_or(d, "apply-to", "queues"), "settings", settings,
                                                "rabbitmq", definition_get(d, "rabbitmq")));
    if (definition_get(d, "implies") != NULL)
        json_object_set_new(arguments, "implies", json_false());
    return arguments;
}

static bool is_removal(const struct step *step)
{
    return step->action == STEP_DELETE || step->action == STEP_KEEP;
}

static int compare_steps(const void *left, const void *right)
{
    const struct step *a = left, *b = right;
    long long first = priority_of(a->definition), second = priority_of(b->definition);
    int order =
        first != second ? (first > second ? -1 : 1) : definition_compare(a->definition, b->definition);
    return is_removal(a) ? -order : order;
}

void policy_steps_order(struct apply_plan *plan)
{
    for (size_t start = 0, end; start < plan->count; start = end) {
        struct step *first = &plan->steps[start];
        end = start + 1;
        if (!definition_is_policy(first->definition))
            continue;
        while (end < plan->count && plan->steps[end].definition->kind == first->definition->kind &&
               is_removal(&plan->steps[end]) == is_removal(first))
            end++;
        qsort(first, end - start, sizeof(*first), compare_steps);
    }
}
