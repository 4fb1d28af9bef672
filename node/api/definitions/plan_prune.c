/* Adds the deletions to a plan. A definition that the file lacks stays if the cluster or a protocol manages
 * it, or if one that stays depends on it, which is followed as in the mark phase of a garbage collector. */
#include "node/api/definitions/plan.h"
#include "node/api/definitions/schemas.h"

#include "node/api/definitions/managed.h"
#include "node/api/permissions/permissions.h"
#include "proto/queue/message.h"
#include "proto/queue/settings.h"
#include "proto/queue/virtual_topic.h"
#include "proto/util/memory.h"
#include <stdlib.h>
#include <string.h>

struct pruner {
    const struct definitions *wanted;
    struct definitions *current;
    const struct definition
        *hidden_user; /* The definition that is being followed, if the user may not see it. */
    const struct definition *
        *unvisited; /* Kept, with dependencies to follow. A chain is too long for recursion. */
    size_t unvisited_count;
};

/* Returns true if the file lacks the definition, although it has the section for it. */
static bool is_candidate(const struct pruner *p, const struct definition *d)
{
    if (d->kind == KIND_ACL) {
        bool is_of_role = d->rule.resource == ACL_ROLE || acl_role_of(d->rule.principal) != NULL;
        if (!(is_of_role ? p->wanted->has_roles : p->wanted->has_acls))
            return false;
    }
    if (d->kind == KIND_VHOST && strcmp(d->name, DEFAULT_VHOST) == 0)
        return false;
    enum definition_kind section = strcmp(d->vhost, DEFAULT_VHOST) != 0 ? KIND_VHOST
                                   : d->kind == KIND_BINDING            ? KIND_EXCHANGE
                                   : d->kind == KIND_PERMISSION         ? KIND_USER
                                                                        : d->kind;
    return (p->wanted->sections >> section & 1) != 0 && !d->is_temporary && !d->is_derived &&
           !definition_is_predefined(d) && d->stream.name == NULL && definitions_find(p->wanted, d) == NULL;
}

/* ---- what stays ---- */

static void keep(struct pruner *p, struct definition *d, const struct definition *user)
{
    char title[DEFINITION_TEXT_SIZE];
    if (d != NULL && d->stream.name != NULL) /* Such a topic stays or goes with its stream. */
        d = definitions_find_name(p->current, KIND_QUEUE, d->stream.vhost, d->stream.name);
    if (d == NULL || d->kept_because != NULL || !is_candidate(p, d))
        return;
    d->kept_because = user == p->hidden_user
                          ? "a definition that you may not see uses it"
                          : definitions_format(p->current, "%s uses it", definition_title(user, title));
    p->unvisited[p->unvisited_count++] = d;
    if (d->kind != KIND_EXCHANGE)
        return;
    const struct definition first = {KIND_BINDING, d->vhost, d->name, .destination = {KIND_SCHEMA, "", ""}};
    for (size_t i = definitions_lower_bound(p->current, &first); i < p->current->count; i++) {
        struct definition *b = p->current->items[i];
        if (b->kind != KIND_BINDING || strcmp(b->vhost, d->vhost) != 0 || strcmp(b->name, d->name) != 0)
            break;
        keep(p, b, user);
    }
}

/* `name` may be NULL. */
static void keep_named(struct pruner *p, enum definition_kind kind, const char *name,
                       const struct definition *user)
{
    const char *vhost = kind < KIND_VHOST ? DEFAULT_VHOST : user->vhost;
    if (name != NULL)
        keep(p, definitions_find_name(p->current, kind, vhost, name), user);
}

static void keep_contract(struct pruner *p, const struct definition *d)
{
    for (size_t i = 0; i < d->property_count; i++) {
        const struct property *setting = &d->properties[i];
        if (strstr(setting->name, "schema") == NULL || label_key(setting->name) != NULL ||
            managed_is_property(setting->name))
            continue;
        keep_named(p, KIND_SCHEMA, setting->value, d);
        keep_named(p, KIND_SCHEMA,
                   definitions_format(p->current, "%s-%s", d->name,
                                      strstr(setting->name, "key.") != NULL ? "key" : "value"),
                   d);
    }
}

static void keep_dead_letter_target(struct pruner *p, const struct definition *d)
{
    char name[QUEUE_NAME_MAX + 1];
    const char *exchange = definition_get(d, "dead-letter-exchange");
    queue_dead_letter_name(
        d->name, &(struct queue_settings){.dead_letter_queue = definition_get(d, "dead-letter-queue")}, name);
    keep_named(p, KIND_QUEUE, name, d);
    keep_named(p, KIND_EXCHANGE, exchange, d);
    if (exchange != NULL && exchange[0] == 0)
        keep_named(p, KIND_QUEUE, definition_get(d, "dead-letter-routing-key"), d);
}

/* Deleting a virtual host would delete the permissions in it. */
static void keep_vhosts_of_user(struct pruner *p, const struct definition *d)
{
    for (size_t i = 0; i < d->property_count; i++) {
        if (!permission_is_name(d->properties[i].name))
            continue;
        json_t *permission = json_loads(d->properties[i].value, 0, NULL);
        const char *vhost = json_string_value(json_object_get(permission, "vhost"));
        if (vhost != NULL)
            keep(p, definitions_find_name(p->current, KIND_VHOST, vhost, vhost), d);
        json_decref(permission);
    }
}

/* The queue's name implies this binding, so a file need not list it. */
static void keep_virtual_topic(struct pruner *p, const struct definition *d)
{
    const struct definition binding = {KIND_BINDING, d->vhost, TOPIC_EXCHANGE,
                                       .destination = {KIND_QUEUE, d->name, virtual_topic_of(d->name)}};
    if (binding.destination.routing_key != NULL)
        keep(p, definitions_find(p->current, &binding), d);
}

static void keep_dependencies(struct pruner *p, const struct definition *d)
{
    int version;
    for (size_t i = 0; i < d->schema.reference_count; i++)
        keep(p, schema_referenced(p->current, &d->schema.references[i], &version), d);
    if (d->kind == KIND_TOPIC || d->kind == KIND_QUEUE || d->kind == KIND_POLICY)
        keep_contract(p, d);
    if (d->kind == KIND_QUEUE) {
        keep_named(p, KIND_TOPIC, definition_get(d, "topic"), d);
        keep_virtual_topic(p, d);
        keep_dead_letter_target(p, d);
    } else if (d->kind == KIND_EXCHANGE) {
        keep_named(p, KIND_EXCHANGE, definition_get(d, "alternate"), d);
    } else if (d->kind == KIND_POLICY) {
        keep_named(p, KIND_EXCHANGE, definition_get(d, "alternate"), d);
        keep_dead_letter_target(p, d);
    } else if (d->kind == KIND_BINDING) {
        keep_named(p, KIND_EXCHANGE, d->name, d);
        keep_named(p, d->destination.kind, d->destination.name, d);
    } else if (d->kind == KIND_USER) {
        keep_vhosts_of_user(p, d);
    }
    if (d->kind == KIND_QUEUE || (d->kind == KIND_EXCHANGE && !definition_is_predefined(d)))
        keep_named(p, KIND_VHOST, d->vhost, d);
}

/* Returns the reason for which a definition stays that only a protocol can manage, or NULL. */
static const char *protocol_reason(const struct pruner *p, const struct definition *d)
{
    const char *manager = managed_by(p->current, d);
    if (manager != NULL)
        return definitions_format(p->current, "it is managed by %s", manager);
    return d->is_inexact ? "it has binary text or a repeated condition" : NULL;
}

static void mark(struct pruner *p, const struct definitions *hidden)
{
    for (size_t i = 0; i < p->wanted->count; i++) {
        const struct definition *d = p->wanted->items[i];
        keep_dependencies(p, d);
        if (d->kind == KIND_TOPIC)
            keep_named(p, KIND_TOPIC, d->name, d);
    }
    for (size_t i = 0; i < p->current->count; i++) {
        struct definition *d = p->current->items[i];
        if (d->kept_because == NULL)
            d->kept_because = protocol_reason(p, d);
        if (definitions_find(p->wanted, d) == NULL && (d->kept_because != NULL || !is_candidate(p, d)))
            keep_dependencies(p, d);
    }
    for (size_t i = 0; i < hidden->count; i++)
        keep_dependencies(p, p->hidden_user = hidden->items[i]);
    while (p->unvisited_count > 0)
        keep_dependencies(p, p->unvisited[--p->unvisited_count]);
}

/* ---- the steps ---- */

enum { RANKS = 3 + SCHEMA_DEPTH_LIMIT };

/* Returns the turn of a deletion. No right may widen meanwhile, so the permissions follow the users and the
 * allow rules, and the deny rules follow every step that ends a permission. A schema precedes those to which
 * it refers. */
static unsigned rank_of(const struct definition *d)
{
    if (d->kind == KIND_USER)
        return 0;
    if (d->kind == KIND_ACL && d->rule.resource != ACL_ROLE) /* A role may both allow and deny. */
        return d->rule.permission == ACL_ALLOW ? 1 : 3;
    return d->kind == KIND_SCHEMA ? RANKS - 1 - d->schema.depth : 2;
}

void apply_plan_prune(struct apply_plan *plan, const struct definitions *wanted, struct definitions *current,
                      const struct definitions *hidden)
{
    struct pruner p = {wanted, current,
                       .unvisited = memory_alloc((current->count + 1) * sizeof(*p.unvisited))};
    mark(&p, hidden);
    free(p.unvisited);
    for (unsigned rank = 0; rank < RANKS; rank++) {
        for (size_t i = current->count; i-- > 0;) {
            struct definition *d = current->items[i];
            if (rank_of(d) != rank || !is_candidate(&p, d))
                continue;
            d->is_pruned = d->kept_because == NULL;
            enum step_action action = d->is_pruned ? STEP_DELETE : STEP_KEEP;
            apply_plan_add(plan, action, d);
            plan->totals[action]++;
        }
    }
}
