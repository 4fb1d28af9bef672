/* Compares the definitions of a file with those of a cluster. */
#include "node/api/definitions/plan.h"

#include "node/api/definitions/check.h"
#include "node/api/definitions/managed.h"
#include "node/api/definitions/schemas.h"
#include "node/config/webhook_hosts.h"
#include "node/selector/selector.h"
#include "proto/amqp/arguments.h"
#include "proto/queue/dependencies.h"
#include "proto/queue/exchange_type.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct planner {
    const struct definitions *wanted;
    struct definitions *current;
    struct mistakes *mistakes;
    struct step *step;            /* The step that is being made. */
    const struct definition *old; /* The cluster's counterpart of its definition, or NULL. */
    char title[DEFINITION_TEXT_SIZE];
    bool has_policies; /* In the file or in the cluster. */
};

static void push_change(struct step *step, struct property_change change)
{
    step->changes =
        memory_checked(reallocarray(step->changes, step->change_count + 1, sizeof(*step->changes)));
    step->changes[step->change_count++] = change;
}

static void add_change(struct planner *p, const char *name)
{
    const struct definition *d = p->step->definition;
    push_change(p->step, (struct property_change){name, p->old != NULL ? definition_get(p->old, name) : NULL,
                                                  definition_get(d, name),
                                                  definition_hides(d, name) ||
                                                      (p->old != NULL && definition_hides(p->old, name))});
}

bool apply_step_changes(const struct step *step, const char *name)
{
    for (size_t i = 0; i < step->change_count; i++)
        if (strcmp(step->changes[i].name, name) == 0)
            return true;
    return false;
}

bool apply_step_is_due(const struct step *step)
{
    return step->action != STEP_UNCHANGED && step->action != STEP_KEEP &&
           (!step->has_run || step->error != 0);
}

static const char *value_or(const struct definition *d, const char *name, const char *fallback)
{
    const char *value = definition_get(d, name);
    return value != NULL ? value : fallback;
}

static void reject_fixed(struct planner *p, const char *name, const char *default_value)
{
    const struct definition *d = p->step->definition;
    const char *kind = definition_kind_name(d->kind);
    mistake(p->mistakes, definition_line(d, name),
            "%s: %s cannot change from \"%s\" to \"%s\"; keep the present value, use a new name, or run "
            "`flotilla %s delete` first",
            p->title, name, value_or(p->old, name, default_value), value_or(d, name, default_value), kind);
}

/* ---- existing definitions ---- */

/* An absent count leaves the present one, because the cluster's default applies only at creation. */
static bool count_differs(const struct planner *p, const char *name)
{
    uint32_t count = definition_number(p->step->definition, name);
    return count != 0 && count != definition_number(p->old, name);
}

static bool is_count(const char *name)
{
    return strcmp(name, "partitions") == 0 || strcmp(name, "replicas") == 0;
}

static void compare_topic_counts(struct planner *p)
{
    const struct definition *d = p->step->definition;
    uint32_t partitions = definition_number(d, "partitions"),
             present = definition_number(p->old, "partitions");
    if (count_differs(p, "partitions") && partitions < present)
        mistake(p->mistakes, definition_line(d, "partitions"),
                "%s: partitions cannot shrink from %u to %u; write %u or more, or use a new name", p->title,
                present, partitions, present);
    else if (count_differs(p, "partitions"))
        add_change(p, "partitions");
    if (!count_differs(p, "replicas"))
        return;
    add_change(p, "replicas");
    if (definition_number(d, "replicas") < definition_number(d, "min.insync.replicas"))
        mistake(p->mistakes, definition_line(d, "replicas"),
                "%s: replicas cannot be below min.insync.replicas; change one of them", p->title);
}

static void compare_topic(struct planner *p)
{
    const struct definition *d = p->step->definition;
    compare_topic_counts(p);
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *setting = &d->properties[i];
        const char *old = definition_get(p->old, setting->name);
        if (!is_count(setting->name) &&
            (old == NULL || !check_topic_values_agree(setting->name, old, setting->value)))
            add_change(p, setting->name);
    }
    for (size_t i = 0; i < p->old->property_count; i++) {
        const char *name = p->old->properties[i].name;
        if (!is_count(name) && definition_get(d, name) == NULL)
            add_change(p, name);
    }
}

static void ignore_mistake(const struct mistakes *m, size_t line, const char *text)
{
    (void)m, (void)line, (void)text;
}

bool apply_topics_agree(const struct definition *wanted, const struct definition *present)
{
    struct mistakes mistakes = {.report = ignore_mistake};
    struct step step = {.definition = wanted};
    compare_topic(&(struct planner){.mistakes = &mistakes, .step = &step, .old = present});
    free(step.changes);
    return step.change_count == 0 && mistakes.count == 0;
}

/* Compares the selected properties by their text. */
static void compare_texts(struct planner *p, bool (*selects)(const char *name))
{
    const struct definition *d = p->step->definition;
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *wanted = &d->properties[i];
        const char *old = definition_get(p->old, wanted->name);
        if (selects(wanted->name) && (old == NULL || strcmp(old, wanted->value) != 0))
            add_change(p, wanted->name);
    }
    for (size_t i = 0; i < p->old->property_count; i++) {
        const char *name = p->old->properties[i].name;
        if (selects(name) && definition_get(d, name) == NULL)
            add_change(p, name);
    }
}

static bool is_free_text(const char *name)
{
    return label_key(name) != NULL || managed_is_property(name);
}

/* Returns true if both definitions have declarations, which then decide alone, as for an AMQP client. */
static bool compare_declarations(struct planner *p)
{
    const struct definition *d = p->step->definition;
    struct amqp_difference x;
    if (d->amqp.json == NULL || p->old->amqp.declaration.size == 0)
        return false;
    if (amqp_declarations_differ(d->amqp.declaration, p->old->amqp.declaration, &x))
        mistake(p->mistakes, d->line,
                "%s exists with another value of %.*s; use a policy or a new name, or delete it first",
                p->title, (int)x.name.size, x.name.data);
    return true;
}

/* Returns true for the priorities that a protocol gives a queue by itself. A document that was written
 * without them must not depend on whether the application has started first. */
static bool keeps_priorities(const struct planner *p, const struct queue_settings *present, const char *name)
{
    return (strcmp(name, "priorities") == 0 || strcmp(name, "default-priority") == 0) &&
           definition_get(p->step->definition, "priorities") == NULL &&
           definition_get(p->step->definition, name) == NULL && present->default_priority == 4 &&
           (present->priorities == 10 || p->old->amqp.declaration.size > 0);
}

static bool setting_differs(const struct planner *p, const struct queue_settings *wanted,
                            const struct queue_settings *present, const char *name)
{
    const struct definition *d = p->step->definition;
    const char *value = definition_get(d, name), *old = definition_get(p->old, name);
    if (strcmp(name, "replicas") == 0)
        return count_differs(p, name);
    if (keeps_priorities(p, present, name) ||
        (value == NULL && queue_setting_idle_reason(wanted, name, old) != NULL &&
         queue_setting_idle_reason(present, name, old) != NULL))
        return false;
    return !queue_settings_agree(wanted, present, name) ||
           ((value == NULL) != (old == NULL) && d->amqp.json == NULL &&
            check_presence_matters(d, name, value));
}

/* Reports the settings that a step would make in vain. A policy may supply a limit, and the copy of a
 * protocol's queue has what its client has declared. */
static void check_effects(struct planner *p)
{
    const struct definition *d = p->step->definition;
    struct queue_settings wanted;

    if (d->amqp.json != NULL || !check_queue_settings(d, &wanted, NULL) ||
        (p->old == NULL && wanted.amqp_type != AMQP_TYPE_NONE))
        return;
    if (definition_get(d, PROPERTY_MANAGER) != NULL) /* The node checks, and knows the manager's defaults. */
        return;
    for (size_t i = 0; i < p->step->change_count; i++) {
        const struct property_change *c = &p->step->changes[i];
        const char *reason = queue_setting_idle_reason(&wanted, c->name, c->new_value);
        if (reason != NULL && !(p->has_policies && policy_allows_setting(c->name, false)))
            mistake(p->mistakes, definition_line(d, c->name), "%s: %s %s", p->title, c->name, reason);
    }
}

static void compare_queue(struct planner *p)
{
    const struct definition *d = p->step->definition;
    struct queue_settings wanted, present;
    struct error error;
    if (p->old->is_temporary) {
        mistake(p->mistakes, d->line, "%s exists as a transient queue; use a new name, or delete it first",
                p->title);
        return;
    }
    if (compare_declarations(p))
        return;
    if (!check_queue_settings(d, &wanted, &error) || !check_queue_settings(p->old, &present, &error)) {
        mistake(p->mistakes, d->line, "%s: %s", p->title, error_describe(&error));
        return;
    }
    const struct queue_setting_key *key;
    for (size_t i = 0; (key = queue_setting_key(i)) != NULL; i++) {
        bool is_replicas = strcmp(key->name, "replicas") == 0;
        if (!setting_differs(p, &wanted, &present, key->name))
            continue;
        if (d->amqp.json != NULL && definition_get(d, key->name) == NULL)
            continue;
        if ((key->is_fixed && !is_replicas) || d->amqp.json != NULL)
            reject_fixed(p, key->name, key->default_value);
        else if (definition_get(d, key->name) != NULL || definition_get(p->old, key->name) != NULL)
            add_change(p, key->name); /* Otherwise only its default follows another setting. */
    }
    if (d->amqp.json == NULL)
        compare_texts(p, is_free_text);
}

static bool must_exist(const struct definition *d)
{
    return d->kind == KIND_EXCHANGE && strcmp(value_or(d, "must-exist", ""), "true") == 0;
}

static void compare_exchange(struct planner *p)
{
    static const struct {
        const char *name, *default_value;
    } keys[] = {{"type", "direct"},  {"alternate", ""},     {"internal", "false"}, {"auto-delete", "false"},
                {"hash-header", ""}, {"hash-property", ""}, {"delayed", "false"}};
    if (must_exist(p->step->definition) || compare_declarations(p))
        return;
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        if (strcmp(value_or(p->step->definition, keys[i].name, keys[i].default_value),
                   value_or(p->old, keys[i].name, keys[i].default_value)) != 0)
            reject_fixed(p, keys[i].name, keys[i].default_value);
    compare_texts(p, exchange_setting_exists);
    compare_texts(p, managed_is_property);
}

static void compare_policy(struct planner *p)
{
    const struct definition *d = p->step->definition;
    for (size_t i = 0; i < d->property_count; i++) {
        const char *old = definition_get(p->old, d->properties[i].name);
        if (old == NULL || strcmp(old, d->properties[i].value) != 0)
            add_change(p, d->properties[i].name);
    }
    for (size_t i = 0; i < p->old->property_count; i++)
        if (definition_get(d, p->old->properties[i].name) == NULL)
            add_change(p, p->old->properties[i].name);
}

static bool differs(const struct planner *p, const char *name)
{
    return strcmp(value_or(p->step->definition, name, ""), value_or(p->old, name, "")) != 0;
}

/* An absent setting leaves the present one, because a file may name a virtual host only for its content. */
static void compare_vhost(struct planner *p)
{
    const struct definition *d = p->step->definition;
    for (size_t i = 0; i < d->property_count; i++) {
        const char *name = d->properties[i].name;
        const char *unset = strcmp(name, "default-queue-type") == 0 ? "classic" : "";
        if (strcmp(d->properties[i].value, value_or(p->old, name, unset)) != 0)
            add_change(p, name);
    }
}

static void compare_user(struct planner *p)
{
    const struct definition *d = p->step->definition;
    for (size_t i = 0; i < d->property_count; i++)
        if (differs(p, d->properties[i].name))
            add_change(p, d->properties[i].name);
}

/* ---- schemas ---- */

/* Returns true if the plan registers a version of a subject to whose latest version `d` refers. */
static bool refers_to_change(const struct definitions *wanted, const struct definition *d)
{
    for (size_t i = 0; i < d->schema.reference_count; i++) {
        int version;
        const struct definition *other = schema_referenced(wanted, &d->schema.references[i], &version);
        if (other != NULL && version < 0 && other->schema.is_planned)
            return true;
    }
    return false;
}

static void add_schema_change(struct planner *p)
{
    const char *path = p->step->definition->schema.path;
    const char *old =
        p->old != NULL ? definitions_format(p->current, "version %d", p->old->schema.version) : NULL;
    push_change(p->step, (struct property_change){"schema", old,
                                                  path != NULL ? path : "(the text in the file)", false});
}

static void compare_schema(struct planner *p)
{
    const struct definition *d = p->step->definition;
    int matching = p->old->schema.matching_version, latest = p->old->schema.version;
    if (differs(p, "compatibility"))
        add_change(p, "compatibility");
    if (matching == 0 || refers_to_change(p->wanted, d))
        add_schema_change(p);
    else if (matching < latest) /* It is higher if another run has registered it meanwhile. */
        mistake(p->mistakes, d->line,
                "%s: the file has version %d, which cannot replace version %d; update the file, or run "
                "`flotilla schema delete` for the newer versions",
                p->title, matching, latest);
}

/* ---- dependencies ---- */

static void require(struct planner *p, size_t line, struct definition key)
{
    char title[DEFINITION_TEXT_SIZE];
    if (key.kind == KIND_TOPIC && strcmp(key.name, "__events") == 0)
        return; /* The cluster creates it on first use. */
    if (!definition_is_predefined(&key) && definitions_find(p->wanted, &key) == NULL &&
        definitions_find(p->current, &key) == NULL)
        mistake(p->mistakes, line,
                "%s is neither in the file nor in the cluster; add it, or correct the name",
                definition_title(&key, title));
}

static void check_dependencies(struct planner *p)
{
    const struct definition *d = p->step->definition;
    if (d->kind == KIND_BINDING) {
        const struct definition *source = definitions_find_name(p->wanted, KIND_EXCHANGE, d->vhost, d->name);
        if (source != NULL && strcmp(value_or(source, "type", ""), EXCHANGE_NOTIFICATION_NAME) == 0)
            return; /* A subscription outlives its queue. */
        require(
            p, d->line,
            (struct definition){.kind = d->destination.kind, .vhost = d->vhost, .name = d->destination.name});
        return;
    }
    const char *topic = definition_get(d, "topic");
    if (topic != NULL)
        require(p, definition_line(d, "topic"),
                (struct definition){.kind = KIND_TOPIC, .vhost = DEFAULT_VHOST, .name = topic});
}

/* ---- the plan ---- */

struct step *apply_plan_add(struct apply_plan *plan, enum step_action action, const struct definition *d)
{
    if (plan->count == plan->capacity) {
        plan->capacity = 2 * plan->capacity + 16;
        plan->steps = memory_checked(reallocarray(plan->steps, plan->capacity, sizeof(*plan->steps)));
    }
    plan->steps[plan->count] = (struct step){.action = action, .definition = d};
    return &plan->steps[plan->count++];
}

static void make_step(struct planner *p, struct step *step)
{
    const struct definition *d = step->definition;
    struct error error;
    p->step = step;
    p->old = definitions_find(p->current, d);
    definition_title(d, p->title);
    check_dependencies(p);
    if (p->old == NULL) {
        for (size_t i = 0; d->kind != KIND_BINDING && i < d->property_count; i++)
            add_change(p, d->properties[i].name);
        if (d->kind == KIND_SCHEMA)
            add_schema_change(p);
        else if (d->kind == KIND_QUEUE && !check_queue_settings(d, &(struct queue_settings){0}, &error))
            mistake(p->mistakes, d->line, "%s: %s", p->title, error_describe(&error));
        else if (must_exist(d))
            mistake(p->mistakes, d->line, "%s has bindings, but is neither in the file nor in the cluster",
                    p->title);
        else if (d->kind == KIND_USER && definition_get(d, "password") == NULL &&
                 definition_get(d, "password-hash") == NULL)
            mistake(p->mistakes, d->line, "%s is new, and needs a line such as \"password: ${NAME}\"",
                    p->title);
        return;
    }
    if (d->kind == KIND_TOPIC)
        compare_topic(p);
    else if (d->kind == KIND_VHOST)
        compare_vhost(p);
    else if (d->kind == KIND_QUEUE)
        compare_queue(p);
    else if (d->kind == KIND_EXCHANGE)
        compare_exchange(p);
    else if (definition_is_policy(d))
        compare_policy(p);
    else if (d->kind == KIND_SCHEMA)
        compare_schema(p);
    else if (d->kind == KIND_USER)
        compare_user(p);
    for (size_t i = 0; i < step->change_count; i++)
        if (managed_is_property(step->changes[i].name))
            mistake(p->mistakes, definition_line(d, step->changes[i].name),
                    "%s: %s cannot change after the creation, except through its protocol; remove the line "
                    "to keep the present value",
                    p->title, step->changes[i].name);
    step->action = step->change_count > 0 ? STEP_CHANGE : STEP_UNCHANGED;
}

void apply_plan_make(struct apply_plan *plan, struct definitions *wanted, struct definitions *current,
                     struct mistakes *mistakes)
{
    struct planner p = {.wanted = wanted, .current = current, .mistakes = mistakes};
    for (size_t i = 0; i < wanted->count; i++)
        managed_inherit(wanted, wanted->items[i], definitions_find(current, wanted->items[i]));
    for (size_t i = 0; i < wanted->count + current->count; i++)
        p.has_policies |=
            definition_is_policy(i < wanted->count ? wanted->items[i] : current->items[i - wanted->count]);
    *plan = (struct apply_plan){0};
    /* The schemas come first, each after those to which it refers. */
    for (unsigned depth = 0; depth <= SCHEMA_DEPTH_LIMIT; depth++) {
        for (size_t i = 0; i < wanted->count; i++) {
            struct definition *d = wanted->items[i];
            if (depth != (d->kind == KIND_SCHEMA ? d->schema.depth : SCHEMA_DEPTH_LIMIT) ||
                definition_is_predefined(d))
                continue;
            make_step(&p, apply_plan_add(plan, STEP_CREATE, d));
            if (d->kind == KIND_QUEUE)
                check_effects(&p);
            d->schema.is_planned = d->kind == KIND_SCHEMA && apply_step_changes(p.step, "schema");
            plan->totals[p.step->action]++;
        }
    }
}

void apply_plan_defer_own_password(struct apply_plan *plan, const char *user)
{
    for (size_t i = 0; user != NULL && i + 1 < plan->count; i++) {
        struct step step = plan->steps[i];
        if (step.action == STEP_CHANGE && step.definition->kind == KIND_USER &&
            strcmp(step.definition->name, user) == 0) {
            plan->steps[i] = plan->steps[i + 1];
            plan->steps[i + 1] = step;
        }
    }
}

static void check_webhook(const struct definition *d, const char *hosts, struct mistakes *mistakes)
{
    const char *url = definition_get(d, "webhook-url");
    char title[DEFINITION_TEXT_SIZE];
    struct url_verdict verdict;
    struct error url_error;
    if (url != NULL && !webhook_hosts_allow(hosts, url, &verdict, &url_error))
        mistake(mistakes, definition_line(d, "webhook-url"), "%s: %s", definition_title(d, title),
                definition_is_from_variable(d, "webhook-url")
                    ? "webhook-url is invalid, or the node's setting webhook-hosts does not allow its host"
                    : error_describe(&url_error));
}

void apply_plan_check(const struct apply_plan *plan, size_t node_count, const char *webhook_hosts,
                      struct mistakes *mistakes)
{
    for (size_t i = 0; i < plan->count; i++) {
        const struct step *step = &plan->steps[i];
        const struct definition *d = step->definition;
        char title[DEFINITION_TEXT_SIZE];
        struct error error;
        if (node_count > 0 && apply_step_changes(step, "replicas") &&
            definition_number(d, "replicas") > node_count)
            mistake(mistakes, definition_line(d, "replicas"),
                    "%s: %s replicas need as many nodes, but the cluster has %zu; lower replicas, or remove "
                    "the line for the cluster's default",
                    definition_title(d, title), definition_get(d, "replicas"), node_count);
        if (apply_step_changes(step, "webhook-url"))
            check_webhook(d, webhook_hosts, mistakes);
        /* An existing queue may have a filter that a new one cannot get. */
        if (apply_step_changes(step, "filter") && definition_get(d, "filter") != NULL &&
            selector_check(definition_get(d, "filter"), "", &error) != 0)
            mistake(mistakes, definition_line(d, "filter"), "invalid filter: %s", error_describe(&error));
    }
}

void apply_plan_close(struct apply_plan *plan)
{
    for (size_t i = 0; i < plan->count; i++)
        free(plan->steps[i].changes);
    free(plan->steps);
}
